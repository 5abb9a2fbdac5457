//! The job that reads a ShareFetch response. The response has whole batches, of which the member
//! has acquired only the listed offsets. It is never trusted.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use ottla_machine::Switch;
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

#[cfg(test)]
mod tests {
    use ottla_protocol::ApiKey;
    use ottla_record::{Builder, BuilderSettings};

    use super::*;

    const RELEASE: i8 = Acknowledgement::Release as i8;

    /// A batch of two records.
    fn batch(base_offset: i64) -> Vec<u8> {
        let mut builder = Builder::new(BuilderSettings {
            base_offset,
            ..BuilderSettings::default()
        });
        for _ in 0..2 {
            builder.append(0, None, Some(base_offset.to_string().as_bytes()), &[]);
        }
        builder.finish().to_vec()
    }

    fn decode(records: &[u8], ranges: &[(i64, i64)]) -> Result<Acquired, Error> {
        let job = ShareDecode {
            body: Body {
                node: 0,
                key: ApiKey::ShareFetch,
                version: 2,
                bytes: records.to_vec().into(),
            },
            partitions: BTreeMap::new(),
            budget: usize::MAX,
            check_crcs: true,
            switch: Switch::default(),
        };
        let acquired = |&(first_offset, last_offset): &(i64, i64)| AcquiredRecords {
            first_offset,
            last_offset,
            delivery_count: 2,
        };
        let data = PartitionData {
            records: Some(Records::Bytes(&job.body.bytes)),
            acquired_records: ranges.iter().map(acquired).collect(),
            ..PartitionData::default()
        };
        job.partition(Uuid::ONE, TopicPartition::new("t", 0), &data)
    }

    fn offsets(acquired: &Acquired) -> Vec<i64> {
        acquired.chunk.entries.iter().map(|it| it.offset).collect()
    }

    #[test]
    fn only_acquired_records_are_returned_and_missing_offsets_are_gaps() {
        let acquired = decode(&[batch(2), batch(8)].concat(), &[(0, 2), (5, 8)]).unwrap();
        assert_eq!(offsets(&acquired), [2, 8]);
        assert_eq!(acquired.rest, [(0..=1, GAP), (5..=7, GAP)]);
    }

    #[test]
    fn corrupt_and_truncated_batches_are_released_instead_of_skipped() {
        let mut corrupt = batch(2);
        *corrupt.last_mut().unwrap() ^= 1;
        let records = [batch(0), corrupt, batch(4), batch(6)[..30].to_vec()].concat();
        let acquired = decode(&records, &[(0, 7)]).unwrap();
        assert_eq!(offsets(&acquired), [0, 1, 4, 5]);
        assert_eq!(acquired.rest, [(2..=3, RELEASE), (6..=7, RELEASE)]);
        let chunk = &acquired.chunk;
        assert_eq!(chunk.bytes(chunk.entries[2].value), Some(&b"4"[..]));
        assert!(acquired.failure.unwrap().message().contains("offset 2"));
    }

    #[test]
    fn invalid_ranges_are_rejected() {
        for ranges in [
            &[(0, 1), (1, 2)][..],
            &[(-1, 0)],
            &[(2, 1)],
            &[(0, i64::MAX)],
        ] {
            assert!(decode(&batch(0), ranges).is_err());
        }
    }
}
