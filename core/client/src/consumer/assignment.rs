//! The partitions that a consumer owns, their positions, and the prefetched records.
//!
//! A partition has three offsets. `fetch` is past the prefetched records, `position` is past those
//! that the application has taken, and `finished` is past those that it has processed. A record is
//! finished when the application asks for more. If the application marks records instead, they
//! are `undone` until it does, and no commit passes the first of those.
//!
//! Invariants:
//! - Contiguous prefetch: a partition's prefetched records lead from `position` to `fetch`.
//! - Stale results: a lookup or fetch is applied only if the partition's stamps are unchanged.
//! - Marked partitions: a turn visits only the partitions that have changed, or that are waiting.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use ottla_machine::{Switch, Time, plant};
use ottla_protocol::Uuid;

use super::decode::Watermarks;
use super::drop_in::DropIn;
use super::records::{Chunk, Slice, Stamps};
use super::tracked::Tracked;
use crate::backoff::Backoff;
use crate::error::{Error, ErrorKind};
use crate::limits::{MAX_FORMER_PARTITIONS, MAX_UNDONE};
use crate::metrics::Metrics;
use crate::offsets::{Offset, Start, TopicPartition};

/// A change of the partitions that a group member owns.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Rebalance {
    /// The consumer now owns these partitions. It has returned none of their records yet.
    Assigned(Vec<TopicPartition>),
    /// The consumer gives these partitions up when the application next asks for records. Until
    /// then, their offsets can still be committed.
    Revoked(Vec<TopicPartition>),
    /// Another member may already own these partitions. It is too late to commit.
    Lost(Vec<TopicPartition>),
}

/// How far the consumer has read a partition of the topic with this id.
#[derive(Clone, Copy, Debug)]
pub(super) struct Progress {
    pub(super) topic_id: Uuid,
    pub(super) position: Option<i64>,
}

/// The deleted topic of a partition's name, while the application may still work on its records.
#[derive(Clone, Copy, Debug)]
pub(super) struct Predecessor {
    pub(super) progress: Progress,
    /// The highest position in the new topic at the end of an earlier lease.
    overtaken: i64,
    /// When the application first took records of the new topic.
    left_at: Option<Time>,
}

impl Predecessor {
    fn new(progress: Progress) -> Predecessor {
        Predecessor {
            progress,
            overtaken: 0,
            left_at: None,
        }
    }
}

/// Whether fetches leave a partition out, so that its backlog does not fill the buffer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Withholding {
    None,
    Active,
    /// It may be fetched again, and has not been yet.
    Ended,
}

#[derive(Debug)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "the application, the group and the fetcher set these independently"
)]
pub(super) struct Partition {
    pub(super) id: TopicPartition,
    /// The topic to which all its offsets belong. It is zero until the metadata has the topic.
    pub(super) topic_id: Uuid,
    /// It ends when the application seeks, or has read the new topic for `max.poll.interval.ms`.
    pub(super) predecessor: Option<Predecessor>,
    /// Identifies this period of ownership.
    pub(super) lease: u64,
    pub(super) stamps: Stamps,
    /// The lookup that has to finish before the partition can be fetched.
    pub(super) start: Option<Start>,
    /// The position if the lookup finds no committed offset, or no record for the timestamp.
    pub(super) fallback: Option<Offset>,
    /// Whether `start` comes from `auto.offset.reset`.
    pub(super) is_reset: bool,
    pub(super) fetch: Offset,
    pub(super) position: Option<Offset>,
    pub(super) finished: Option<Offset>,
    pub(super) committed: Option<i64>,
    /// The offsets of the taken records that are not marked as done, with their seek stamps.
    pub(super) undone: BTreeMap<i64, u64>,
    /// The first position of this lease.
    pub(super) origin: Option<Offset>,
    /// The offset after the last readable record, as of the last fetch.
    pub(super) end: Option<i64>,
    pub(super) watermarks: Option<Watermarks>,
    /// When the last fetch that included it was sent, among the sessions that it has left.
    pub(super) fetched_at: Time,
    pub(super) is_paused: bool,
    pub(super) is_revoked: bool,
    /// The commit after which a revoked partition is released.
    pub(super) release_after: Option<u64>,
    /// Whether an error is waiting for the application to take it.
    pub(super) has_error: bool,
    /// Whether it has not been fetched since its position changed or it was resumed.
    pub(super) is_new: bool,
    pub(super) withholding: Withholding,
    /// The follower to fetch from, and until when (KIP-392).
    pub(super) replica: Option<(i32, Time)>,
    /// Since when the position has had a newer leader epoch than the metadata.
    pub(super) ahead_since: Option<Time>,
    pub(super) backoff: Backoff,
}

impl Partition {
    pub(super) fn is_fetchable(&self) -> bool {
        let is_withheld = self.withholding == Withholding::Active;
        let is_stopped = self.is_paused || self.is_revoked || self.has_error || is_withheld;
        self.start.is_none() && !is_stopped
    }

    /// Whether every turn has to visit it, even if it does not change.
    pub(super) fn is_waiting(&self) -> bool {
        self.start.is_some() || self.is_revoked || self.withholding != Withholding::None
    }

    /// Whether the position has moved since the assignment, and is not committed.
    fn has_uncommitted_position(&self) -> bool {
        let offset = |at: Option<Offset>| at.map(|it| it.offset);
        let position = offset(self.position);
        position.is_some() && position != self.committed && position != offset(self.origin)
    }

    fn progress(&self) -> Progress {
        Progress {
            topic_id: self.topic_id,
            position: self.position.map(|at| at.offset),
        }
    }

    /// Forgets all offsets of the deleted topic. The caller has to seek.
    pub(super) fn replace_topic(&mut self, topic_id: Uuid) {
        self.predecessor = Some(Predecessor::new(self.progress()));
        self.topic_id = topic_id;
        self.undone.clear();
        (self.committed, self.origin, self.end) = (None, None, None);
        (self.watermarks, self.replica, self.ahead_since) = (None, None, None);
    }

    /// The topic of an offset that the application has computed. An offset that the consumer has
    /// reached only in the deleted topic comes from one of that topic's records.
    pub(super) fn topic_of(&self, offset: i64) -> Uuid {
        let Some(old) = self.predecessor else {
            return self.topic_id;
        };
        let position = self.position.map(|at| at.offset);
        let reached = position.max(self.committed).max(Some(old.overtaken));
        match reached < Some(offset) && Some(offset) <= old.progress.position {
            true => old.progress.topic_id,
            false => self.topic_id,
        }
    }

    /// Notes that the application takes records. Until it first does, it may hold old ones for any
    /// time, because only a group enforces `max.poll.interval.ms`.
    fn age_predecessor(&mut self, now: Time, max_poll_interval_ms: i64) {
        self.predecessor.take_if(|it| {
            let left_at = *it.left_at.get_or_insert(now);
            left_at.after_ms(max_poll_interval_ms) < now
        });
    }

    /// Ends the lookup.
    pub(super) fn resolve(&mut self, at: Offset) {
        (self.start, self.fallback, self.is_reset) = (None, None, false);
        (self.fetch, self.position, self.is_new) = (at, Some(at), true);
        self.origin.get_or_insert(at);
        // The records from here on are taken again.
        self.undone.split_off(&at.offset);
        self.backoff.reset();
    }

    /// The finished offset, unless it is known to be committed.
    pub(super) fn uncommitted(&self) -> Option<Offset> {
        let finished = self.finished.map(|at| self.committable(at));
        finished.filter(|it| Some(it.offset) != self.committed)
    }

    /// Limits an offset to the first record that is not marked as done.
    pub(super) fn committable(&self, at: Offset) -> Offset {
        let first = self.undone.keys().next().filter(|it| **it < at.offset);
        first.map_or(at, |offset| (*offset).into())
    }

    /// Starts to wait for the marks of records that the application takes.
    fn expect_marks(&mut self, taken: &Slice) {
        let offsets = taken.entries().iter().map(|it| it.offset);
        self.undone.extend(offsets.map(|it| (it, self.stamps.seek)));
        self.finished = self.position;
    }

    fn check(&self) {
        assert!(self.is_revoked || self.release_after.is_none(), "{self:?}");
        let Some(position) = self.position else {
            let is_explained = self.start.is_some() || self.is_revoked;
            assert!(is_explained, "no lookup will find a position: {self:?}");
            return;
        };
        assert_eq!(self.start, None, "a position ends the lookup: {self:?}");
        let ahead = self.undone.range(position.offset..).next();
        assert_eq!(ahead, None, "only taken records are undone: {self:?}");
    }

    #[cold]
    fn too_many_undone(&self) -> Error {
        let id = &self.id;
        let message = format!(
            "{MAX_UNDONE} records of {id} are not marked as done: with \
             enable.auto.offset.store=false, call mark_done for each record"
        );
        Error::new(ErrorKind::Full, message).with_partition(id.topic.clone(), id.partition)
    }
}

/// The prefetched records of one partition.
#[derive(Debug, Default)]
pub(super) struct Backlog {
    pub(super) records: usize,
    pub(super) chunks: usize,
    pub(super) bytes: usize,
}

#[derive(Debug, Default)]
pub(super) struct Assignment {
    pub(super) partitions: Tracked<Partition>,
    pub(super) slots: BTreeMap<TopicPartition, usize>,
    /// The progress and the predecessor of each partition that was removed.
    former: BTreeMap<TopicPartition, (Progress, Option<Predecessor>)>,
    /// Prefetched records, and errors in the order in which they occurred.
    ready: VecDeque<(usize, Result<Slice, Error>)>,
    /// The records that the application has taken and not finished.
    pub(super) in_hand: Vec<(usize, Slice)>,
    /// The offsets that the application has committed, or given to a transaction, since it took
    /// the records in hand.
    pub(super) claimed: BTreeMap<TopicPartition, i64>,
    /// Whether a partition was lost while the application held some of its records.
    pub(super) has_lost_records: bool,
    /// Whether the application has taken a record. Until then it may turn out to use transactions,
    /// which would have to wait for an automatic commit.
    has_returned_records: bool,
    pub(super) buffered_bytes: usize,
    /// The changes that the application has not taken yet, if it listens for them.
    pub(super) events: Option<VecDeque<Rebalance>>,
    /// An error that concerns no single partition.
    pub(super) error: Option<Error>,
    pub(super) switch: Switch,
    /// The time of the last turn.
    pub(super) now: Time,
    pub(super) max_poll_interval_ms: i64,
    /// Whether the application marks each record as done.
    pub(super) marks_records: bool,
    /// Only for the consumer of a drop-in module.
    pub(super) drop_in: Option<DropIn>,
    /// The counters of records and partitions.
    pub(super) metrics: Metrics,
    clock: u64,
}

impl Assignment {
    pub(super) fn get(&self, id: &TopicPartition) -> Option<&Partition> {
        self.slots.get(id).map(|slot| &self.partitions[*slot])
    }

    /// The slot of a partition whose stamps are unchanged.
    pub(super) fn current(&self, id: &TopicPartition, stamps: Stamps) -> Option<usize> {
        let slot = *self.slots.get(id)?;
        (self.partitions[slot].stamps == stamps).then_some(slot)
    }

    pub(super) fn add(&mut self, id: TopicPartition, start: Start) {
        self.clock += 1;
        let partition = Partition {
            id: id.clone(),
            topic_id: Uuid::ZERO,
            predecessor: None,
            lease: self.clock,
            stamps: Stamps {
                seek: self.clock,
                fetch: self.clock,
            },
            start: Some(start),
            fallback: None,
            is_reset: false,
            fetch: 0.into(),
            position: None,
            finished: None,
            committed: None,
            undone: BTreeMap::new(),
            origin: None,
            end: None,
            watermarks: None,
            fetched_at: Time::ZERO,
            is_paused: false,
            is_revoked: false,
            release_after: None,
            has_error: false,
            is_new: false,
            withholding: Withholding::None,
            replica: None,
            ahead_since: None,
            backoff: Backoff::default(),
        };
        let slot = self.partitions.insert(partition);
        self.metrics.partitions_assigned += 1;
        let earlier = self.slots.insert(id, slot);
        assert_eq!(earlier, None, "a partition is assigned once");
        if let Start::Offset(offset) = start {
            self.partitions[slot].resolve(offset.into());
        }
    }

    /// Sets the topic id of a new partition. Returns whether it had another one when it was last
    /// assigned.
    pub(super) fn bind(&mut self, slot: usize, topic_id: Uuid) -> bool {
        let partition = &mut self.partitions[slot];
        assert!(partition.topic_id.is_zero(), "a partition is bound once");
        partition.topic_id = topic_id;
        let Some((last, before)) = self.former.remove(&partition.id) else {
            return false;
        };
        let is_recreated = last.topic_id != topic_id;
        partition.predecessor = match is_recreated {
            true => Some(Predecessor::new(last)),
            false => before.map(|it| Predecessor {
                overtaken: it.overtaken.max(last.position.unwrap_or(0)),
                ..it
            }),
        };
        is_recreated
    }

    /// Removes partitions, and returns them.
    pub(super) fn remove(&mut self, matches: impl Fn(&Partition) -> bool) -> Vec<TopicPartition> {
        self.discard(&matches);
        self.in_hand
            .retain(|(slot, _)| !matches(&self.partitions[*slot]));
        let removed = self
            .slots
            .extract_if(.., |_, slot| matches(&self.partitions[*slot]));
        let removed: Vec<_> = removed.collect();
        for (id, slot) in &removed {
            let it = &self.partitions[*slot];
            if !it.topic_id.is_zero() {
                if MAX_FORMER_PARTITIONS <= self.former.len() {
                    self.former.pop_first();
                }
                self.former
                    .insert(id.clone(), (it.progress(), it.predecessor));
            }
            self.partitions.remove(*slot);
        }
        removed.into_iter().map(|(id, _)| id).collect()
    }

    /// Stops returning the records of partitions that have to be given up.
    pub(super) fn revoke(&mut self, matches: impl Fn(&TopicPartition) -> bool) {
        let is_new = |it: &Partition| !it.is_revoked && matches(&it.id);
        self.discard(is_new);
        let mut revoked = Vec::new();
        for partition in self.partitions.select(is_new) {
            partition.is_revoked = true;
            revoked.push(partition.id.clone());
        }
        self.announce(revoked, Rebalance::Revoked);
    }

    /// Removes all partitions without a commit. Returns how many there were.
    pub(super) fn lose_all(&mut self) -> usize {
        self.has_lost_records |= !self.in_hand.is_empty();
        // A drop-in module finishes records when it returns them, so it has none in hand.
        if self.drop_in.is_some() {
            let mut all = self.partitions.iter();
            self.has_lost_records |= all.any(|(_, it)| it.has_uncommitted_position());
        }
        let lost = self.remove(|_| true);
        let count = lost.len();
        self.metrics.partitions_lost += count as u64;
        self.announce(lost, Rebalance::Lost);
        count
    }

    /// Announces the result of a rebalance of the whole group.
    pub(super) fn announce_generation(&mut self, added: Vec<TopicPartition>) {
        match &mut self.events {
            Some(events) if added.is_empty() && self.drop_in.is_some() => {
                events.push_back(Rebalance::Assigned(added))
            }
            _ => self.announce(added, Rebalance::Assigned),
        }
    }

    pub(super) fn announce(
        &mut self,
        mut partitions: Vec<TopicPartition>,
        event: fn(Vec<TopicPartition>) -> Rebalance,
    ) {
        if let Some(events) = self.events.as_mut().filter(|_| !partitions.is_empty()) {
            partitions.sort();
            events.push_back(event(partitions));
        }
    }

    /// Drops prefetched records, so that they are fetched again.
    pub(super) fn discard(&mut self, matches: impl Fn(&Partition) -> bool) {
        self.ready.retain(|(slot, item)| {
            let is_dropped = matches(&self.partitions[*slot]);
            if is_dropped && let Ok(slice) = item {
                self.buffered_bytes -= slice.weight();
            }
            !is_dropped
        });
        self.clock += 1;
        for it in self.partitions.select(matches) {
            (it.stamps.fetch, it.has_error) = (self.clock, false);
            it.fetch = it.position.unwrap_or(it.fetch);
        }
    }

    /// Moves the positions of partitions. The new positions do not count as finished.
    pub(super) fn seek(&mut self, targets: &BTreeMap<TopicPartition, Start>) {
        self.discard(|it| targets.contains_key(&it.id));
        for (id, start) in targets {
            let partition = &mut self.partitions[self.slots[id]];
            partition.stamps.seek = self.clock;
            (partition.position, partition.finished) = (None, None);
            (partition.start, partition.is_reset, partition.fallback) = (Some(*start), false, None);
            partition.backoff.reset();
            if let Start::Offset(offset) = *start {
                partition.resolve(offset.into());
            }
        }
    }

    pub(super) fn push(&mut self, slot: usize, chunk: Chunk) {
        let stamps = self.partitions[slot].stamps;
        assert_eq!(chunk.stamps, stamps, "a stale fetch is dropped");
        self.partitions[slot].fetch = chunk.next;
        self.buffered_bytes += chunk.size();
        let (range, chunk) = (0..chunk.entries.len(), Arc::new(chunk));
        self.ready.push_back((slot, Ok(Slice { chunk, range })));
    }

    /// Queues an error behind the partition's prefetched records.
    pub(super) fn report(&mut self, slot: usize, error: Error) {
        let partition = &mut self.partitions[slot];
        partition.has_error = true;
        let error = error.with_partition(partition.id.topic.clone(), partition.id.partition);
        self.ready.push_back((slot, Err(error)));
    }

    /// Whether the consumer is waiting for the application.
    pub(super) fn awaits_application(&self) -> bool {
        !self.in_hand.is_empty() || !self.ready.is_empty() || self.has_events()
    }

    pub(super) fn has_events(&self) -> bool {
        self.events
            .as_ref()
            .is_some_and(|events| !events.is_empty())
    }

    /// The prefetched records, by slot.
    pub(super) fn backlogs(&self) -> BTreeMap<usize, Backlog> {
        let mut backlogs = BTreeMap::<usize, Backlog>::new();
        for (slot, item) in &self.ready {
            let backlog = backlogs.entry(*slot).or_default();
            if let Ok(slice) = item {
                backlog.records += slice.range.len();
                backlog.chunks += 1;
                backlog.bytes += slice.weight();
            }
        }
        backlogs
    }

    /// Marks the records in hand as processed.
    #[inline]
    pub(super) fn finish(&mut self) {
        if !self.claimed.is_empty() {
            self.claimed.clear();
        }
        while let Some((slot, slice)) = self.in_hand.pop() {
            let partition = &mut self.partitions[slot];
            if partition.stamps.seek == slice.chunk.stamps.seek {
                partition.finished = partition.position;
            }
        }
    }

    /// Moves up to `most` records into `in_hand`, which must be empty.
    #[inline]
    pub(super) fn take(&mut self, most: usize) -> Result<(), Error> {
        assert!(self.in_hand.is_empty(), "a poll finishes the last records");
        let mut left = most;
        while 0 < left
            && self.choose_chunk(left < most)
            && let Some((slot, item)) = self.ready.front_mut()
        {
            let (slot, partition) = (*slot, &mut self.partitions[*slot]);
            let slice = match item {
                Ok(slice) => slice,
                Err(_) if left < most => break,
                Err(error) => {
                    let error = error.clone();
                    partition.has_error = false;
                    self.ready.pop_front();
                    return Err(error);
                }
            };
            if MAX_UNDONE <= partition.undone.len() {
                match left < most {
                    true => break,
                    false => return Err(partition.too_many_undone()),
                }
            }
            let range =
                slice.range.start..slice.range.end.min(slice.range.start.saturating_add(left));
            let taken = Slice {
                chunk: slice.chunk.clone(),
                range,
            };
            slice.range.start = taken.range.end;
            if slice.range.is_empty() {
                self.ready.pop_front();
            }
            left -= taken.range.len();
            if !taken.range.is_empty() {
                partition.age_predecessor(self.now, self.max_poll_interval_ms);
            }
            self.buffered_bytes -= taken.weight();
            if let Some(drop_in) = &mut self.drop_in {
                let from = partition.position.unwrap_or(taken.chunk.next);
                drop_in.on_taken(slot, from.offset, &taken);
            }
            partition.position = Some(taken.chunk.position_at(taken.range.end));
            plant!(self.switch, "client-commits-records-in-hand" => partition.finished = partition.position);
            self.has_returned_records |= left < most;
            self.metrics.records_consumed += taken.range.len() as u64;
            if self.has_returned_records {
                if self.marks_records {
                    partition.expect_marks(&taken);
                }
                self.in_hand.push((slot, taken));
            }
            if left == most {
                // The chunk has only markers and aborted records.
                self.finish();
            }
        }
        Ok(())
    }

    /// Moves the chunk to take next to the front. Returns false if the poll has to end.
    #[inline]
    fn choose_chunk(&mut self, has_records: bool) -> bool {
        let Some(drop_in) = &mut self.drop_in else {
            return true;
        };
        let Some(at) = self.ready.iter().position(|it| drop_in.has_turn(it.0)) else {
            drop_in.start_round();
            return !has_records;
        };
        self.move_to_front(at);
        true
    }

    fn move_to_front(&mut self, at: usize) {
        let item = self.ready.remove(at).expect("the chunk was found");
        self.ready.push_front(item);
    }

    /// The first prefetched chunk or error that has a `quota`, as its index and that quota.
    /// `quota` gets `None` for an error, and must be 0 for all of a partition's chunks or for none.
    pub(super) fn find_within(
        &self,
        quota: impl Fn(&Partition, Option<&Slice>) -> usize,
    ) -> Option<(usize, usize)> {
        let mut all = self.ready.iter().enumerate();
        all.find_map(|(at, (slot, item))| {
            let most = quota(&self.partitions[*slot], item.as_ref().ok());
            (0 < most).then_some((at, most))
        })
    }

    /// Like `take`, for a result of `find_within`.
    pub(super) fn take_found(&mut self, at: usize, most: usize) -> Result<(), Error> {
        self.move_to_front(at);
        if let Some((slot, Ok(slice))) = self.ready.front()
            && slice.range.is_empty()
        {
            // `take` would continue with the next chunk, whose partition may have no quota.
            let partition = &mut self.partitions[*slot];
            partition.position = Some(slice.chunk.next);
            if self.has_returned_records {
                partition.finished = partition.position;
            }
            self.buffered_bytes -= slice.weight();
            self.ready.pop_front();
            return Ok(());
        }
        self.take(most)
    }

    /// Returns `unread`, which are the last records in hand, so that they are taken again.
    pub(super) fn put_back(&mut self, unread: &[Slice]) {
        let Some(first) = unread.iter().find(|it| self.holds(it)) else {
            return;
        };
        while let Some((slot, mut slice)) = self.in_hand.pop() {
            let is_first =
                Arc::ptr_eq(&slice.chunk, &first.chunk) && slice.range.contains(&first.range.start);
            if is_first && slice.range.start < first.range.start {
                let range = slice.range.start..first.range.start;
                slice.range.start = range.end;
                self.in_hand.push((
                    slot,
                    Slice {
                        chunk: slice.chunk.clone(),
                        range,
                    },
                ));
            }
            self.unread(slot, slice);
            if is_first {
                return;
            }
        }
    }

    /// Returns the records in hand that are not claimed, and finishes the others. `first` gives the
    /// offset of a partition's first record that the application may not have processed.
    pub(super) fn repeat(&mut self, first: impl Fn(&TopicPartition) -> i64) {
        for (slot, mut slice) in std::mem::take(&mut self.in_hand).into_iter().rev() {
            if slice.range.is_empty() && self.in_hand.iter().any(|it| it.0 == slot) {
                // Taking these markers again would move the position back before finished records.
                continue;
            }
            let id = &slice.chunk.partition;
            let mut from = first(id).max(self.claimed.get(id).copied().unwrap_or(0));
            if let Some(entry) = slice.entries().first().filter(|_| self.marks_records) {
                let undone = self.partitions[slot].undone.range(entry.offset..).next();
                from = from.max(undone.map_or(i64::MAX, |(offset, _)| *offset));
            }
            let done = slice.entries().partition_point(|it| it.offset < from);
            if 0 < done {
                self.in_hand.push((slot, slice.clone()));
            }
            slice.range.start += done;
            if done == 0 || !slice.range.is_empty() {
                self.unread(slot, slice);
            }
        }
        self.finish();
    }

    /// Compares the positions and the totals with the records in the buffer and in hand.
    pub(super) fn check(&self) {
        let backlogs = self.backlogs();
        let bytes: usize = backlogs.values().map(|it| it.bytes).sum();
        assert_eq!(self.buffered_bytes, bytes, "prefetched records are counted");
        assert_eq!(self.slots.len(), self.partitions.iter().count());
        for (id, slot) in &self.slots {
            let it = &self.partitions[*slot];
            assert_eq!(it.id, *id, "a slot has its own partition");
            it.check();
            assert!(self.marks_records || it.undone.is_empty(), "{it:?}");
            self.check_prefetched(*slot);
        }
        for (slot, slice) in &self.in_hand {
            let id = &self.partitions[*slot].id;
            assert_eq!(slice.chunk.partition, *id, "records in hand are owned");
        }
    }

    fn check_prefetched(&self, slot: usize) {
        let it = &self.partitions[slot];
        let items = self.ready.iter().filter(|item| item.0 == slot);
        let has_error = items.clone().any(|(_, item)| item.is_err());
        assert!(has_error || !it.has_error, "no error is queued: {it:?}");
        let mut next = it.position.map(|at| at.offset);
        for slice in items.filter_map(|(_, item)| item.as_ref().ok()) {
            let is_read = next.is_some() && !it.is_paused && !it.is_revoked;
            assert!(is_read, "a stopped partition has records: {it:?}");
            assert_eq!(slice.chunk.stamps, it.stamps, "stale records: {it:?}");
            let first = slice.entries().first().map(|entry| entry.offset);
            assert!(first.is_none() || next <= first, "repeated records: {it:?}");
            next = Some(slice.chunk.position_at(slice.range.end).offset);
        }
        if let Some(next) = next {
            // `repeat` leaves out the records that are marked as done.
            let skips_marked = self.marks_records && next < it.fetch.offset;
            let is_contiguous = next == it.fetch.offset || skips_marked;
            assert!(is_contiguous, "the prefetch ends at {next}: {it:?}");
        }
    }

    fn holds(&self, slice: &Slice) -> bool {
        let mut held = self.in_hand.iter().map(|(_, held)| held);
        held.any(|it| Arc::ptr_eq(&it.chunk, &slice.chunk) && it.range.contains(&slice.range.start))
    }

    fn unread(&mut self, slot: usize, slice: Slice) {
        let partition = &mut self.partitions[slot];
        self.metrics.records_consumed -= slice.range.len() as u64;
        for entry in slice.entries().iter().filter(|_| self.marks_records) {
            partition.undone.remove(&entry.offset);
        }
        if partition.stamps.seek != slice.chunk.stamps.seek {
            return;
        }
        // A chunk without records has only moved the position past markers, which is harmless.
        if !slice.range.is_empty() {
            partition.position = Some(slice.chunk.position_at(slice.range.start));
            if self.marks_records {
                partition.finished = partition.position;
            }
        }
        if partition.stamps == slice.chunk.stamps {
            self.buffered_bytes += slice.weight();
            self.ready.push_front((slot, Ok(slice)));
        } else {
            let lease = partition.lease;
            self.discard(|it| it.lease == lease);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::consumer::records::ConsumerRecord;
    use crate::producer::Outgoing;

    /// A chunk with one record, at the partition's fetch offset.
    fn next_chunk(partition: &Partition) -> Chunk {
        let id = partition.id.clone();
        let record = ConsumerRecord::new(id, partition.fetch.offset, 0, &Outgoing::default());
        let mut chunk = Arc::into_inner(record.chunk).unwrap();
        chunk.stamps = partition.stamps;
        chunk
    }

    const OLD: Uuid = Uuid([1; 16]);
    const NEW: Uuid = Uuid([2; 16]);

    /// Assigns the only partition again, and returns its slot.
    fn reassign(assignment: &mut Assignment, start: Start, topic_id: Uuid) -> usize {
        let id = TopicPartition::new("t", 0);
        assignment.remove(|_| true);
        assignment.add(id.clone(), start);
        let slot = assignment.slots[&id];
        assignment.bind(slot, topic_id);
        slot
    }

    #[test]
    fn offsets_of_an_earlier_lease_belong_to_the_new_topic() {
        let mut assignment = Assignment::default();
        reassign(&mut assignment, Start::Offset(1000), OLD);
        reassign(&mut assignment, Start::Offset(20), NEW);
        for _ in 0..2 {
            let slot = reassign(&mut assignment, Start::Committed, NEW);
            let partition = &mut assignment.partitions[slot];
            let topics = [20, 21, 1000, 1001].map(|it| partition.topic_of(it));
            assert_eq!(topics, [NEW, OLD, OLD, NEW]);
            partition.committed = Some(30);
            assert_eq!([30, 31].map(|it| partition.topic_of(it)), [NEW, OLD]);
        }
    }

    #[test]
    fn deleted_topic_is_forgotten_one_poll_interval_after_the_first_new_record() {
        let mut assignment = Assignment {
            max_poll_interval_ms: 100,
            ..Assignment::default()
        };
        reassign(&mut assignment, Start::Offset(1000), OLD);
        let slot = reassign(&mut assignment, Start::Offset(0), NEW);
        for (ms, topic_id) in [(5000, OLD), (5100, OLD), (5101, NEW)] {
            assignment.now = Time::ZERO.after_ms(ms);
            let chunk = next_chunk(&assignment.partitions[slot]);
            assignment.push(slot, chunk);
            assignment.take(1).unwrap();
            assignment.finish();
            assert_eq!(assignment.partitions[slot].topic_of(500), topic_id);
        }
    }

    #[test]
    fn markers_before_finished_records_are_not_repeated() {
        let mut assignment = Assignment::default();
        assignment.add(TopicPartition::new("t", 0), Start::Offset(0));
        assignment.add(TopicPartition::new("t", 1), Start::Offset(0));
        for (slot, is_marker) in [(0, false), (1, true), (1, false)] {
            let mut chunk = next_chunk(&assignment.partitions[slot]);
            if is_marker {
                chunk.entries.clear();
            }
            assignment.push(slot, chunk);
        }
        assignment.take(10).unwrap();
        assignment.repeat(|_| i64::MAX);
        assignment.take(10).unwrap();
        assignment.check();
        let partition = &assignment.partitions[1];
        assert_eq!(partition.position.map(|at| at.offset), Some(2));
        assert_eq!(partition.finished, partition.position);
    }
}
