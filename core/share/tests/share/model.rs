//! Runs seeded operations against a share partition and a model with one entry per record. A fake
//! coordinator stores the writes, and leader changes reload from it.

use std::collections::BTreeSet;
use std::ops::Range;

use ottla_machine::{Offset, Rng, Switch, Time};
use ottla_share::AcknowledgeType::{Accept, Gap, Reject, Release, Renew};
use ottla_share::RecordState::{Acknowledged, Archived, Archiving, Available};
use ottla_share::{
    Acknowledgement, AcquireMode, Demand, RecordState, Settings, SharePartition, StateRange,
    StateWrite,
};

use crate::{SETTINGS, offsets};

const END: i64 = 200;
const BATCH: i64 = 4;
const MEMBERS: [&str; 3] = ["a", "b", "c"];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Record {
    state: RecordState,
    count: i16,
    lock: Option<(&'static str, Time)>,
    /// The write that carries its last transition.
    write: u64,
}

const NEW: Record = Record {
    state: Available,
    count: 0,
    lock: None,
    write: 0,
};

impl Record {
    fn is_complete(&self) -> bool {
        matches!(self.state, Acknowledged | Archived)
    }
}

struct World {
    rng: Rng,
    now: Time,
    settings: Settings,
    partition: SharePartition,
    records: Vec<Record>,
    /// The coordinator's state.
    stored: Vec<Record>,
    /// The write in flight, with the model's records at the time.
    in_flight: Option<(StateWrite, Vec<Record>)>,
    committed: u64,
    letters: Vec<Range<Offset>>,
    /// The records that were given up, and those whose dead letters were produced.
    failed: BTreeSet<i64>,
    dead_lettered: BTreeSet<i64>,
}

fn start(records: &[Record]) -> i64 {
    records.iter().take_while(|it| it.is_complete()).count() as i64
}

impl World {
    fn new(seed: u8) -> World {
        let settings = Settings {
            delivery_limit: 2 + i16::from(seed % 5),
            max_in_flight: 20 + u32::from(seed % 3) * 30,
            has_dead_letters: seed.is_multiple_of(2),
            ..SETTINGS
        };
        World {
            rng: Rng::new([seed; 32]),
            now: Time::ZERO,
            settings,
            partition: SharePartition::starting_at(Offset(0), Switch::default()),
            records: vec![NEW; END as usize],
            stored: vec![NEW; END as usize],
            in_flight: None,
            committed: 0,
            letters: Vec::new(),
            failed: BTreeSet::new(),
            dead_lettered: BTreeSet::new(),
        }
    }

    fn below(&mut self, limit: i64) -> i64 {
        self.rng.below(limit as u64) as i64
    }

    fn next_write(&self) -> u64 {
        self.committed + 1 + u64::from(self.in_flight.is_some())
    }

    fn change(&mut self, offset: i64, state: RecordState) {
        let write = self.next_write();
        let record = &mut self.records[offset as usize];
        (record.state, record.lock, record.write) = (state, None, write);
    }

    fn give_up(&mut self, offset: i64) {
        self.change(
            offset,
            if self.settings.has_dead_letters {
                Archiving
            } else {
                Archived
            },
        );
    }

    fn release(&mut self, offset: i64) {
        match self.records[offset as usize].count < self.settings.delivery_limit {
            true => self.change(offset, Available),
            false => self.give_up(offset),
        }
    }

    fn release_if(&mut self, ends: impl Fn(&str, Time) -> bool) {
        for offset in 0..END {
            if self.records[offset as usize]
                .lock
                .is_some_and(|(owner, until)| ends(owner, until))
            {
                self.release(offset);
            }
        }
    }

    fn is_acquirable(&self, offset: i64) -> bool {
        let record = self.records[offset as usize];
        record.state == Available && record.lock.is_none() && record.write <= self.committed
    }

    fn fetch(&mut self, member: &'static str) {
        let max_records = 1 + self.below(20);
        let mode = [AcquireMode::BatchOptimized, AcquireMode::RecordLimit][self.below(2) as usize];
        let in_flight = self.records.iter().skip_while(|it| it.is_complete());
        let archived = in_flight.filter(|it| it.state == Archived).count() as i64;
        let window_end = start(&self.records) + i64::from(self.settings.max_in_flight) + archived;
        let window_end = window_end.max(self.partition.end_offset().0);
        let first = (0..window_end).find(|it| END <= *it || self.is_acquirable(*it));
        let read = self.partition.next_read(max_records as u32, &self.settings);
        assert_eq!(read.as_ref().map(|it| it.start.0), first);
        let Some(read) = read.filter(|it| it.start.0 < END) else {
            return;
        };
        let end = ((read.end.0 + BATCH - 1) / BATCH * BATCH).min(END);
        let demand = Demand {
            member: member.into(),
            max_records: max_records as u32,
            mode,
        };
        let acquired =
            (self.partition).acquire(self.now, &demand, read.start..Offset(end), &self.settings);
        assert_eq!(acquired[0].offsets.start, read.start);
        let excess = if mode == AcquireMode::RecordLimit {
            0
        } else {
            BATCH - 1
        };
        let mut total = 0;
        for range in &acquired {
            for offset in range.offsets.start.0..range.offsets.end.0 {
                assert!(self.is_acquirable(offset) && offset < end.min(window_end + excess));
                let record = &mut self.records[offset as usize];
                record.count += 1;
                record.lock = Some((member, self.now.after_ms(1_000)));
                assert_eq!(range.delivery_count, record.count);
                assert!(record.count <= self.settings.delivery_limit);
                total += 1;
            }
        }
        assert!(total <= max_records + excess);
        let limit = self.settings.delivery_limit;
        let is_last = acquired.iter().any(|it| it.delivery_count == limit);
        assert!(!is_last || total == 1, "a last delivery has one record");
    }

    fn acknowledge(&mut self, member: &'static str) {
        let start = start(&self.records);
        let owns = |it: &Record| it.lock.is_some_and(|(owner, _)| owner == member);
        let mut acknowledgements = Vec::new();
        for offset in 0..END {
            let is_mistake = self.below(1_500) == 0;
            if is_mistake || (owns(&self.records[offset as usize]) && self.below(4) != 0) {
                let kind = [
                    Accept, Accept, Release, Release, Release, Reject, Gap, Renew,
                ][self.below(8) as usize];
                match acknowledgements.last_mut() {
                    Some(Acknowledgement { offsets, .. })
                        if offsets.end.0 == offset && self.below(3) != 0 =>
                    {
                        offsets.end.0 += 1
                    }
                    _ => acknowledgements.push(Acknowledgement {
                        offsets: offsets(offset..offset + 1),
                        kind,
                    }),
                }
            }
        }
        let each = acknowledgements.iter().flat_map(|it| {
            (it.offsets.start.0.max(start)..it.offsets.end.0).map(|offset| (offset, it.kind))
        });
        let is_valid = each
            .clone()
            .all(|(offset, _)| owns(&self.records[offset as usize]));
        let result =
            (self.partition).acknowledge(self.now, member, &acknowledgements, &self.settings);
        assert_eq!(result.is_ok(), is_valid, "{acknowledgements:?}");
        for (offset, kind) in each.filter(|_| is_valid) {
            match kind {
                Accept => self.change(offset, Acknowledged),
                Gap => self.change(offset, Archived),
                Release => self.release(offset),
                Reject => self.give_up(offset),
                Renew => {
                    self.records[offset as usize].lock = Some((member, self.now.after_ms(1_000)))
                }
            }
            assert!(kind == Renew || result.is_ok_and(|it| it.0 == self.next_write()));
        }
    }

    fn skip(&mut self) {
        let first = (start(&self.records) + self.below(30)).min(END);
        let skipped = first..(first + self.below(4)).min(END);
        self.partition.skip(offsets(skipped.clone()));
        for offset in skipped {
            let record = self.records[offset as usize];
            if record.state == Available && record.lock.is_none() {
                self.change(offset, Archived);
            }
        }
    }

    fn take_write(&mut self) {
        if let Some(write) = self.partition.take_write() {
            assert!(self.in_flight.is_none());
            assert_eq!(
                write.delivery_complete_count,
                self.partition.delivery_complete_count()
            );
            self.in_flight = Some((write, self.records.clone()));
        }
    }

    /// Applies the write in flight as the coordinator does, and returns whether there was one.
    fn store(&mut self) -> bool {
        let Some((write, records)) = self.in_flight.take() else {
            return false;
        };
        self.stored[..write.start_offset.0 as usize].fill(Record {
            state: Archived,
            ..NEW
        });
        for range in write.ranges {
            for stored in
                &mut self.stored[range.offsets.start.0 as usize..range.offsets.end.0 as usize]
            {
                let new = (range.delivery_count, range.state as i8);
                assert!(
                    (stored.count, stored.state as i8) <= new,
                    "the newer state wins"
                );
                (stored.count, stored.state) = (range.delivery_count, range.state);
            }
        }
        for (offset, (stored, record)) in (0..).zip(self.stored.iter().zip(records)) {
            assert_eq!(stored.is_complete(), record.is_complete(), "{offset}");
            if record.lock.is_none() && !record.is_complete() {
                assert_eq!((stored.state, stored.count), (record.state, record.count));
            }
            self.failed
                .extend((stored.state == Archiving).then_some(offset));
        }
        true
    }

    fn commit(&mut self) {
        if self.store() {
            self.committed += 1;
            self.partition.on_committed(self.now, &self.settings);
        }
    }

    fn load(&self) -> SharePartition {
        let start = start(&self.stored);
        let stored = (start..END).zip(&self.stored[start as usize..]);
        let ranges = stored
            .filter(|(_, it)| **it != NEW)
            .map(|(offset, it)| StateRange {
                offsets: offsets(offset..offset + 1),
                state: it.state,
                delivery_count: it.count,
            });
        let ranges: Vec<StateRange> = ranges.collect();
        SharePartition::load(
            self.now,
            Offset(start),
            &ranges,
            &self.settings,
            Switch::default(),
        )
        .expect("a valid state")
    }

    fn change_leader(&mut self) {
        if self.below(2) == 0 {
            self.store();
        }
        (self.in_flight, self.committed) = (None, 0);
        self.letters.clear();
        self.records = self.stored.clone();
        self.partition = self.load();
    }

    fn dead_letters(&mut self) {
        for letter in self.partition.take_dead_letters() {
            for offset in letter.offsets.start.0..letter.offsets.end.0 {
                let stored = self.stored[offset as usize];
                assert_eq!(
                    (stored.state, stored.count),
                    (Archiving, letter.delivery_count)
                );
            }
            self.letters.push(letter.offsets);
        }
        if let Some(letter) = self.letters.pop() {
            for offset in letter.start.0..letter.end.0 {
                assert_eq!(self.records[offset as usize].state, Archiving);
                self.change(offset, Archived);
                self.dead_lettered.insert(offset);
            }
            self.partition.on_dead_lettered(letter);
        }
    }

    fn step(&mut self) {
        let member = MEMBERS[self.below(3) as usize];
        match self.below(100) {
            0..25 => self.fetch(member),
            25..45 => self.acknowledge(member),
            45..60 => self.take_write(),
            60..75 => self.commit(),
            75..87 => self.dead_letters(),
            87..93 => {
                let elapsed_ms = self.below(900);
                let now = self.now.after_ms(elapsed_ms);
                self.now = now;
                self.partition.on_time(now, &self.settings);
                self.release_if(|_, until| until <= now);
            }
            93..96 => self.skip(),
            96..99 => {
                self.partition.release_member(member, &self.settings);
                self.release_if(|owner, _| owner == member);
            }
            _ => self.change_leader(),
        }
        self.partition.check();
        let start = start(&self.records);
        let in_flight = self.records[start as usize..].iter();
        let complete = in_flight.clone().filter(|it| it.is_complete()).count();
        let locked = in_flight.filter(|it| it.lock.is_some()).count();
        assert_eq!(self.partition.start_offset().0, start);
        assert_eq!(self.partition.delivery_complete_count(), complete as i32);
        assert_eq!(self.partition.acquired_count(), locked as i64);
    }
}

#[test]
fn random_operations_match_the_model_and_finish_every_record() {
    for seed in 0..30 {
        let mut world = World::new(seed);
        let is_done = (0..20_000).any(|_| {
            world.step();
            start(&world.stored) == END && world.partition.is_idle()
        });
        assert!(is_done, "seed {seed} is stuck: {:?}", world.partition);
        assert_eq!(world.failed, world.dead_lettered, "seed {seed}");
        assert_eq!(world.failed.is_empty(), !world.settings.has_dead_letters);
    }
}
