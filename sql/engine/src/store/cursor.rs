//! Reads the timers or the windows that are in the store, in order and a few at a time.
//!
//! The caller merges them with those in memory, and takes only the least one, when it is due. All
//! that are left, and all later ones, are therefore at or after the cursor.

use std::collections::VecDeque;

use super::slab::Slab;
use super::spill::{ENTRIES, TIMERS};
use crate::error::Result;

const READ_ENTRIES: usize = 2048;
const READ_BYTES: usize = 256 << 10;

/// A key in the form that the store has, and its value.
pub(crate) type Item = (Vec<u8>, Vec<u8>);

#[derive(Default)]
pub(crate) struct Cursor {
    ahead: VecDeque<Item>,
    is_at_end: bool,
    /// The last key that was taken.
    position: Vec<u8>,
    /// `Spill::saves` at the last read.
    saves: Option<u64>,
}

impl Cursor {
    /// The next item. Its entry may be in memory too, or deleted.
    pub(crate) fn peek(&mut self, slab: &Slab) -> Result<Option<&Item>> {
        if !slab.has_spilled() {
            return Ok(None);
        }
        if self.saves != Some(slab.spill.saves) {
            self.saves = Some(slab.spill.saves);
            self.read(slab, &self.position.clone())?;
        } else if self.ahead.is_empty() && !self.is_at_end {
            self.read(slab, &[&self.position[..], &[0]].concat())?;
        }
        Ok(self.ahead.front())
    }

    /// An item with at most `count` before it, or `None` if no more than `count` are left.
    pub(crate) fn nth(&mut self, slab: &Slab, count: usize) -> Result<Option<&Item>> {
        if self.peek(slab)?.is_none() || (self.is_at_end && self.ahead.len() <= count) {
            return Ok(None);
        }
        Ok(self.ahead.get(count).or(self.ahead.back()))
    }

    /// Takes the item that `peek` has returned.
    pub(crate) fn pop(&mut self) -> Item {
        let item = self.ahead.pop_front().expect("the caller has seen an item");
        self.position.clone_from(&item.0);
        item
    }

    fn read(&mut self, slab: &Slab, start: &[u8]) -> Result<()> {
        let part = match slab.spill.layout.has_timers() {
            true => TIMERS,
            false => ENTRIES,
        };
        let mut bytes = 0;
        self.ahead.clear();
        self.is_at_end = true;
        slab.spill.scan(part, &[], start, &mut |key, value| {
            self.ahead.push_back((key.to_vec(), value.to_vec()));
            bytes += key.len() + value.len();
            self.is_at_end = self.ahead.len() < READ_ENTRIES && bytes < READ_BYTES;
            Ok(self.is_at_end)
        })
    }
}
