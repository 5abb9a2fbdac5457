//! The job that turns a Fetch response into chunks: it verifies checksums, decompresses, drops
//! markers and aborted records, and indexes the rest. The response is never trusted.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use ottla_machine::{Switch, plant};
use ottla_protocol::messages::FetchResponse;
use ottla_protocol::messages::fetch_response::PartitionData;
use ottla_protocol::{Records, Uuid};
use ottla_record::{ABORT, Batch, Batches, Compression, Malformed, RecordsIter, control_kind};

use super::records::{Chunk, Entry, Span, Stamps};
use crate::cluster::Body;
use crate::error::{Error, ErrorKind};
use crate::limits::MAX_DECOMPRESSED_BATCH;
use crate::offsets::{Offset, TopicPartition};

/// One partition of a fetch.
#[derive(Clone, Debug)]
pub(super) struct Wanted {
    pub(super) id: TopicPartition,
    pub(super) topic_id: Uuid,
    pub(super) from: Offset,
    pub(super) stamps: Stamps,
}

#[derive(Debug)]
pub(crate) struct Decode {
    pub(super) body: Body,
    pub(super) wanted: Vec<Wanted>,
    /// Decoding stops after this many bytes of chunks. The rest is fetched again.
    pub(super) budget: usize,
    /// Selects the partition to decode first, so that the budget starves none.
    pub(super) rotation: usize,
    pub(super) read_committed: bool,
    pub(super) check_crcs: bool,
    pub(super) switch: Switch,
}

#[derive(Debug)]
pub(crate) struct Decoded {
    pub(super) node: i32,
    pub(super) result: Result<Fetched, Error>,
}

#[derive(Debug, Default)]
pub(super) struct Fetched {
    pub(super) session_id: i32,
    pub(super) partitions: Vec<FetchedPartition>,
    /// The bytes of the batches that were decoded, and of the resulting chunks.
    pub(super) wire_bytes: usize,
    pub(super) chunk_bytes: usize,
}

#[derive(Debug)]
pub(super) struct FetchedPartition {
    pub(super) wanted: Wanted,
    pub(super) error_code: i16,
    /// The offset after the last readable record.
    pub(super) end: i64,
    /// The offset at which the leader's log diverges from the records read so far.
    pub(super) diverges_at: Option<i64>,
    pub(super) preferred_replica: i32,
    pub(super) chunk: Option<Chunk>,
    /// The reason the batch after the chunk cannot be read.
    pub(super) failure: Option<Error>,
}

impl Decode {
    pub(crate) fn run(self) -> Decoded {
        Decoded {
            node: self.body.node,
            result: self.decode(),
        }
    }

    fn decode(&self) -> Result<Fetched, Error> {
        let response = self.body.decode(FetchResponse::decode)?;
        let what = || format!("cannot fetch from broker {}", self.body.node);
        Error::check(response.error_code, None, what)?;
        // A response names topics either by name or by id, and leaves the other field empty.
        let mut wanted: BTreeMap<_, _> = (self.wanted.iter())
            .map(|it| match self.body.version {
                13.. => ((it.topic_id, "", it.id.partition), it),
                _ => ((Uuid::ZERO, &*it.id.topic, it.id.partition), it),
            })
            .collect();
        let mut entries = Vec::new();
        let mut has_records = false;
        for topic in &response.responses {
            for data in &topic.partitions {
                let is_first = !has_records;
                has_records |= !records(data).is_empty();
                if let Some(wanted) =
                    wanted.remove(&(topic.topic_id, &*topic.topic, data.partition_index))
                {
                    entries.push((wanted, data, is_first));
                }
            }
        }
        let first = self.rotation % entries.len().max(1);
        entries.rotate_left(first);
        let mut fetched = Fetched {
            session_id: response.session_id,
            ..Fetched::default()
        };
        for (wanted, data, is_first) in entries {
            let partition = self.partition(wanted, data, is_first, &mut fetched);
            fetched.partitions.push(partition);
        }
        Ok(fetched)
    }

    /// `is_first` means that no earlier partition in the response has records.
    fn partition(
        &self,
        wanted: &Wanted,
        data: &PartitionData<'_>,
        is_first: bool,
        fetched: &mut Fetched,
    ) -> FetchedPartition {
        let bytes = if data.error_code == 0 {
            records(data)
        } else {
            &[]
        };
        let mut indexer = Indexer::new(self, wanted.from, data, bytes);
        let mut batches = Batches::new(bytes);
        let mut failure = None;
        while fetched.chunk_bytes + indexer.size() < self.budget {
            match batches
                .next()
                .map(|batch| batch.and_then(|it| indexer.add(&it)))
            {
                Some(Ok(())) => continue,
                // A broker may cut off any batch but the first of the response.
                Some(Err(Malformed::Short)) if 0 < indexer.read || !is_first => {}
                Some(Err(why)) => failure = Some(why),
                None => {}
            }
            break;
        }
        let (read, next) = (indexer.read, indexer.next);
        let chunk = (wanted.from.offset < next.offset).then(|| Chunk {
            partition: wanted.id.clone(),
            data: match indexer.copy {
                Some(copy) => Bytes::from(copy.into_boxed_slice()),
                None => self.body.bytes.slice_ref(&bytes[..read]),
            },
            entries: indexer.entries,
            next,
            stamps: wanted.stamps,
        });
        fetched.wire_bytes += read;
        fetched.chunk_bytes += chunk.as_ref().map_or(0, Chunk::size);
        FetchedPartition {
            wanted: wanted.clone(),
            error_code: data.error_code,
            end: if self.read_committed {
                data.last_stable_offset
            } else {
                data.high_watermark
            },
            diverges_at: Some(data.diverging_epoch.end_offset).filter(|end| 0 <= *end),
            preferred_replica: data.preferred_read_replica,
            chunk,
            failure: failure.map(|why| {
                let (id, offset) = (&wanted.id, next.offset);
                let message = format!(
                    "cannot read {id} at offset {offset}: {why}; seek past the batch to skip it"
                );
                Error::new(ErrorKind::Broken, message)
            }),
        }
    }
}

fn records<'a>(data: &PartitionData<'a>) -> &'a [u8] {
    match data.records {
        Some(Records::Bytes(bytes)) => bytes,
        _ => &[],
    }
}

/// Builds the chunk of one partition.
struct Indexer<'a> {
    job: &'a Decode,
    wire: &'a [u8],
    /// The number of bytes of `wire` that have been added.
    read: usize,
    /// The chunk's data, if it cannot be a part of the response because a batch is compressed.
    copy: Option<Vec<u8>>,
    entries: Vec<Entry>,
    next: Offset,
    /// The aborted transactions that have not started yet, by descending first offset.
    upcoming: Vec<(i64, i64)>,
    /// The producers whose current transaction is aborted.
    aborting: BTreeSet<i64>,
}

impl<'a> Indexer<'a> {
    fn new(job: &'a Decode, from: Offset, data: &PartitionData<'_>, wire: &'a [u8]) -> Indexer<'a> {
        let aborted = data
            .aborted_transactions
            .iter()
            .flatten()
            .filter(|_| job.read_committed);
        let mut upcoming: Vec<_> = aborted
            .map(|it| (it.first_offset, it.producer_id))
            .collect();
        upcoming.sort_unstable_by(|a, b| b.cmp(a));
        Indexer {
            job,
            wire,
            read: 0,
            copy: None,
            entries: Vec::new(),
            next: from,
            upcoming,
            aborting: BTreeSet::new(),
        }
    }

    fn size(&self) -> usize {
        self.copy.as_ref().map_or(self.read, Vec::len) + size_of_val(&self.entries[..])
    }

    /// Adds all records of a batch, or none.
    fn add(&mut self, batch: &Batch<'_>) -> Result<(), Malformed> {
        if self.job.check_crcs && !batch.crc_is_right() {
            return Err(Malformed::Crc);
        }
        let (header, indexed) = (batch.header(), self.entries.len());
        if !self.is_hidden(batch)? {
            let result = self.index(batch).map_err(|why| match why {
                Malformed::Short => Malformed::Record,
                why => why,
            });
            result.inspect_err(|_| self.entries.truncate(indexed))?;
        }
        self.read += batch.bytes().len();
        plant!(self.job.switch, "client-stuck-at-compaction-gap" => if indexed == self.entries.len() { return Ok(()) });
        // Compaction may have removed the last records, so the header says where the batch ends.
        if self.next.offset < header.next_offset() {
            self.next = Offset {
                offset: header.next_offset(),
                leader_epoch: header.partition_leader_epoch,
            };
        }
        Ok(())
    }

    /// Whether the batch is a marker or belongs to an aborted transaction.
    fn is_hidden(&mut self, batch: &Batch<'_>) -> Result<bool, Malformed> {
        let header = batch.header();
        while let Some((_, producer)) = self.upcoming.pop_if(|it| it.0 <= header.last_offset()) {
            self.aborting.insert(producer);
        }
        if !header.is_control() {
            return Ok(header.is_transactional() && self.aborting.contains(&header.producer_id));
        }
        let records = batch.records(MAX_DECOMPRESSED_BATCH)?;
        if let Some(marker) = records.iter().next()
            && control_kind(marker.map_err(|_| Malformed::Control)?.key)? == ABORT
        {
            self.aborting.remove(&header.producer_id);
            plant!(self.job.switch, "client-abort-marker-ends-all-aborts" => self.aborting.clear());
        }
        Ok(true)
    }

    fn index(&mut self, batch: &Batch<'_>) -> Result<(), Malformed> {
        let header = batch.header();
        let records = batch.records(MAX_DECOMPRESSED_BATCH)?;
        let bytes = records.bytes();
        if header.compression()? != Compression::None && self.copy.is_none() {
            self.copy = Some(self.wire[..self.read].to_vec());
        }
        let base = match &mut self.copy {
            Some(copy) => {
                copy.extend_from_slice(bytes);
                copy.len() - bytes.len()
            }
            None => self.read + batch.bytes().len() - bytes.len(),
        };
        let span = |field: Option<&[u8]>| match field {
            Some(field) => Span {
                start: (base + (field.as_ptr().addr() - bytes.as_ptr().addr())) as u32,
                len: field.len() as i32,
            },
            None => Span { start: 0, len: -1 },
        };
        // A record takes at least seven bytes, which bounds a count that is wrong.
        self.entries
            .reserve((header.records_count as usize).min(bytes.len() / 7));
        let mut iter = RecordsIter::over(bytes, header.records_count);
        let mut next = self.next.offset;
        loop {
            let start = (base + bytes.len() - iter.remaining_bytes()) as u32;
            let Some(record) = iter.next().transpose()? else {
                return Ok(());
            };
            let offset = header.offset_of(&record);
            if header.last_offset() < offset {
                return Err(Malformed::Offsets);
            }
            plant!(self.job.switch, "client-returns-records-before-position" => next = 0);
            if next <= offset {
                next = offset.saturating_add(1);
                self.entries.push(Entry {
                    offset,
                    timestamp: header.timestamp_of(&record),
                    key: span(record.key),
                    value: span(record.value),
                    header_count: record.headers().len() as u32,
                    leader_epoch: header.partition_leader_epoch,
                    start,
                });
            }
        }
    }
}
