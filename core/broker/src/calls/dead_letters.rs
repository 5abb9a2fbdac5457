//! The dead letters (KIP-1191) that this node's share partitions still have to produce.
//!
//! Each share partition has a backlog, which is worked off in rounds of one record batch:
//!
//! | stage | event | next |
//! |---|---|---|
//! | ready | few enough rounds are in progress | reading the source records, or producing |
//! | reading | the records | producing |
//! | producing | the leader's acknowledgement | ready, or (gone) if nothing is left |
//! | any | a retriable error | backing off |
//! | backing off | the backoff ends | ready |
//!
//! - Bounded memory: only a round in progress holds record data. A retry reads it again.
//! - One result: every request is reported once, after its last record is acknowledged or dropped.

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
    /// When it was submitted, or its backlog last made progress.
    since: Time,
}

#[derive(Clone, Debug, Default)]
struct Backlog {
    /// The requests of the current or the last round, and those behind them, ordered by offset.
    sorted: VecDeque<Unsent>,
    /// The requests that have arrived since that round started.
    arrived: Vec<Unsent>,
    /// The backoff after the last round, if that has failed.
    backoff_ms: Option<i64>,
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
    /// The requests that have ended, each as its share partition's number and its offsets.
    pub ended: VecDeque<(u64, Range<Offset>)>,
}

impl DeadLetterQueue {
    /// Registers a request of the share partition with this number.
    pub fn add(&mut self, now: Time, id: u64, source: Source, letter: DeadLetter) {
        let id = (id, letter.offsets.clone());
        if letter.offsets.is_empty() {
            return self.ended.push_back(id);
        }
        let backlog = self.backlogs.entry(source).or_insert_with_key(|source| {
            self.ready.push_back(source.clone());
            Backlog::default()
        });
        let since = now;
        backlog.arrived.push(Unsent { id, letter, since });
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

    /// When the round's oldest request started to wait.
    pub fn waiting_since(&self, source: &Source) -> Option<Time> {
        self.backlogs[source].sorted.iter().map(|it| it.since).min()
    }

    /// Makes the retries of a round omit their timestamps. Returns false if they already do.
    pub fn omit_timestamps(&mut self, source: &Source) -> bool {
        !std::mem::replace(&mut self.backlog(source).omits_timestamps, true)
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

    /// Ends a round whose offsets below `next` are produced or dropped.
    pub fn advance(&mut self, now: Time, source: Source, next: Offset) {
        let backlog = self.backlog(&source);
        backlog.backoff_ms = None;
        backlog.omits_timestamps = false;
        for unsent in &mut backlog.sorted {
            unsent.letter.offsets.start = unsent.letter.offsets.start.max(next);
            unsent.since = now;
        }
        if self.end_round(&source, |it| it.letter.offsets.is_empty()) {
            self.ready.push_back(source);
        }
    }

    /// Ends a round that has failed, and drops the requests that have waited for too long. Returns
    /// whether there were any.
    pub fn back_off(&mut self, now: Time, source: Source) -> bool {
        let (first_ms, longest_ms) = limits::DEAD_LETTER_BACKOFF_MS;
        let backlog = self.backlog(&source);
        let backoff_ms = backlog
            .backoff_ms
            .map_or(first_ms, |it| longest_ms.min(2 * it));
        backlog.backoff_ms = Some(backoff_ms);
        let ended = self.ended.len();
        let is_overdue = |it: &Unsent| it.since.after_ms(limits::DEAD_LETTER_RETRY_MS) <= now;
        if self.end_round(&source, is_overdue) {
            self.retries.set(source, Some(now.after_ms(backoff_ms)));
        }
        ended < self.ended.len()
    }

    /// Reports and removes the requests that have ended. Returns whether others remain.
    fn end_round(&mut self, source: &Source, has_ended: impl Fn(&Unsent) -> bool) -> bool {
        self.rounds -= 1;
        let Some(backlog) = self.backlogs.get_mut(source) else {
            return false;
        };
        let ended = backlog.sorted.iter().filter(|it| has_ended(it));
        self.ended.extend(ended.map(|it| it.id.clone()));
        backlog.sorted.retain(|it| !has_ended(it));
        let remains = !backlog.sorted.is_empty() || !backlog.arrived.is_empty();
        if !remains {
            self.backlogs.remove(source);
        }
        remains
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
