//! What a compaction does with a run of batches: it notes their keys, or leaves out what is superseded. Pure work on owned inputs, done
//! as a [`crate::LogJob`]; [`crate::compaction`] reads and writes.
//!
//! A record goes when a later one of the map has its key; a tombstone too, once its batch's delete horizon has passed. The horizon is
//! set (in the batch's header, KIP-534) by the first pass that meets the tombstone as its key's newest. What an aborted transaction wrote goes at once.
//! A transaction's marker stays as long as a pass meets data of it, then it gets a horizon, then it goes.
//! Under [`Deletions::Retain`] no horizon is set and none expires.
//!
//! Invariants
//! - C1: a batch keeps its first and last offset, whatever it loses; no record changes its offset, timestamp, key, value or headers.
//! - C2: of every producer that is remembered the newest batch stays, empty if need be: its sequence numbers are only there.
//! - C3: the last batch of what becomes one segment stays, empty if need be: the segment reaches as far as those that it replaces.
//! - C4: a batch that is not what it was when it was written ends the work; nothing damaged is written as if it were sound.
//! - C5: no record goes for one of an aborted transaction: where the index does not know of it, what the batches say comes first.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;
use std::sync::Arc;

use bytes::Bytes;
use ottla_machine::{ProducerId, Switch, planted};
use ottla_record::{
    ABORT, Batch, Builder, BuilderSettings, COMMIT, Header, Malformed, NO_PRODUCER_ID,
    NO_TIMESTAMP, Record, RecordHeader, Stream, TimestampType, control_kind,
};

use crate::compaction::offset_map::OffsetMap;
use crate::indexes::Aborted;
use crate::limits::{BATCH_BYTES, noted, unpack_limit};
use crate::producer_state::NewestBatch;
use crate::segments::Segment;

/// A run of bytes of a segment, beginning at a batch.
#[derive(Clone, Debug)]
pub struct Chunk {
    /// The bytes; the last batch may be torn off.
    pub bytes: Bytes,
    /// Where it lies in its segment, for people.
    pub at: u64,
    /// Whether the segment ends with it.
    pub ends: bool,
    /// Where its segment begins, what its first batch must not lie below, and what its last one must not reach beyond.
    pub(crate) base: i64,
    pub(crate) expected: i64,
    pub(crate) end: i64,
}

/// What a compaction does with tombstones and transaction markers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Deletions {
    /// Removes them after `delete.retention.ms`.
    Expire,
    /// Keeps them, because a replica may have the records they apply to but not them. Without the
    /// tombstone that replica would keep a deleted key. Without the marker it would end the
    /// transaction with the producer's next marker, or never.
    Retain,
}

/// What holds for all chunks of one compaction.
#[derive(Clone, Debug)]
pub(crate) struct Rules {
    pub(crate) now_ms: i64,
    pub(crate) delete_retention_ms: i64,
    pub(crate) deletions: Deletions,
    /// By producer and marker.
    pub(crate) aborted: BTreeMap<(i64, i64), i64>,
    /// The newest batch of each producer.
    pub(crate) newest: BTreeMap<ProducerId, NewestBatch>,
    pub(crate) switch: Switch,
}

impl Rules {
    pub(crate) fn aborts(aborted: impl Iterator<Item = Aborted>) -> BTreeMap<(i64, i64), i64> {
        aborted
            .map(|a| ((a.producer_id, a.last), a.first))
            .collect()
    }

    /// Whether the tombstones or the marker of a batch with this delete horizon may be removed.
    fn has_expired(&self, horizon: Option<i64>) -> bool {
        self.deletions == Deletions::Expire && horizon.is_some_and(|it| it <= self.now_ms)
    }

    fn is_aborted(&self, header: &Header) -> bool {
        let offset = header.base_offset;
        let ends = self
            .aborted
            .range((header.producer_id, offset)..=(header.producer_id, i64::MAX));
        header.is_transactional() && ends.take(1).any(|(_, first)| *first <= offset)
    }

    fn is_newest_of_producer(&self, header: &Header) -> bool {
        let newest = self.newest.get(&ProducerId(header.producer_id));
        header.has_producer_id()
            && newest.is_some_and(|newest| match newest {
                NewestBatch::Data(last) => header.last_offset() == *last,
                NewestBatch::Marker(epoch) => {
                    header.is_control() && header.producer_epoch == *epoch
                }
            })
    }
}

/// How far a chunk was looked at.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Taken {
    /// Bytes of whole batches.
    pub(crate) bytes: usize,
    /// What the next chunk must have at least: the size of the batch at its front, where that is known.
    pub(crate) needs: usize,
    /// What the next batch must not lie below.
    pub(crate) expected: i64,
}

/// Whole batches of the chunk, checked (C4). `each` answers whether to go on.
fn batches(
    chunk: &Chunk,
    mut each: impl FnMut(Batch<'_>, Bytes) -> Result<bool, String>,
) -> Result<Taken, String> {
    let mut rest = chunk.bytes.clone();
    let mut taken = Taken {
        bytes: 0,
        needs: 0,
        expected: chunk.expected,
    };
    let wrong = |taken: usize, why: &dyn std::fmt::Display| {
        Err(format!("position {}: {why}", chunk.at + taken as u64))
    };
    while !rest.is_empty() {
        let size = match Header::parse(&rest) {
            Ok(header) => header.size(),
            Err(ottla_record::Malformed::Short) => rest.len() + 1,
            Err(why) => return wrong(taken.bytes, &why),
        };
        if size > BATCH_BYTES || (size > rest.len() && chunk.ends) {
            return wrong(taken.bytes, &"the segment ends inside a batch");
        }
        if size > rest.len() {
            taken.needs = size;
            break;
        }
        let bytes = rest.split_to(size);
        let sound = Batch::parse(&bytes).ok().filter(Batch::crc_is_right);
        let Some(batch) = sound else {
            return wrong(taken.bytes, &"the checksum does not fit");
        };
        // No checksum covers where a batch says that it lies.
        let header = *batch.header();
        let last = header.last_offset();
        if header.base_offset < taken.expected
            || header.last_offset_delta < 0
            || last >= chunk.end
            || !Segment::reaches(chunk.base, last)
        {
            return wrong(taken.bytes, &"the batch's offsets are not of this place");
        }
        if !each(batch, bytes.clone())? {
            break;
        }
        taken.bytes += size;
        taken.expected = last + 1;
    }
    Ok(taken)
}

/// The noting of keys.
#[derive(Clone, Debug)]
pub struct Mapping {
    pub(crate) map: OffsetMap,
    pub(crate) rules: Arc<Rules>,
    pub(crate) chunk: Chunk,
    /// What lies below was compacted before.
    pub(crate) from: i64,
    pub(crate) open: Open,
    /// The map is full since this offset: only the ends of the transactions that were open there are still wanted (C5).
    pub(crate) full: Option<i64>,
}

/// Transactions that are open where the keys are being noted: the first offset of each, by producer.
pub(crate) type Open = BTreeMap<i64, i64>;

/// What comes of it.
#[derive(Clone, Debug)]
pub struct Mapped {
    pub(crate) map: OffsetMap,
    pub(crate) taken: Taken,
    /// The map is full: the compaction reaches as far as this offset, once no transaction is open that was so there.
    pub(crate) full: Option<i64>,
    pub(crate) open: Open,
    /// Aborted transactions that the index does not know (C5).
    pub(crate) unknown: Vec<Aborted>,
}

impl Mapping {
    pub(crate) fn run(mut self) -> Result<Mapped, String> {
        let (mut full, mut unknown) = (self.full, Vec::new());
        let (map, rules, from) = (&mut self.map, &self.rules, self.from);
        let open = &mut self.open;
        let taken = batches(&self.chunk, |batch, _| {
            let header = batch.header();
            if header.last_offset() < from || full.is_some() && !header.is_control() {
                return Ok(true);
            }
            unknown.extend(follow(open, rules, &batch)?);
            if full.is_some() {
                return Ok(!open.is_empty());
            }
            let counts = planted!(rules.switch, "aborted-record-supersedes");
            if header.is_control() || rules.is_aborted(header) && !counts {
                return Ok(true);
            }
            let records = batch.stream(unpack_limit(header.size()));
            let over = records.map_err(|why| why.to_string())?.each(|record| {
                let offset = header.offset_of(record);
                let noted = record.key.filter(|_| offset >= from);
                match noted.is_none_or(|key| map.put(key, offset)) {
                    true => ControlFlow::Continue(()),
                    false => ControlFlow::Break(offset),
                }
            });
            full = over.map_err(|why| why.to_string())?;
            Ok(full.is_none() || !open.is_empty())
        })?;
        Ok(Mapped {
            map: self.map,
            taken,
            full,
            open: self.open,
            unknown,
        })
    }
}

/// A transaction begins here, goes on, or ends. What it was, if it was aborted and the index does not know of it.
fn follow(open: &mut Open, rules: &Rules, batch: &Batch<'_>) -> Result<Option<Aborted>, String> {
    let header = batch.header();
    let producer_id = header.producer_id;
    if !header.is_control() {
        // An empty one is what an earlier compaction has left.
        if header.is_transactional() && header.records_count > 0 {
            open.entry(producer_id).or_insert(header.base_offset);
        }
        return Ok(None);
    }
    if !is_marker(batch)? {
        return Ok(None);
    }
    let begun = open.remove(&producer_id);
    let last = header.base_offset;
    let known = rules.aborted.contains_key(&(producer_id, last));
    let aborts = !known && control_of(batch)? == Some(ABORT);
    Ok(begun.filter(|_| aborts).map(|first| Aborted {
        producer_id,
        first,
        last,
        last_stable: open.values().copied().min().unwrap_or(last + 1),
    }))
}

/// Which producers' data were met since their last marker.
pub(crate) type Met = BTreeSet<i64>;

/// The leaving out.
#[derive(Clone, Debug)]
pub struct Filtering {
    pub(crate) map: OffsetMap,
    pub(crate) rules: Arc<Rules>,
    pub(crate) chunk: Chunk,
    /// The map knows what lies below.
    pub(crate) upto: i64,
    pub(crate) met: Met,
    /// The chunk is the end of the new segment (C3).
    pub(crate) last: bool,
}

/// What comes of it.
#[derive(Clone, Debug)]
pub struct Filtered {
    pub(crate) map: OffsetMap,
    pub(crate) met: Met,
    pub(crate) taken: Taken,
    /// What stays, in order.
    pub(crate) batches: Vec<(Header, Bytes)>,
    /// Whether anything did not stay as it was.
    pub(crate) changed: bool,
}

/// What becomes of a batch.
enum Fate {
    Whole,
    Gone,
    Rebuilt(Bytes),
}

impl Filtering {
    pub(crate) fn run(mut self) -> Result<Filtered, String> {
        let chunk = self.chunk.clone();
        let mut kept = Vec::new();
        let mut changed = false;
        let mut seen = 0;
        let taken = batches(&chunk, |batch, bytes| {
            seen += bytes.len();
            let last = self.last && chunk.ends && seen == chunk.bytes.len();
            let fate = self.fate_of(&batch, last)?;
            changed |= !matches!(fate, Fate::Whole);
            match fate {
                Fate::Gone => {}
                Fate::Whole => kept.push((*batch.header(), bytes)),
                Fate::Rebuilt(bytes) => {
                    let header = Header::parse(&bytes).map_err(|why| why.to_string())?;
                    kept.push((header, bytes));
                }
            }
            Ok(true)
        })?;
        Ok(Filtered {
            map: self.map,
            met: self.met,
            taken,
            batches: kept,
            changed,
        })
    }

    fn fate_of(&mut self, batch: &Batch<'_>, last: bool) -> Result<Fate, String> {
        let header = batch.header();
        let rules = Arc::clone(&self.rules);
        let horizon = header.has_delete_horizon().then_some(header.base_timestamp);
        let marker = is_marker(batch)?;
        let done_with = if marker {
            !self.met.remove(&header.producer_id)
        } else {
            if header.is_transactional() && !header.is_control() {
                self.met.insert(header.producer_id);
            }
            rules.is_aborted(header)
        };
        let goes = done_with && (!marker || rules.has_expired(horizon));
        let kept_empty = rules.is_newest_of_producer(header)
            && !planted!(rules.switch, "newest-batch-of-producer-dropped")
            || last;
        if goes && !kept_empty {
            return Ok(Fate::Gone);
        }
        if goes && marker {
            // All that is known of its producer is in it.
            return Ok(Fate::Whole);
        }
        let limit = unpack_limit(header.size());
        let records = batch.stream(limit).map_err(|why| why.to_string())?;
        let mut tombstones = false;
        let room = noted(header, limit, 1).map_err(|why| why.to_string())?;
        let mut stay = Vec::with_capacity(room);
        let looked = records.each(|record| {
            let stays = !goes && (header.is_control() || self.stays(header, record, horizon));
            tombstones |= stays && !header.is_control() && record.value.is_none();
            stay.push(stays);
            ControlFlow::<()>::Continue(())
        });
        looked.map_err(|why| why.to_string())?;
        let kept = stay.iter().filter(|stays| **stays).count();
        if kept == 0 && !kept_empty {
            return Ok(Fate::Gone);
        }
        let sets = rules.deletions == Deletions::Expire
            && horizon.is_none()
            && (tombstones || marker && done_with)
            && kept > 0;
        if kept == stay.len() && !sets {
            return Ok(Fate::Whole);
        }
        let new = rules.now_ms.saturating_add(rules.delete_retention_ms);
        let horizon = horizon.or(sets.then_some(new)).filter(|_| kept > 0);
        let rebuilt = rebuild(header, &records, &stay, horizon, rules.switch);
        rebuilt.map(Fate::Rebuilt).map_err(|why| why.to_string())
    }

    fn stays(&self, header: &Header, record: &Record<'_>, horizon: Option<i64>) -> bool {
        let offset = header.offset_of(record);
        if offset >= self.upto {
            return true;
        }
        let Some(key) = record.key else {
            return false;
        };
        let newest = self.map.get(key).is_none_or(|newest| offset >= newest);
        let switch = self.rules.switch;
        let expired =
            self.rules.has_expired(horizon) || planted!(switch, "tombstone-dropped-at-once");
        let newest = newest != planted!(switch, "newest-value-dropped");
        newest && (record.value.is_some() || !expired)
    }
}

/// Whether it ends a transaction, or is what is left of such an end.
fn is_marker(batch: &Batch<'_>) -> Result<bool, String> {
    let ends = |kind| kind == COMMIT || kind == ABORT;
    Ok(batch.header().is_control() && control_of(batch)?.is_none_or(ends))
}

/// What a control batch says; `None`: its record is gone.
fn control_of(batch: &Batch<'_>) -> Result<Option<i16>, String> {
    let records = batch.records(unpack_limit(batch.bytes().len()));
    let records = records.map_err(|why| why.to_string())?;
    let Some(record) = records.iter().next() else {
        return Ok(None);
    };
    let record = record.map_err(|why| why.to_string())?;
    let kind = control_kind(record.key).map_err(|why| why.to_string())?;
    Ok(Some(kind))
}

/// C1. `stay`: which records do.
fn rebuild(
    header: &Header,
    records: &Stream<'_>,
    stay: &[bool],
    horizon: Option<i64>,
    switch: Switch,
) -> Result<Bytes, Malformed> {
    let is_empty = !stay.contains(&true);
    let nameless = is_empty && planted!(switch, "kept-empty-batch-nameless");
    let mut builder = Builder::new(BuilderSettings {
        compression: header.compression()?,
        level: None,
        base_offset: header.base_offset,
        leader_epoch: if planted!(switch, "compacted-epoch-lost") {
            0
        } else {
            header.partition_leader_epoch
        },
        producer_id: if nameless {
            NO_PRODUCER_ID
        } else {
            header.producer_id
        },
        producer_epoch: header.producer_epoch,
        base_sequence: header.base_sequence,
        transactional: header.is_transactional(),
        control: header.is_control(),
        timestamp_type: header.timestamp_type(),
        delete_horizon: horizon,
    });
    let mut keep = |record: &Record<'_>| {
        let lost = planted!(switch, "compacted-headers-lost");
        let headers: Vec<RecordHeader<'_>> = record.headers().filter(|_| !lost).collect();
        let offset = if planted!(switch, "compacted-offsets-renumbered") {
            builder.next_offset()
        } else {
            header.offset_of(record)
        };
        builder.append_at(
            offset,
            header.timestamp_of(record),
            record.key,
            record.value,
            &headers,
        );
    };
    if !is_empty {
        let mut stay = stay.iter();
        records.each(|record| {
            if stay.next() == Some(&true) {
                keep(record);
            }
            ControlFlow::<()>::Continue(())
        })?;
    }
    let append_time = header.timestamp_type() == TimestampType::LogAppendTime;
    let newest = if is_empty || append_time {
        header.max_timestamp
    } else {
        NO_TIMESTAMP
    };
    if !planted!(switch, "compacted-batch-shortened") || is_empty {
        builder.reach(header.last_offset(), newest);
    }
    Ok(builder.finish())
}
