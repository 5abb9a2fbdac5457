//! Compares every record of the source with the target.
//!
//! The two clusters are read one after the other, and each partition is reduced to a digest per
//! block of records. Only a block that differs is read again, to find the record. Compaction removes
//! different records in each cluster, so a compacted partition is compared by the last record of
//! each key instead.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::hash::{DefaultHasher, Hash, Hasher};

use ottla_client::{ConsumerRecord, TopicPartition};

use super::clusters::{Ranges, Side};
use super::failure::{Failure, Result};
use super::groups::{GroupOffsets, Refined};
use super::options::{Event, Observer};
use super::session::Session;
use super::topics::TopicPlan;
use crate::units::now_ms;

const BLOCK_RECORDS: u64 = 4096;
const SOURCE: usize = 0;
const TARGET: usize = 1;

/// The result of a comparison that found no difference.
#[derive(Debug, Default)]
pub(super) struct Verified {
    /// The source's records.
    pub(super) records: u64,
    /// Those of them that the target's retention has already deleted.
    pub(super) expired: u64,
    pub(super) refined: Refined,
}

/// Stands for one record, or for a block that starts at `offset`.
#[derive(Clone, Copy, Debug, Default)]
struct Digest {
    offset: i64,
    contents: u64,
    /// `None` if a record has no timestamp, so that its copy has a new one.
    timestamps: Option<u64>,
    /// Whether the other cluster may have deleted this record's key.
    is_optional: bool,
    is_tombstone: bool,
}

fn hash(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

fn headers(record: &ConsumerRecord) -> Vec<(&[u8], Option<&[u8]>)> {
    record.headers().map(|it| (it.key, it.value)).collect()
}

impl Digest {
    fn of(record: &ConsumerRecord) -> Digest {
        Digest {
            offset: record.offset(),
            contents: hash((record.key(), record.value(), headers(record))),
            timestamps: u64::try_from(record.timestamp()).ok(),
            is_optional: false,
            is_tombstone: record.value().is_none(),
        }
    }

    fn extend(&mut self, next: Digest) {
        self.contents = hash((self.contents, next.contents));
        self.timestamps = self.timestamps.zip(next.timestamps).map(hash);
    }

    fn is_copied_as(&self, copy: &Digest) -> bool {
        self.contents == copy.contents
            && self.timestamps.is_none_or(|it| Some(it) == copy.timestamps)
    }
}

/// The comparison of one partition. Arrays have the source first.
struct Partition<'a> {
    topic: &'a TopicPlan,
    ends: [i64; 2],
    /// From these offsets on, retention has deleted nothing in either cluster.
    anchor: [i64; 2],
    target_has_expired: bool,
    /// The records at the start that the other cluster no longer has.
    skipped: [u64; 2],
    counts: [u64; 2],
    blocks: [Vec<Digest>; 2],
    keys: HashMap<u64, [Option<Digest>; 2]>,
    /// The groups' source offsets that the source has not reached yet.
    wanted: BTreeSet<i64>,
    /// Those offsets, by the number of records before them.
    places: BTreeMap<u64, Vec<i64>>,
}

impl Partition<'_> {
    /// The keys of a compacted topic that have a value only on the source.
    fn expired_keys(&self) -> u64 {
        let pairs = self.keys.values();
        let expired = pairs.filter(|it| matches!(it, [Some(ours), None] if !ours.is_tombstone));
        expired.count() as u64
    }

    fn add(
        &mut self,
        side: usize,
        record: &ConsumerRecord,
        now: i64,
        result: &mut Verified,
    ) -> Result {
        if self.topic.rejects(record.key()) {
            return Ok(());
        }
        let (id, mut digest) = (record.topic_partition(), Digest::of(record));
        result.records += u64::from(side == SOURCE);
        let may_be_deleted = || {
            let may_expire =
                self.target_has_expired && self.topic.may_expire(record.timestamp(), now);
            record.offset() < self.anchor[side] && (side == TARGET || may_expire)
        };
        if self.topic.is_compacted {
            digest.is_optional = digest.is_tombstone || may_be_deleted();
            self.keys.entry(hash(record.key())).or_default()[side] = Some(digest);
            return Ok(());
        }
        if 0 < self.skipped[side] {
            if !may_be_deleted() {
                return Err(difference(id, [Some(record.offset()), None], ""));
            }
            self.skipped[side] -= 1;
            result.expired += u64::from(side == SOURCE);
            return Ok(());
        }
        let place = self.counts[side];
        while side == SOURCE && self.wanted.first().is_some_and(|it| *it <= record.offset()) {
            self.places
                .entry(place)
                .or_default()
                .extend(self.wanted.pop_first());
        }
        if side == TARGET {
            for offset in self.places.remove(&place).unwrap_or_default() {
                result.refined.insert((id.clone(), offset), record.offset());
            }
        }
        match self.blocks[side].last_mut() {
            Some(block) if !place.is_multiple_of(BLOCK_RECORDS) => block.extend(digest),
            _ => self.blocks[side].push(digest),
        }
        self.counts[side] += 1;
        Ok(())
    }

    async fn compare(&self, id: &TopicPartition, sides: [&Side; 2]) -> Result {
        let differing = self.keys.values().filter(|pair| match pair {
            [Some(ours), Some(theirs)] => !ours.is_copied_as(theirs),
            _ => pair.iter().flatten().any(|it| !it.is_optional),
        });
        let offsets = differing.map(|pair| pair.map(|it| it.map(|it| it.offset)));
        if let Some(offsets) = offsets.min_by_key(|it| (it[0].unwrap_or(i64::MAX), it[1])) {
            return Err(difference(id, offsets, " (the last record of its key)"));
        }
        let [ours, theirs] = &self.blocks;
        let pairs = ours.iter().zip(theirs);
        let index = pairs
            .take_while(|(ours, theirs)| ours.is_copied_as(theirs))
            .count();
        if index == ours.len().max(theirs.len()) {
            return Ok(());
        }
        let mut records = [Vec::new(), Vec::new()];
        for side in [SOURCE, TARGET] {
            let start = |index| {
                self.blocks[side]
                    .get(index)
                    .map_or(self.ends[side], |it: &Digest| it.offset)
            };
            let range = Ranges::from([(id.clone(), start(index)..start(index + 1))]);
            let visit = |it: &ConsumerRecord| {
                records[side].push(Digest::of(it));
                Ok(())
            };
            sides[side].read(range, visit, drop).await?;
        }
        let pairs = records[SOURCE].iter().zip(&records[TARGET]);
        let index = pairs
            .take_while(|(ours, theirs)| ours.is_copied_as(theirs))
            .count();
        Err(difference(
            id,
            records.map(|it| Some(it.get(index)?.offset)),
            "",
        ))
    }
}

fn difference(id: &TopicPartition, offsets: [Option<i64>; 2], detail: &str) -> Failure {
    let what = match offsets {
        [Some(ours), Some(theirs)] => {
            format!(
                "offset {ours} on the source{detail} differs from offset {theirs} on the target"
            )
        }
        [Some(ours), None] => {
            format!("offset {ours} on the source{detail} is missing on the target")
        }
        [None, Some(theirs)] => {
            format!("offset {theirs} on the target{detail} is missing on the source")
        }
        [None, None] => return Failure::retry(format!("{id} changed during the comparison")),
    };
    Failure::diverged(&id.topic, format!("the copy of {id} is wrong: {what}"))
}

/// Compares all partitions of a session that has copied everything, and stops at a difference.
pub(super) async fn verify(
    session: &Session<'_>,
    groups: &GroupOffsets,
    observer: Observer<'_>,
) -> Result<Verified> {
    let sides = session.setup.sides();
    let mut ranges = [
        sides[SOURCE].ranges(session.unused_partitions()).await?,
        sides[TARGET].ranges(session.unused_partitions()).await?,
    ];
    let mut partitions = align(session, &mut ranges).await?;
    for (id, offset) in groups.values().flatten() {
        // The target may still have the records before the source's start; the map finds those.
        if let Some(it) = partitions
            .get_mut(id)
            .filter(|_| ranges[SOURCE][id].start <= *offset)
        {
            it.wanted.insert(*offset);
        }
    }
    let size = |ranges: &Ranges| {
        ranges
            .values()
            .map(|it| (it.end - it.start).max(0) as u64)
            .sum::<u64>()
    };
    let sizes = [size(&ranges[SOURCE]), size(&ranges[TARGET])];
    let (total, now, mut result) = (sizes[SOURCE] + sizes[TARGET], now_ms(), Verified::default());
    for (side, ranges) in ranges.into_iter().enumerate() {
        let visit = |record: &ConsumerRecord| {
            let partition = partitions
                .get_mut(record.topic_partition())
                .expect("it was assigned");
            partition.add(side, record, now, &mut result)
        };
        let end = sizes[..=side].iter().sum::<u64>();
        let progress = |left| {
            observer(Event::Verifying {
                done: end.saturating_sub(left),
                total,
            })
        };
        sides[side].read(ranges, visit, progress).await?;
    }
    for (id, partition) in &partitions {
        partition.compare(id, sides).await?;
        result.expired += partition.expired_keys();
    }
    Ok(result)
}

/// Retention deletes at different times in the two clusters. This counts the records up to a pair
/// of offsets that are known to correspond, which tells how many to skip on one side.
async fn align<'a>(
    session: &'a Session<'_>,
    ranges: &mut [Ranges; 2],
) -> Result<BTreeMap<TopicPartition, Partition<'a>>> {
    let (mut partitions, mut heads) = (BTreeMap::new(), [Ranges::new(), Ranges::new()]);
    for id in session.unused_partitions() {
        let (copied, topic) = (&session.state.partitions[id], &session.topics[&*id.topic]);
        let (ours, theirs) = (
            ranges[SOURCE][id].start..copied.next,
            ranges[TARGET][id].clone(),
        );
        let start = theirs.start.max(copied.map.translate(ours.start).0);
        let anchor = copied.map.anchor(ours.start, start);
        let anchor = anchor.map_or([ours.end, start.max(copied.map.end().1)], Into::into);
        if !topic.is_compacted {
            heads[SOURCE].insert(id.clone(), ours.start..anchor[SOURCE]);
            heads[TARGET].insert(id.clone(), start..anchor[TARGET]);
        }
        let partition = Partition {
            topic,
            ends: [ours.end, theirs.end],
            anchor,
            target_has_expired: 0 < theirs.start,
            skipped: [0; 2],
            counts: [0; 2],
            blocks: Default::default(),
            keys: HashMap::new(),
            wanted: BTreeSet::new(),
            places: BTreeMap::new(),
        };
        partitions.insert(id.clone(), partition);
        ranges[SOURCE].insert(id.clone(), ours);
        ranges[TARGET].insert(id.clone(), start..theirs.end);
    }
    for (side, heads) in heads.into_iter().enumerate() {
        let count = |record: &ConsumerRecord| {
            partitions
                .get_mut(record.topic_partition())
                .expect("it was assigned")
                .skipped[side] += 1;
            Ok(())
        };
        session.setup.sides()[side].read(heads, count, drop).await?;
    }
    for it in partitions.values_mut() {
        let shared = it.skipped[SOURCE].min(it.skipped[TARGET]);
        it.skipped = it.skipped.map(|count| count - shared);
    }
    Ok(partitions)
}
