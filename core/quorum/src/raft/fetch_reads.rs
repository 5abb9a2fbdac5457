//! Reads the records of a fetch response, from memory if cached and otherwise from disk. File
//! ranges are never sent, because uncommitted data may be truncated and overwritten. Records from
//! the disk are verified first, and a flaw starts a repair (`scrub`).

use bytes::Bytes;
use ottla_log::{Absent, BlockKey, Blocks, Slice};
use ottla_machine::{DiskOp, DiskOutput, Emit, Fault, Offset, Part, sometimes};
use ottla_protocol::ErrorCode;

use crate::raft::state::{PendingFetch, PendingRead};
use crate::{Quorum, QuorumEvent, ResponseBody, disk_error};

impl Quorum {
    /// Responds with the written batches from the fetch offset on, and with at least one if there
    /// is any.
    pub(crate) fn respond_with_records(
        &mut self,
        fetch: PendingFetch,
        fx: &mut impl Emit,
        out: &mut Vec<QuorumEvent>,
    ) {
        if let Some(error) = self.leadership_error(fetch.epoch) {
            return self.respond(fetch.ticket, error, ResponseBody::Empty, out);
        }
        let (from, most) = (fetch.params.offset, fetch.params.max_bytes.max(0) as usize);
        if self.scrub.is_repairing() && from >= self.high_watermark {
            // No snapshot can replace uncommitted records.
            let records = self.pending_records(from, most);
            return self.send_records(&fetch, records, out);
        }
        let log = self.log();
        let blocks = &self.raft.blocks;
        match log.read(blocks, from, log.written(), most, true) {
            Ok(slice) => match file_range(&slice) {
                Some((file, at, len)) => {
                    sometimes!(fx, "a metadata fetch was read from disk");
                    self.read_for(fetch, None, DiskOp::Read { file, at, len }, fx);
                }
                None => self.send_records(&fetch, slice.parts.leading_bytes(), out),
            },
            Err(Absent::Block(key)) => {
                let (file, at, len) = Blocks::want(key);
                self.read_for(fetch, Some(key), DiskOp::Read { file, at, len }, fx);
            }
            Err(Absent::Cold(base)) => {
                self.raft.cold.push((base, fetch));
                if let Some(log) = &mut self.log {
                    log.warm(base, fx);
                }
            }
            Err(Absent::Corrupt(_, why)) => self.on_bad_read(&fetch, &why, fx, out),
            Err(_) => {
                let error = ErrorCode::KafkaStorageError;
                self.respond(fetch.ticket, error, ResponseBody::Empty, out);
            }
        }
    }

    fn read_for(
        &mut self,
        fetch: PendingFetch,
        key: Option<BlockKey>,
        op: DiskOp,
        fx: &mut impl Emit,
    ) {
        let seq = self.disk(fx, op);
        self.raft.reading.insert(seq, PendingRead { fetch, key });
    }

    /// Handles a completed read of records or of an index block.
    pub(crate) fn on_read(
        &mut self,
        seq: u64,
        result: Result<DiskOutput, Fault>,
        fx: &mut impl Emit,
        out: &mut Vec<QuorumEvent>,
    ) {
        let Some(PendingRead { fetch, key }) = self.raft.reading.remove(&seq) else {
            return;
        };
        match (result, key) {
            _ if self.leadership_error(fetch.epoch).is_some() => {
                self.respond_with_records(fetch, fx, out);
            }
            (Ok(DiskOutput::Read(bytes)), Some(key)) => {
                self.raft.blocks.put(key, bytes);
                self.respond_with_records(fetch, fx, out);
            }
            // The log was trimmed during the read, and no longer knows the epochs of the records.
            _ if !self.log().reaches(fetch.params.offset) => {
                self.respond_with_records(fetch, fx, out);
            }
            (Ok(DiskOutput::Read(bytes)), None) => {
                let records = self.intact_prefix(&bytes, &fetch.params);
                if records.is_empty() {
                    return self.on_bad_read(&fetch, "the batch is invalid", fx, out);
                }
                self.send_records(&fetch, records, out);
            }
            (Err(Fault::Busy), _) => {
                let error = ErrorCode::KafkaStorageError;
                self.respond(fetch.ticket, error, ResponseBody::Empty, out);
            }
            (other, _) => self.on_bad_read(&fetch, &disk_error::of_result(&other), fx, out),
        }
    }

    /// Fails a fetch. The replica retries, and gets the snapshot that the repair takes.
    fn on_bad_read(
        &mut self,
        fetch: &PendingFetch,
        why: &str,
        fx: &mut impl Emit,
        out: &mut Vec<QuorumEvent>,
    ) {
        let offset = fetch.params.offset;
        self.on_corruption(&format!("offset {offset} cannot be read ({why})"), fx);
        let error = ErrorCode::KafkaStorageError;
        self.respond(fetch.ticket, error, ResponseBody::Empty, out);
    }

    /// Resumes the fetches that waited for this segment to be opened.
    pub(crate) fn on_warm(&mut self, base: Offset, fx: &mut impl Emit, out: &mut Vec<QuorumEvent>) {
        let (ready, cold) = std::mem::take(&mut self.raft.cold)
            .into_iter()
            .partition(|(waits, _)| *waits == base);
        self.raft.cold = cold;
        for (_, fetch) in ready {
            self.respond_with_records(fetch, fx, out);
        }
    }

    fn send_records(&mut self, fetch: &PendingFetch, records: Bytes, out: &mut Vec<QuorumEvent>) {
        let body = ResponseBody::Fetch {
            diverging: None,
            snapshot: None,
            high_watermark: self.reported_high_watermark(),
            log_start: self.raft.base.end,
            records,
        };
        self.respond(fetch.ticket, ErrorCode::None, body, out);
    }
}

/// The file range with which a slice starts, if it starts with one.
fn file_range(slice: &Slice) -> Option<(ottla_machine::File, u64, u32)> {
    match slice.parts.0.first()? {
        Part::File {
            file,
            position,
            length,
        } => Some((*file, *position, *length)),
        Part::Bytes(_) => None,
    }
}
