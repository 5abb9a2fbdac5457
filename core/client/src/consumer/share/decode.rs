//! The job that reads a ShareFetch response. The response has whole batches, of which the member
//! has acquired only the listed offsets. It is never trusted.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use ottla_machine::{Switch, plant};
use ottla_protocol::messages::ShareFetchResponse;
use ottla_protocol::messages::share_fetch_response::{AcquiredRecords, PartitionData};
use ottla_protocol::{Records, Uuid};
use ottla_record::{Batches, Malformed};

use super::ledger::{Acknowledgement, GAP};
use crate::cluster::Body;
use crate::consumer::indexer::Indexer;
use crate::consumer::records::{Chunk, Entry, Stamps};
use crate::error::{Error, ErrorKind};
use crate::offsets::TopicPartition;

/// The error code and message of the acknowledgements in each partition of a response.
pub(super) type Results = BTreeMap<(Uuid, i32), (i16, Option<String>)>;

#[derive(Debug)]
pub(crate) struct ShareDecode {
    pub(super) body: Body,
    /// The partitions of the session.
    pub(super) partitions: BTreeMap<(Uuid, i32), TopicPartition>,
    /// Decoding stops after this many bytes of chunks. The remaining records are released.
    pub(super) budget: usize,
    pub(super) check_crcs: bool,
    pub(super) switch: Switch,
}

#[derive(Debug)]
pub(crate) struct ShareDecoded {
    pub(super) node: i32,
    pub(super) result: Result<Fetched, Error>,
}

#[derive(Debug, Default)]
pub(super) struct Fetched {
    pub(super) lock_timeout_ms: i32,
    pub(super) results: Results,
    pub(super) partitions: Vec<Acquired>,
}

#[derive(Debug)]
pub(super) struct Acquired {
    pub(super) topic_id: Uuid,
    pub(super) chunk: Chunk,
    /// The acquired offsets that the chunk lacks, and how to acknowledge them.
    pub(super) rest: Vec<(RangeInclusive<i64>, i8)>,
    /// The broker's error, or the reason a batch cannot be read.
    pub(super) failure: Option<Error>,
}

impl ShareDecode {
    pub(crate) fn run(mut self) -> ShareDecoded {
        ShareDecoded {
            node: self.body.node,
            result: self.decode(),
        }
    }

    fn decode(&mut self) -> Result<Fetched, Error> {
        let response = self.body.decode(ShareFetchResponse::decode)?;
        Error::check(
            response.error_code,
            response.error_message.as_deref(),
            || format!("cannot fetch from broker {}", self.body.node),
        )?;
        let mut fetched = Fetched {
            lock_timeout_ms: response.acquisition_lock_timeout_ms,
            ..Fetched::default()
        };
        for topic in &response.responses {
            for data in &topic.partitions {
                let key = (topic.topic_id, data.partition_index);
                let Some(id) = self.partitions.remove(&key) else {
                    continue;
                };
                let message = data.acknowledge_error_message.as_deref().map(String::from);
                (fetched.results).insert(key, (data.acknowledge_error_code, message));
                let acquired = self.partition(topic.topic_id, id, data)?;
                self.budget = self.budget.saturating_sub(acquired.chunk.data.len());
                fetched.partitions.push(acquired);
            }
        }
        Ok(fetched)
    }

    fn partition(
        &self,
        topic_id: Uuid,
        id: TopicPartition,
        data: &PartitionData<'_>,
    ) -> Result<Acquired, Error> {
        let what = || format!("cannot fetch {id}");
        let failure = Error::check(data.error_code, data.error_message.as_deref(), what).err();
        let mut ranges: Vec<_> = (data.acquired_records.iter())
            .filter(|_| failure.is_none())
            .collect();
        ranges.sort_by_key(|it| it.first_offset);
        let is_valid = |it: &&AcquiredRecords| {
            (0..=it.last_offset).contains(&it.first_offset) && it.last_offset < i64::MAX
        };
        let is_disjoint = ranges.is_sorted_by(|a, b| a.last_offset < b.first_offset);
        if !is_disjoint || !ranges.iter().all(is_valid) {
            return Err(self.body.malformed("the acquired offsets are invalid"));
        }
        let bytes = match data.records {
            Some(Records::Bytes(bytes)) if !ranges.is_empty() => bytes,
            _ => &[],
        };
        let mut indexer = Indexer::new(bytes, 0.into(), self.check_crcs, self.switch);
        let (unread, corruption) = self.index(&mut indexer, bytes);
        let mut chunk = indexer.into_chunk(&self.body.bytes, id, Stamps::default());
        chunk.entries.retain_mut(|entry| {
            let range = ranges.get(ranges.partition_point(|it| it.last_offset < entry.offset));
            let range = range.filter(|it| it.first_offset <= entry.offset);
            entry.delivery_count = range.map_or(0, |it| it.delivery_count);
            plant!(self.switch, "client-returns-unacquired-records" => return true);
            range.is_some()
        });
        let corruption = corruption.map(|(offset, why)| {
            let id = &chunk.partition;
            let message =
                format!("cannot read {id} at offset {offset}: {why}; the batch is released");
            Error::new(ErrorKind::Broken, message)
        });
        Ok(Acquired {
            topic_id,
            rest: rest(&ranges, &chunk.entries, &unread),
            chunk,
            failure: failure.or(corruption),
        })
    }

    /// Returns the offsets that may have records which were not read, and the first corruption.
    fn index(
        &self,
        indexer: &mut Indexer<'_>,
        bytes: &[u8],
    ) -> (Vec<RangeInclusive<i64>>, Option<(i64, Malformed)>) {
        let (mut unread, mut corruption, mut has_skipped) = (Vec::new(), None, false);
        for batch in Batches::new(bytes) {
            let next = indexer.next.offset;
            match batch {
                _ if self.budget <= indexer.size() => break,
                Ok(batch) => match indexer.add(&batch) {
                    Ok(()) if std::mem::take(&mut has_skipped) => {
                        unread.push(next..=batch.header().base_offset.saturating_sub(1));
                    }
                    Ok(()) => {}
                    Err(why) => {
                        corruption.get_or_insert((batch.header().base_offset, why));
                        indexer.read += batch.bytes().len();
                        has_skipped = true;
                    }
                },
                Err(Malformed::Short) => {}
                Err(why) => _ = corruption.get_or_insert((next, why)),
            }
        }
        unread.retain(|it| !it.is_empty());
        unread.push(indexer.next.offset..=i64::MAX);
        (unread, corruption)
    }
}

/// The acquired offsets without an entry. They are gaps, unless they may have an `unread` record.
fn rest(
    ranges: &[&AcquiredRecords],
    entries: &[Entry],
    unread: &[RangeInclusive<i64>],
) -> Vec<(RangeInclusive<i64>, i8)> {
    let mut rest = Vec::new();
    let mut add = |mut first: i64, last: i64| {
        while first <= last {
            let next = &unread[unread.partition_point(|it| *it.end() < first)];
            let (end, kind) = match next.contains(&first) {
                true => (*next.end(), Acknowledgement::Release as i8),
                false => (*next.start() - 1, GAP),
            };
            rest.push((first..=end.min(last), kind));
            first = end.min(last) + 1;
        }
    };
    let mut offsets = entries.iter().map(|it| it.offset).peekable();
    for range in ranges {
        let mut first = range.first_offset;
        while let Some(offset) = offsets.next_if(|it| *it <= range.last_offset) {
            add(first, offset - 1);
            first = first.max(offset + 1);
        }
        add(first, range.last_offset);
    }
    rest
}
