//! Snapshot files of the metadata log: `<20 digits end offset>-<10 digits epoch>.checkpoint`.
//!
//! A file has a control batch with SNAPSHOT_HEADER, the version and the voters; data batches with
//! the snapshot's epoch and offsets counted from 0; and a control batch with SNAPSHOT_FOOTER.
//!
//! - Intact snapshots: a snapshot is trusted only if it is intact from header to footer. Missing
//!   records would otherwise be lost silently.

use bytes::{Bytes, BytesMut};
use ottla_machine::{LeaderEpoch, Offset};
use ottla_protocol::messages::{
    snapshot_footer_record::SnapshotFooterRecord, snapshot_header_record::SnapshotHeaderRecord,
};
use ottla_record::{
    self as record, Batch, Builder, BuilderSettings, Header, control_batch, control_kind,
};

use crate::limits::{self, PRINTED_BATCH_BYTES};
use crate::voter_set::{VoterSet, bytes};

/// The suffix of a snapshot that is being written.
pub(crate) const PART: &str = ".part";
/// The suffix of a snapshot from the leader that has yet to replace the log.
pub const RECEIVED: &str = ".received";
/// The suffix of a snapshot that Kafka was about to delete.
pub(crate) const DELETED: &str = ".deleted";

/// Identifies a snapshot, which covers all offsets below `end`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SnapshotId {
    /// The first offset that is not in it.
    pub end: Offset,
    /// The epoch of the last record in it.
    pub epoch: LeaderEpoch,
}

impl SnapshotId {
    /// The snapshot that `format` writes: no records, but the voters.
    pub const BOOTSTRAP: SnapshotId = SnapshotId {
        end: Offset(0),
        epoch: LeaderEpoch(0),
    };

    /// The file name that the snapshot has until it is durable.
    pub(crate) fn part_name(self) -> String {
        format!("{}{PART}", self.file_name())
    }

    /// The file's name.
    pub fn file_name(self) -> String {
        format!("{:020}-{:010}.checkpoint", self.end.0, self.epoch.0)
    }

    /// Parses a file name. Returns `None` if it is not a snapshot's.
    pub fn parse(name: &str) -> Option<SnapshotId> {
        let (end, epoch) = name.strip_suffix(".checkpoint")?.split_once('-')?;
        let digits =
            |text: &str, count| text.len() == count && text.bytes().all(|b| b.is_ascii_digit());
        if !digits(end, 20) || !digits(epoch, 10) {
            return None;
        }
        Some(SnapshotId {
            end: Offset(end.parse().ok()?),
            epoch: LeaderEpoch(epoch.parse().ok()?),
        })
    }
}

/// The contents of a snapshot.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Snapshot {
    /// The voters, when they are dynamic.
    pub voters: VoterSet,
    /// The values of its data records, in order.
    pub values: Vec<Bytes>,
}

impl Snapshot {
    /// Parses a complete file, or returns a fragment of an error message.
    pub fn parse(file: &Bytes) -> Result<Snapshot, String> {
        let mut reading = SnapshotReader::new(file.clone());
        while !reading.slice(usize::MAX)? {}
        Ok(reading.snapshot)
    }

    /// Encodes the snapshot file. `at` is the batch timestamp and `last` that of the last contained
    /// record, in milliseconds.
    pub fn print(&self, epoch: LeaderEpoch, at: i64, last: i64) -> Bytes {
        let mut frame = SnapshotEncoder::new(epoch, at);
        let mut file = frame.header(&self.voters, last).to_vec();
        let mut bytes = 0;
        let ends_batch = |value: &Bytes| {
            bytes = bytes % PRINTED_BATCH_BYTES + value.len();
            PRINTED_BATCH_BYTES <= bytes
        };
        for values in self.values.split_inclusive(ends_batch) {
            file.extend_from_slice(&frame.data(values));
        }
        file.extend_from_slice(&frame.footer());
        Bytes::from(file)
    }
}

/// Parses and validates a snapshot file incrementally.
#[derive(Clone, Debug)]
pub(crate) struct SnapshotReader {
    file: Bytes,
    at: usize,
    /// The offset that the next batch must have.
    next: i64,
    closed: bool,
    pub(crate) snapshot: Snapshot,
}

impl SnapshotReader {
    /// Starts reading `file`.
    pub(crate) fn new(file: Bytes) -> SnapshotReader {
        SnapshotReader {
            file,
            at: 0,
            next: 0,
            closed: false,
            snapshot: Snapshot::default(),
        }
    }

    /// The number of bytes read so far.
    pub(crate) fn position(&self) -> usize {
        self.at
    }

    /// Reads `most` bytes and the rest of the current batch. Returns whether the snapshot is
    /// complete.
    pub(crate) fn slice(&mut self, most: usize) -> Result<bool, String> {
        let from = self.at;
        while self.at < self.file.len() {
            if self.at - from >= most {
                return Ok(false);
            }
            self.batch()?;
        }
        if self.closed {
            Ok(true)
        } else {
            Err("is truncated: it has no footer".to_owned())
        }
    }

    /// Reads the next chunk of a file that is being downloaded.
    pub(crate) fn feed(&mut self, chunk: &[u8]) -> Result<(), String> {
        let mut rest = BytesMut::from(&self.file[self.at..]);
        rest.extend_from_slice(chunk);
        (self.file, self.at) = (rest.freeze(), 0);
        let whole = |rest: &[u8]| Header::parse(rest).is_ok_and(|it| it.size() <= rest.len());
        while whole(&self.file[self.at..]) {
            self.batch()?;
        }
        Ok(())
    }

    /// The record values that were read since the last call.
    pub(crate) fn take_values(&mut self) -> Vec<Bytes> {
        std::mem::take(&mut self.snapshot.values)
    }

    /// Whether the entire file was read, including the footer.
    pub(crate) fn is_complete(&self) -> bool {
        self.closed && self.at == self.file.len()
    }

    fn batch(&mut self) -> Result<(), String> {
        let at = self.at;
        let rest = self.file.slice(at..);
        let batch =
            Batch::parse(&rest).map_err(|why| format!("is corrupt at byte {at} ({why})"))?;
        if !batch.crc_is_right() {
            return Err(format!("is corrupt at byte {at} (checksum mismatch)"));
        }
        if self.closed || batch.header().base_offset != self.next {
            return Err(format!("is corrupt at byte {at} (unexpected batch offset)"));
        }
        self.next = batch.header().next_offset();
        self.at += batch.bytes().len();
        self.take(&batch, at)
    }

    fn take(&mut self, batch: &Batch<'_>, at: usize) -> Result<(), String> {
        let corrupt = |why: &dyn std::fmt::Display| format!("cannot be read at byte {at} ({why})");
        let control = batch.header().is_control();
        let records = batch
            .records(limits::BATCH_DECOMPRESSED_BYTES)
            .map_err(|why| corrupt(&why))?;
        let mut first = batch.header().base_offset == 0;
        for one in records.iter() {
            let one = one.map_err(|why| corrupt(&why))?;
            let value = one.value.unwrap_or_default();
            let kind = if control {
                control_kind(one.key).map_err(|why| corrupt(&why))?
            } else {
                DATA
            };
            if std::mem::take(&mut first) && kind != record::SNAPSHOT_HEADER {
                return Err("has no snapshot header".to_owned());
            }
            if control {
                self.closed |= kind == record::SNAPSHOT_FOOTER;
                let voters = &mut self.snapshot.voters;
                voters.read(kind, value).map_err(|why| corrupt(&why))?;
            } else {
                self.snapshot.values.push(Bytes::copy_from_slice(value));
            }
        }
        Ok(())
    }
}

/// Stands in for the control record type of a data record.
const DATA: i16 = -1;

/// Encodes the batches of a snapshot file in order.
#[derive(Clone, Debug)]
pub(crate) struct SnapshotEncoder {
    epoch: LeaderEpoch,
    /// The timestamp of all batches, in milliseconds.
    at: i64,
    next: i64,
}

impl SnapshotEncoder {
    /// Starts a snapshot of this epoch.
    pub(crate) fn new(epoch: LeaderEpoch, at: i64) -> SnapshotEncoder {
        SnapshotEncoder { epoch, at, next: 0 }
    }

    /// The first batch; `last` is the last contained record's timestamp.
    pub(crate) fn header(&mut self, voters: &VoterSet, last: i64) -> Bytes {
        let header = SnapshotHeaderRecord {
            version: 0,
            last_contained_log_timestamp: last,
        };
        let mut records = vec![(record::SNAPSHOT_HEADER, bytes(|w| header.encode(w, 0)))];
        if !voters.voters.is_empty() {
            records.extend(voters.records());
        }
        self.control(&records)
    }

    /// A batch with these values, or no bytes if there are none.
    pub(crate) fn data(&mut self, values: &[Bytes]) -> Bytes {
        if values.is_empty() {
            return Bytes::new();
        }
        let mut builder = Builder::new(self.settings());
        for value in values {
            // All records get the same timestamp: Kafka rejects a batch in which they differ.
            builder.append(self.at, None, Some(value), &[]);
        }
        self.next = builder.next_offset();
        builder.finish()
    }

    /// The last batch.
    pub(crate) fn footer(&mut self) -> Bytes {
        let footer = SnapshotFooterRecord { version: 0 };
        self.control(&[(record::SNAPSHOT_FOOTER, bytes(|w| footer.encode(w, 0)))])
    }

    fn control(&mut self, records: &[(i16, Vec<u8>)]) -> Bytes {
        let borrowed: Vec<_> = records
            .iter()
            .map(|(kind, value)| (*kind, value.as_slice()))
            .collect();
        let batch = control_batch(self.settings(), self.at, &borrowed);
        self.next += records.len() as i64;
        batch
    }

    fn settings(&self) -> BuilderSettings {
        BuilderSettings {
            base_offset: self.next,
            leader_epoch: self.epoch.0,
            ..BuilderSettings::default()
        }
    }
}
