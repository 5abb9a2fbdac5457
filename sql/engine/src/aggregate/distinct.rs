//! The large sets of `COUNT_DISTINCT`, which have one entry for each value. A group refers to its
//! set by an id, because the key of a session changes. A small set stays in its group's entry.

use crate::budget::Budget;
use crate::codec::{SET_BYTES, SET_MARKER, read_i64};
use crate::error::{Error, Result};
use crate::store::{DISTINCT, SortedMap};

/// The first byte of a key. The next id is stored while any set exists.
const NEXT_ID: u8 = 0;
/// An id follows: that set's values await their removal.
const DISCARDED: u8 = 1;
/// An id and a value follow.
const VALUE: u8 = 2;
/// The entries that one scan reads.
const SCAN_ENTRIES: usize = 512;

#[derive(Clone, Copy)]
pub(super) struct Set {
    id: i64,
    pub(super) count: i64,
}

impl Set {
    /// Reads the state at the start of `bytes` and moves past it, if it is a set.
    pub(super) fn read(bytes: &mut &[u8]) -> Result<Option<Set>> {
        if bytes.first() != Some(&SET_MARKER) {
            return Ok(None);
        }
        let state = bytes.split_off(..=SET_BYTES).ok_or_else(Error::corrupt)?;
        Ok(Some(Set {
            id: read_i64(state, 1),
            count: read_i64(state, 9),
        }))
    }

    pub(super) fn write(self, out: &mut Vec<u8>) {
        out.push(SET_MARKER);
        out.extend_from_slice(&self.id.to_be_bytes());
        out.extend_from_slice(&self.count.to_be_bytes());
    }

    fn key(self, kind: u8, value: &[u8]) -> Vec<u8> {
        [&[kind][..], &self.id.to_be_bytes(), value].concat()
    }
}

pub(super) struct Sets {
    pub(super) values: SortedMap,
    may_have_discarded: bool,
    /// The last value that the sweep has removed, if its set has more. A scan from the set's start
    /// would pass all removed values again.
    swept: Option<Vec<u8>>,
}

impl Default for Sets {
    fn default() -> Sets {
        Sets {
            values: SortedMap::new(DISTINCT),
            may_have_discarded: true,
            swept: None,
        }
    }
}

impl Sets {
    pub(super) fn is_empty(&self) -> bool {
        self.values.slab.size().entries == 0
    }

    pub(super) fn create(&mut self) -> Result<Set> {
        let id = match self.values.get(&[NEXT_ID])? {
            None => 0,
            Some(id) => i64::from_be_bytes(id.try_into().map_err(|_| Error::corrupt())?),
        };
        let next = id.checked_add(1).ok_or_else(Error::corrupt)?;
        self.values.set(&[NEXT_ID], Some(&next.to_be_bytes()))?;
        Ok(Set { id, count: 0 })
    }

    pub(super) fn insert(&mut self, set: &mut Set, value: &[u8]) -> Result<()> {
        let key = set.key(VALUE, value);
        if self.values.get(&key)?.is_none() {
            self.values.set(&key, Some(&[1]))?;
            set.count = set.count.saturating_add(1);
        }
        Ok(())
    }

    /// Adds the smaller set to the larger one, which it returns.
    pub(super) fn unite(&mut self, one: Set, other: Set) -> Result<Set> {
        let (mut large, small) = match one.count < other.count {
            true => (other, one),
            false => (one, other),
        };
        let prefix = small.key(VALUE, &[]);
        let mut after = None;
        loop {
            let mut found = self.values.scan(&prefix, after.as_deref(), SCAN_ENTRIES)?;
            for (key, _) in &found {
                self.insert(&mut large, &key[prefix.len()..])?;
            }
            after = found.pop().map(|it| it.0);
            if after.is_none() {
                return self.discard(small).map(|()| large);
            }
        }
    }

    pub(super) fn discard(&mut self, set: Set) -> Result<()> {
        self.may_have_discarded = true;
        self.values.set(&set.key(DISCARDED, &[]), Some(&[1]))
    }

    /// Removes a slice of the values of discarded sets.
    pub(super) fn sweep(&mut self, budget: &mut Budget) -> Result<()> {
        while self.may_have_discarded {
            let discarded = self.values.scan(&[DISCARDED], None, SCAN_ENTRIES)?;
            for (key, _) in &discarded {
                if !self.sweep_set(&[&[VALUE], &key[1..]].concat(), budget)? {
                    return Ok(());
                }
                self.values.set(key, None)?;
            }
            self.may_have_discarded = discarded.len() == SCAN_ENTRIES;
            if self.values.slab.size().entries == 1 {
                self.values.set(&[NEXT_ID], None)?;
            }
        }
        Ok(())
    }

    /// Returns whether the set is empty.
    fn sweep_set(&mut self, prefix: &[u8], budget: &mut Budget) -> Result<bool> {
        self.swept.take_if(|it| !it.starts_with(prefix));
        loop {
            let found = self
                .values
                .scan(prefix, self.swept.as_deref(), SCAN_ENTRIES)?;
            let is_last = found.len() < SCAN_ENTRIES;
            for (key, _) in found {
                if !budget.has_room() {
                    return Ok(false);
                }
                budget.work(key.len());
                self.values.set(&key, None)?;
                self.swept = Some(key);
            }
            if is_last {
                self.swept = None;
                return Ok(true);
            }
        }
    }
}
