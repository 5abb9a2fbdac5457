//! The stored rows of one input of an interval join, with their timers.

use std::ops::RangeInclusive;

use crate::budget::Budget;
use crate::codec::read_i64;
use crate::error::Result;
use crate::store::{Cursor, Key, Layout, Slab, Slot, Timeline, Timers};

/// A key ends in the row's time and a sequence number.
const SUFFIX: usize = 16;
/// The first byte of a value.
pub(super) const SETTLED: u8 = 0;
pub(super) const UNMATCHED: u8 = 1;

/// The time and the sequence number of a row.
pub(super) type Order = (i64, i64);

/// The timers of rows in memory, and those in the store.
#[derive(Default)]
struct Queue {
    timers: Timers<(Order, Slot)>,
    spilled: Cursor,
}

impl Queue {
    fn first(&mut self, slab: &Slab) -> Result<Option<Order>> {
        let resident = self.timers.first().map(|it| it.0);
        let spilled = self.spilled.peek(slab)?.map(|it| order(&it.0));
        Ok(resident.into_iter().chain(spilled).min())
    }

    /// Takes the first timer if it is in memory.
    fn pop_resident(&mut self, first: Order) -> Option<Slot> {
        self.timers.pop_if(|it| it.0 == first).map(|it| it.1)
    }
}

pub(super) struct Buffer {
    pub(super) slab: Slab,
    pub(super) index: Timeline<SUFFIX>,
    /// The time by which a matching row may follow a row of this input.
    pub(super) reach_ms: i64,
    pub(super) is_outer: bool,
    /// The unmatched outer rows.
    closing: Queue,
    /// All rows.
    expiring: Queue,
}

fn order(suffix: &[u8]) -> Order {
    (read_i64(suffix, 0), read_i64(suffix, 8))
}

impl Buffer {
    pub(super) fn new(prefix: u8, reach_ms: i64, is_outer: bool) -> Buffer {
        Buffer {
            slab: Slab::new(prefix, Layout::Rows),
            index: Timeline::default(),
            reach_ms,
            is_outer,
            closing: Queue::default(),
            expiring: Queue::default(),
        }
    }

    fn order_of(&self, slot: Slot) -> Order {
        let key = self.slab.key(slot);
        order(&key[key.len() - SUFFIX..])
    }

    pub(super) fn insert(&mut self, key: Key, (time, sequence): Order, value: &[u8]) {
        let suffix = (i128::from(time) << 64 | i128::from(sequence)).to_be_bytes();
        let slot = self.index.insert(&mut self.slab, key, &suffix, value);
        self.schedule((time, sequence), slot);
    }

    fn schedule(&mut self, order: Order, slot: Slot) {
        self.expiring.timers.push((order, slot));
        if self.slab.value(slot)[0] == UNMATCHED {
            self.closing.timers.push((order, slot));
        }
    }

    /// Brings a key's rows within a range into memory.
    pub(super) fn load(
        &mut self,
        key: Key,
        times: RangeInclusive<i64>,
        budget: &mut Budget,
    ) -> Result<()> {
        if self.slab.has_spilled_since(*times.start()) {
            for slot in self.index.load(&mut self.slab, key, times, false, budget)? {
                self.schedule(self.order_of(slot), slot);
            }
        }
        Ok(())
    }

    /// Loads the row of a timer of the store, unless it is in memory or deleted.
    fn fetch(&mut self, timer: &[u8]) -> Result<Option<Slot>> {
        let (suffix, key) = timer.split_at(SUFFIX);
        self.index.fetch(&mut self.slab, Key::new(key), suffix)
    }

    /// The first row that may await its unmatched output.
    pub(super) fn first_closing(&mut self) -> Result<Option<Order>> {
        match self.is_outer {
            true => self.closing.first(&self.slab),
            false => Ok(None),
        }
    }

    /// Takes that row, and returns it if it is still unmatched.
    pub(super) fn pop_closing(&mut self, first: Order) -> Result<Option<Slot>> {
        if let Some(slot) = self.closing.pop_resident(first) {
            return Ok((self.slab.value(slot)[0] == UNMATCHED).then_some(slot));
        }
        let (timer, flag) = self.closing.spilled.pop();
        if flag != [UNMATCHED] {
            return Ok(None);
        }
        let slot = self.fetch(&timer)?;
        Ok(slot.inspect(|it| self.expiring.timers.push((first, *it))))
    }

    /// The time of a closing row with about a slice before it, if there are as many.
    pub(super) fn end_of_slice(&mut self, budget: &Budget) -> Result<Option<i64>> {
        if !self.is_outer {
            return Ok(None);
        }
        let count = self.slab.entries_in(budget);
        let resident = self.closing.timers.nth(count).map(|it| it.0);
        let spilled = self.closing.spilled.nth(&self.slab, count)?;
        let both = resident.into_iter().chain(spilled.map(|it| order(&it.0)));
        Ok(both.min().map(|it| it.0))
    }

    /// Removes a slice of the rows whose times are due.
    pub(super) fn expire(
        &mut self,
        is_due: impl Fn(i64) -> bool,
        budget: &mut Budget,
    ) -> Result<()> {
        while let Some(first) = self.expiring.first(&self.slab)?
            && is_due(first.0)
            && budget.has_room()
        {
            let mut slot = self.expiring.pop_resident(first);
            if slot.is_none() {
                let (timer, _) = self.expiring.spilled.pop();
                slot = self.fetch(&timer)?;
            }
            budget.work(slot.map_or(0, |it| self.slab.value(it).len()));
            if let Some(slot) = slot {
                self.index.remove(&mut self.slab, slot);
            }
        }
        Ok(())
    }

    /// Sets the timers of the restored rows, and returns the greatest sequence number.
    pub(super) fn start(&mut self) -> i64 {
        let timers = self.slab.slots().map(|it| (self.order_of(it), it));
        let mut timers: Vec<(Order, Slot)> = timers.collect();
        timers.sort_unstable();
        let mut greatest = self.slab.greatest_saved_sequence();
        for (order, slot) in timers {
            self.schedule(order, slot);
            greatest = greatest.max(order.1);
        }
        greatest
    }

    pub(super) fn evict(&mut self) {
        self.index = Timeline::default();
        self.closing.timers = Timers::default();
        self.expiring.timers = Timers::default();
    }
}
