//! Finds the entries of a slab by a key and a range of time: sessions, and the rows of an interval
//! join.

use std::collections::VecDeque;
use std::ops::RangeInclusive;

use hashbrown::HashTable;

use super::index::{Key, spread};
use super::slab::{Slab, Slot};
use crate::codec::read_i64;
use crate::error::{Error, Result};

/// The entries of one key, in the order of their suffixes. It is never empty.
struct Line {
    hash: u32,
    entries: VecDeque<(i64, Slot)>,
}

/// An index over entries whose keys end in a suffix of `N` bytes, which starts with a time.
#[derive(Default)]
pub(crate) struct Timeline<const N: usize>(HashTable<Line>);

impl Line {
    fn has(&self, slab: &Slab, key: Key) -> bool {
        // Reading the entry is a cache miss.
        self.hash == key.hash && key.matches(self.hash, slab, self.entries[0].1)
    }

    fn search(&self, slab: &Slab, suffix: &[u8]) -> Result<usize, usize> {
        let time = read_i64(suffix, 0);
        let order = |it: &(i64, Slot)| {
            it.0.cmp(&time).then_with(|| {
                let key = slab.key(it.1);
                key[key.len() - suffix.len()..].cmp(suffix)
            })
        };
        // Most entries are added at the end, and removed at the start.
        if self.entries.back().is_some_and(|it| order(it).is_lt()) {
            return Err(self.entries.len());
        }
        if order(&self.entries[0]).is_eq() {
            return Ok(0);
        }
        self.entries.binary_search_by(order)
    }
}

impl<const N: usize> Timeline<N> {
    /// The times and slots of a key's entries within a range, in order.
    pub(crate) fn range<'a>(
        &'a self,
        slab: &Slab,
        key: Key,
        times: RangeInclusive<i64>,
    ) -> impl DoubleEndedIterator<Item = (i64, Slot)> + use<'a, N> {
        let line = self.0.find(spread(key.hash), |it| it.has(slab, key));
        let within = line.map(|Line { entries, .. }| {
            let start = entries.partition_point(|it| it.0 < *times.start());
            entries.range(start..entries.partition_point(|it| it.0 <= *times.end()))
        });
        within.unwrap_or_default().copied()
    }

    /// Adds an entry to the slab and the index, which must not have its key and suffix.
    pub(crate) fn insert(
        &mut self,
        slab: &mut Slab,
        key: Key,
        suffix: &[u8; N],
        value: &[u8],
    ) -> Slot {
        let slot = slab.insert(key.bytes, suffix, value);
        let entry = (read_i64(suffix, 0), slot);
        match self.0.find_mut(spread(key.hash), |it| it.has(slab, key)) {
            Some(line) => {
                let (Ok(index) | Err(index)) = line.search(slab, suffix);
                line.entries.insert(index, entry);
            }
            None => {
                let line = Line {
                    hash: key.hash,
                    entries: VecDeque::from([entry]),
                };
                self.0
                    .insert_unique(spread(key.hash), line, |it| spread(it.hash));
            }
        }
        slot
    }

    /// Removes an entry from the slab and the index.
    pub(crate) fn remove(&mut self, slab: &mut Slab, slot: Slot) {
        let (key, suffix) = slab.key(slot).split_at(slab.key(slot).len() - N);
        self.unlink(slab, Key::new(key), suffix);
        slab.remove(slot);
    }

    fn unlink(&mut self, slab: &Slab, key: Key, suffix: &[u8]) -> Option<Slot> {
        let mut line = self
            .0
            .find_entry(spread(key.hash), |it| it.has(slab, key))
            .ok()?;
        let index = line.get().search(slab, suffix).ok()?;
        let (_, slot) = line.get_mut().entries.remove(index)?;
        if line.get().entries.is_empty() {
            line.remove();
        }
        Some(slot)
    }

    pub(crate) fn restore(
        &mut self,
        slab: &mut Slab,
        key: &[u8],
        value: Option<&[u8]>,
    ) -> Result<()> {
        let (key, suffix) = key.split_last_chunk::<N>().ok_or_else(Error::corrupt)?;
        let key = Key::new(key);
        if let Some(slot) = self.unlink(slab, key, suffix) {
            slab.remove(slot);
        }
        if let Some(value) = value {
            self.insert(slab, key, suffix, value);
        }
        slab.mark_stored();
        Ok(())
    }
}
