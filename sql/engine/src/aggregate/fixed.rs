//! Tumbling and hopping windows. A window closes when the watermark reaches its end plus the grace
//! period. As in Kafka Streams, no window starts before 1970.

use std::cmp::Ordering;
use std::collections::VecDeque;

use super::groups::{Groups, Rejection, Row, late};
use crate::budget::Budget;
use crate::codec::read_i64;
use crate::error::{Error, Result};
use crate::store::{Cursor, Index, Key, Slab, Slot};

pub(super) struct FixedWindows {
    size_ms: i64,
    advance_ms: i64,
    grace_ms: i64,
    /// The groups in memory of each open window, ordered by its start.
    open: VecDeque<(i64, Index)>,
    /// Those that are left of the window that is closing, in the order of their keys.
    closing: VecDeque<Slot>,
    /// The groups in the store.
    spilled: Cursor,
}

impl FixedWindows {
    pub(super) fn new(size_ms: i64, advance_ms: i64, grace_ms: i64) -> FixedWindows {
        FixedWindows {
            size_ms,
            advance_ms,
            grace_ms,
            open: VecDeque::new(),
            closing: VecDeque::new(),
            spilled: Cursor::default(),
        }
    }

    fn is_closed(&self, start: i64, watermark: i64) -> bool {
        start
            .saturating_add(self.size_ms)
            .saturating_add(self.grace_ms)
            <= watermark
    }

    /// The index of a window in `open`. It adds the window if that is missing.
    fn window(&mut self, start: i64, guess: usize) -> usize {
        if self.open.get(guess).is_some_and(|it| it.0 == start) {
            return guess;
        }
        self.open
            .binary_search_by_key(&start, |it| it.0)
            .unwrap_or_else(|index| {
                self.open.insert(index, (start, Index::default()));
                index
            })
    }

    /// Adds a row to its open windows. If a sum would overflow in one, it changes none.
    pub(super) fn add(&mut self, groups: &mut Groups, row: &Row) -> Result<Rejection> {
        let advance = self.advance_ms;
        let last = row.time - row.time % advance;
        let count = 1 + (self.size_ms - 1 - (row.time - last)).min(last) / advance;
        let start = |window: i64| last - (count - 1 - window) * advance;
        let closed = (0..count).take_while(|it| self.is_closed(start(*it), row.watermark));
        let closed = closed.count() as i64;
        // Most rows belong to the newest windows.
        let first = self.open.len().saturating_sub(count as usize);
        if groups.functions.can_overflow {
            let mut guess = first;
            for window in closed..count {
                let index = self.window(start(window), guess);
                let suffix = start(window).to_be_bytes();
                let slot = self.open[index]
                    .1
                    .find(&mut groups.slab, row.key, &suffix)?;
                if let Some(rejection) = groups.check(slot.as_slice(), row) {
                    return Ok(Some(rejection));
                }
                guess = index + 1;
            }
        }
        let mut guess = first;
        for start in (closed..count).map(start) {
            let index = self.window(start, guess);
            groups.add(&mut self.open[index].1, &start.to_be_bytes(), row)?;
            guess = index + 1;
        }
        Ok(match (closed, count) {
            (0, _) => None,
            (_, 1) => late("the window", row),
            _ => late(&format!("{closed} of the {count} windows"), row),
        })
    }

    /// Closes a slice of groups, in the order of their windows and keys.
    pub(super) fn close(
        &mut self,
        groups: &mut Groups,
        watermark: i64,
        budget: &mut Budget,
    ) -> Result<()> {
        loop {
            let slab = &mut groups.slab;
            while self.closing.is_empty()
                && self
                    .open
                    .front()
                    .is_some_and(|it| self.is_closed(it.0, watermark))
            {
                let keys = self.open.pop_front().unwrap_or_default().1;
                self.closing = keys.into_sorted(slab).into();
            }
            let resident = self.closing.front().map(|it| {
                let (key, start) = slab.key(*it).split_at(slab.key(*it).len() - 8);
                (read_i64(start, 0), key)
            });
            let spilled = self.spilled.peek(slab)?;
            let spilled = spilled.map(|(key, _)| (read_i64(key, 0), &key[8..]));
            let (start, order) = match (resident, spilled) {
                (None, None) => return Ok(()),
                (Some(resident), None) => (resident.0, Ordering::Less),
                (None, Some(spilled)) => (spilled.0, Ordering::Greater),
                (Some(one), Some(other)) => (one.0.min(other.0), one.cmp(&other)),
            };
            if !self.is_closed(start, watermark) || !budget.has_room() {
                return Ok(());
            }
            let spilled = order.is_ge().then(|| self.spilled.pop());
            let slot = match spilled {
                Some((key, value)) if order.is_gt() => {
                    slab.adopt_if_live(&key[8..], &key[..8], &value)
                }
                _ => self.closing.pop_front(),
            };
            if let Some(slot) = slot {
                groups.close(slot, budget);
                groups.slab.remove(slot);
            }
        }
    }

    pub(super) fn evict(&mut self) {
        self.open = VecDeque::new();
        self.closing = VecDeque::new();
    }

    pub(super) fn restore(
        &mut self,
        slab: &mut Slab,
        key: &[u8],
        value: Option<&[u8]>,
    ) -> Result<()> {
        let (key, start) = key.split_last_chunk().ok_or_else(Error::corrupt)?;
        let index = self.window(
            i64::from_be_bytes(*start),
            self.open.len().saturating_sub(1),
        );
        self.open[index].1.set(slab, Key::new(key), start, value)?;
        if self.open[index].1.is_empty() {
            self.open.remove(index);
        }
        Ok(())
    }
}
