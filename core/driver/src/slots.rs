//! A [`Slab`] with two ways to address a value: a dense index, which can serve as a descriptor
//! number, and a key that includes a generation, so that a stale key never matches a reused slot.

use slab::Slab;

#[derive(Clone, Debug)]
pub(crate) struct Slots<T> {
    slab: Slab<(u32, T)>,
    generation: u32,
}

impl<T> Default for Slots<T> {
    fn default() -> Slots<T> {
        Slots {
            slab: Slab::new(),
            generation: 0,
        }
    }
}

impl<T> Slots<T> {
    pub(crate) fn insert(&mut self, value: T) -> u32 {
        self.generation = self.generation.wrapping_add(1);
        let slot = self.slab.insert((self.generation, value));
        u32::try_from(slot).expect("fewer than 2^32 slots are in use")
    }

    /// The key of an occupied slot.
    pub(crate) fn key(&self, slot: u32) -> u64 {
        u64::from(self.slab[slot as usize].0) << 32 | u64::from(slot)
    }

    pub(crate) fn get_mut(&mut self, slot: u32) -> Option<&mut T> {
        self.slab.get_mut(slot as usize).map(|(_, value)| value)
    }

    pub(crate) fn remove(&mut self, slot: u32) -> Option<T> {
        self.slab.try_remove(slot as usize).map(|(_, value)| value)
    }

    /// Whether the value for `key` is still present.
    pub(crate) fn has(&self, key: u64) -> bool {
        let slot = key as u32;
        self.slab.contains(slot as usize) && self.key(slot) == key
    }

    /// Removes and returns the value for `key`, unless the key is stale.
    pub(crate) fn take(&mut self, key: u64) -> Option<T> {
        self.has(key)
            .then(|| self.slab.remove(key as u32 as usize).1)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &T> {
        self.slab.iter().map(|(_, (_, value))| value)
    }

    pub(crate) fn len(&self) -> usize {
        self.slab.len()
    }
}
