//! A slab whose entries can be read in the order of their keys.

use std::collections::BTreeMap;
use std::ops::Bound;

use super::layout::Layout;
use super::slab::{Slab, Slot};
use crate::error::Result;

pub(crate) struct SortedMap {
    pub(crate) slab: Slab,
    index: BTreeMap<Box<[u8]>, Slot>,
}

impl SortedMap {
    pub(crate) fn new(prefix: u8) -> SortedMap {
        SortedMap {
            slab: Slab::new(prefix, Layout::Sorted),
            index: BTreeMap::new(),
        }
    }

    fn load(&mut self, key: &[u8]) -> Result<Option<Slot>> {
        if let Some(slot) = self.index.get(key) {
            return Ok(Some(*slot));
        }
        let slot = self.slab.fetch(key, &[])?;
        self.index.extend(slot.map(|it| (key.into(), it)));
        Ok(slot)
    }

    pub(crate) fn get(&mut self, key: &[u8]) -> Result<Option<&[u8]>> {
        Ok(self.load(key)?.map(|it| self.slab.value(it)))
    }

    /// Sets or removes the value of a key.
    pub(crate) fn set(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<()> {
        match (self.load(key)?, value) {
            (Some(slot), Some(value)) => self.slab.replace(slot, 0, value),
            (Some(slot), None) => {
                self.index.remove(key);
                self.slab.remove(slot);
            }
            (None, Some(value)) => {
                let slot = self.slab.insert(key, &[], value);
                self.index.insert(key.into(), slot);
            }
            (None, None) => {}
        }
        Ok(())
    }

    /// The first `limit` entries whose keys have a prefix and are greater than `after`.
    pub(crate) fn scan(
        &self,
        prefix: &[u8],
        after: Option<&[u8]>,
        limit: usize,
    ) -> Result<Vec<(Vec<u8>, Vec<u8>)>> {
        let start = match after {
            Some(key) if key.starts_with(prefix) => [key, &[0]].concat(),
            Some(key) if prefix < key => return Ok(Vec::new()),
            _ => prefix.to_vec(),
        };
        let range = (Bound::Included(&start[..]), Bound::Unbounded);
        let resident = self.index.range::<[u8], _>(range);
        let resident = resident.take_while(|it| it.0.starts_with(prefix));
        let copies = resident.map(|(key, slot)| (key.to_vec(), self.slab.value(*slot).to_vec()));
        let mut found: Vec<_> = copies.take(limit).collect();
        if self.slab.has_spilled() {
            let mut visited = 0;
            let spill = &self.slab.spill;
            spill.scan_entries(prefix, &start, &mut |key, value| {
                if !self.index.contains_key(key) {
                    found.push((key.to_vec(), value.to_vec()));
                }
                visited += 1;
                Ok(visited < limit)
            })?;
            found.sort();
            found.truncate(limit);
        }
        Ok(found)
    }

    pub(crate) fn restore(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<()> {
        self.set(key, value)?;
        self.slab.mark_stored();
        Ok(())
    }

    /// Forgets the slots, after the slab's entries have left memory.
    pub(crate) fn evict(&mut self) {
        self.index.clear();
    }
}
