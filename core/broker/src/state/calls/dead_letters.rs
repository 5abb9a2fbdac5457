//! The dead letters (KIP-1191) that this node's share partitions still have to produce.
//!
//! Each share partition has a backlog, which is worked off in rounds of one record batch:
//!
//! | stage | event | next |
//! |---|---|---|
//! | ready | few enough rounds are in progress | reading the source records |
//! | reading | the records | producing |
//! | producing | the leader's acknowledgement | ready, or (gone) if nothing is left |
//! | any | an error | backing off |
//! | backing off | the backoff ends | ready |
//!
//! - Bounded memory: only a round in progress holds record data. A retry reads it again.
//! - One result: every request is reported once, when it is complete or no longer needed.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::sync::Arc;

use ottla_machine::{Offset, Time, Timers, WallMs};
use ottla_record::NO_TIMESTAMP;
use ottla_shard::PartitionId;
use ottla_share::DeadLetter;

use crate::limits;

/// A group, and the partition that its dead letters come from.
pub(crate) type Source = (Arc<str>, PartitionId);

/// A share partition's request.
#[derive(Clone, Debug)]
struct Unsent {
    /// The share partition's number and the offsets, as which its end is reported.
    id: (u64, Range<Offset>),
    /// Lists only the offsets that remain.
    letter: DeadLetter,
}

#[derive(Clone, Debug, Default)]
struct Backlog {
    /// The requests of the current or the last round, and those behind them, ordered by offset.
    sorted: VecDeque<Unsent>,
    /// The requests that have arrived since that round started.
    arrived: Vec<Unsent>,
    /// The backoff after the last round, if that has failed.
    backoff_ms: Option<i64>,
    /// Since when all rounds have failed.
    failing_since: Option<Time>,
    /// The number of dead letters in the latest batch.
    producing: u64,
    /// Whether the leader has rejected the timestamps of the current batch.
    omits_timestamps: bool,
}

/// The backlogs of all share partitions on this node.
#[derive(Clone, Debug, Default)]
pub(crate) struct DeadLetterQueue {
    backlogs: BTreeMap<Source, Backlog>,
    ready: VecDeque<Source>,
    retries: Timers<Source>,
    /// The rounds that wait for the shard, by the number of their extraction.
    reading: BTreeMap<u64, Source>,
    extractions: u64,
    rounds: usize,
    /// The number of dead letters that their leaders have acknowledged.
    pub produced: u64,
    /// The requests that have ended, each as its share partition's number and its offsets.
    pub ended: VecDeque<(u64, Range<Offset>)>,
}

impl DeadLetterQueue {
    /// Registers a request of the share partition with this number.
    pub fn add(&mut self, id: u64, source: Source, letter: DeadLetter) {
        let id = (id, letter.offsets.clone());
        if letter.offsets.is_empty() {
            return self.ended.push_back(id);
        }
        let backlog = self.backlogs.entry(source).or_insert_with_key(|source| {
            self.ready.push_back(source.clone());
            Backlog::default()
        });
        backlog.arrived.push(Unsent { id, letter });
    }

    /// Starts the next round, if one is due and allowed. It must be ended with
    /// [`DeadLetterQueue::advance`] or [`DeadLetterQueue::back_off`].
    pub fn start_round(&mut self, now: Time) -> Option<Source> {
        while let Some(source) = self.retries.due(now) {
            self.ready.push_back(source);
        }
        if self.rounds >= limits::DEAD_LETTER_ROUNDS {
            return None;
        }
        let source = self.ready.pop_front()?;
        self.rounds += 1;
        let backlog = self.backlog(&source);
        backlog.sorted.extend(backlog.arrived.drain(..));
        let sorted = backlog.sorted.make_contiguous();
        sorted.sort_by_key(|it| it.letter.offsets.start);
        Some(source)
    }

    /// The offsets of a round in ascending order, each with its request. An offset that was
    /// requested twice, across a reload of the share partition, appears once.
    pub fn letters(&self, source: &Source) -> impl Iterator<Item = (Offset, &DeadLetter)> {
        let mut next = Offset(i64::MIN);
        let sorted = self.backlogs[source].sorted.iter();
        sorted.flat_map(move |Unsent { letter, .. }| {
            let start = letter.offsets.start.max(next);
            next = next.max(letter.offsets.end);
            (start.0..letter.offsets.end.0).map(move |offset| (Offset(offset), letter))
        })
    }

    /// The first `most` offsets of a round, as sorted and disjoint ranges.
    pub fn ranges(&self, source: &Source, most: usize) -> Vec<Range<Offset>> {
        let mut ranges: Vec<Range<Offset>> = Vec::new();
        for (offset, _) in self.letters(source).take(most) {
            match ranges.last_mut().filter(|it| it.end == offset) {
                Some(last) => last.end = offset.plus(1),
                None => ranges.push(offset..offset.plus(1)),
            }
        }
        ranges
    }

    /// Ends the requests of a round for which `has_ended` holds, given their share partition's
    /// number and their remaining offsets.
    pub fn end_requests(
        &mut self,
        source: &Source,
        has_ended: impl Fn(u64, &Range<Offset>) -> bool,
    ) {
        let all = std::mem::take(&mut self.backlog(source).sorted).into_iter();
        let (ended, left) = all.partition(|it| has_ended(it.id.0, &it.letter.offsets));
        self.backlog(source).sorted = left;
        self.ended.extend(ended.into_iter().map(|it| it.id));
    }

    /// Makes the retries of a round omit their timestamps.
    pub fn omit_timestamps(&mut self, source: &Source) {
        self.backlog(source).omits_timestamps = true;
    }

    /// The timestamp for the records of a round.
    pub fn timestamp(&self, now: WallMs, source: &Source) -> i64 {
        match self.backlogs[source].omits_timestamps {
            true => NO_TIMESTAMP,
            false => now.0,
        }
    }

    /// Registers a round's read of its source records, and returns the read's number.
    pub fn start_reading(&mut self, source: Source) -> u64 {
        self.extractions += 1;
        self.reading.insert(self.extractions, source);
        self.extractions
    }

    /// The round that has issued this read.
    pub fn end_reading(&mut self, number: u64) -> Source {
        let source = self.reading.remove(&number);
        source.expect("the shard completes an extraction once")
    }

    /// Records the number of dead letters in the batch that a round is producing.
    pub fn start_producing(&mut self, source: &Source, count: u64) {
        self.backlog(source).producing = count;
    }

    /// Ends a round whose batch, which ends before `next`, has been acknowledged.
    pub fn on_produced(&mut self, source: Source, next: Offset) {
        self.produced += self.backlog(&source).producing;
        self.advance(source, next);
    }

    /// Ends a round whose offsets below `next` have their dead letters, or need none.
    pub fn advance(&mut self, source: Source, next: Offset) {
        self.rounds -= 1;
        self.end_requests(&source, |_, offsets| offsets.end <= next);
        let backlog = self.backlog(&source);
        (backlog.backoff_ms, backlog.failing_since) = (None, None);
        backlog.omits_timestamps = false;
        for unsent in &mut backlog.sorted {
            unsent.letter.offsets.start = unsent.letter.offsets.start.max(next);
        }
        if backlog.sorted.is_empty() && backlog.arrived.is_empty() {
            self.backlogs.remove(&source);
        } else {
            self.ready.push_back(source);
        }
    }

    /// Ends a round that has failed, and returns since when rounds have failed.
    pub fn back_off(&mut self, now: Time, source: Source) -> Time {
        self.rounds -= 1;
        let (first_ms, longest_ms) = limits::DEAD_LETTER_BACKOFF_MS;
        let backlog = self.backlog(&source);
        let backoff_ms = backlog
            .backoff_ms
            .map_or(first_ms, |it| longest_ms.min(2 * it));
        backlog.backoff_ms = Some(backoff_ms);
        let since = *backlog.failing_since.get_or_insert(now);
        self.retries.set(source, Some(now.after_ms(backoff_ms)));
        since
    }

    /// The number of share partitions whose last round has failed.
    pub fn failing_count(&self) -> usize {
        let backlogs = self.backlogs.values();
        backlogs.filter(|it| it.failing_since.is_some()).count()
    }

    /// When the next round can start, or an end has to be reported.
    pub fn deadline(&self) -> Option<Time> {
        let can_start = !self.ready.is_empty() && self.rounds < limits::DEAD_LETTER_ROUNDS;
        match can_start || !self.ended.is_empty() {
            true => Some(Time::ZERO),
            false => self.retries.next(),
        }
    }

    fn backlog(&mut self, source: &Source) -> &mut Backlog {
        let backlog = self.backlogs.get_mut(source);
        backlog.expect("a backlog is removed only between its rounds")
    }
}
