//! The offset map of a compaction: the latest offset of each key in a range of the log. It stores
//! complete keys rather than hashes, so two keys are never confused.
//!
//! The memory charged for the map is at least its real size. Only the first key may exceed the
//! limit.

use std::hash::{DefaultHasher, Hasher};

use hashbrown::HashTable;
use hashbrown::hash_table::Entry;

/// The memory charged per entry in addition to its key: the entry and the table's spare capacity.
pub(crate) const ENTRY_BYTES: usize = 64;

#[derive(Clone, Copy, Debug)]
struct Slot {
    at: usize,
    len: u32,
    offset: i64,
}

/// A map from record keys to their latest offsets, with a memory limit.
#[derive(Clone, Debug)]
pub struct OffsetMap {
    slots: HashTable<Slot>,
    keys: Vec<u8>,
    limit: usize,
}

impl OffsetMap {
    /// Creates an empty map that holds about `limit` bytes.
    pub fn new(limit: usize) -> OffsetMap {
        OffsetMap {
            slots: HashTable::new(),
            keys: Vec::new(),
            limit,
        }
    }

    /// Records that `key` is at `offset`, which must exceed all earlier offsets. Returns `false` if
    /// the key is new and the map is full.
    pub fn put(&mut self, key: &[u8], offset: i64) -> bool {
        let full = self.bytes() + key.len() + ENTRY_BYTES > self.limit && !self.slots.is_empty();
        let keys = &self.keys;
        let same = |slot: &Slot| of(keys, slot) == key;
        let again = |slot: &Slot| hash(of(keys, slot));
        match self.slots.entry(hash(key), same, again) {
            Entry::Occupied(mut known) => known.get_mut().offset = offset,
            Entry::Vacant(_) if full => return false,
            Entry::Vacant(vacant) => {
                vacant.insert(Slot {
                    at: keys.len(),
                    len: key.len() as u32,
                    offset,
                });
                self.keys.extend_from_slice(key);
            }
        }
        true
    }

    /// The newest offset of a key.
    pub fn get(&self, key: &[u8]) -> Option<i64> {
        let same = |slot: &Slot| of(&self.keys, slot) == key;
        self.slots.find(hash(key), same).map(|slot| slot.offset)
    }

    /// The memory charged for the map, in bytes.
    pub fn bytes(&self) -> usize {
        self.keys.len() + self.slots.len() * ENTRY_BYTES
    }
}

fn of<'a>(keys: &'a [u8], slot: &Slot) -> &'a [u8] {
    &keys[slot.at..slot.at + slot.len as usize]
}

fn hash(key: &[u8]) -> u64 {
    let mut hasher = DefaultHasher::new();
    hasher.write(key);
    hasher.finish()
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::collections::BTreeMap;

    #[test]
    fn full_map_rejects_new_keys_and_updates_known_ones() {
        let mut map = OffsetMap::new(2 * (ENTRY_BYTES + 1));
        assert!(map.put(b"a", 1) && map.put(b"b", 2));
        assert!(!map.put(b"c", 3));
        assert!(map.put(b"a", 4));
        assert_eq!(
            (map.get(b"a"), map.get(b"b"), map.get(b"c")),
            (Some(4), Some(2), None)
        );
        // The first key always fits, so that a compaction makes progress.
        assert!(OffsetMap::new(0).put(&[7; 100], 0));
    }

    proptest! {
        #[test]
        fn behaves_like_a_btree_map(keys in proptest::collection::vec(proptest::collection::vec(0..3u8, 0..4), 0..200)) {
            let mut map = OffsetMap::new(1 << 20);
            let mut model = BTreeMap::new();
            for (offset, key) in keys.iter().enumerate() {
                prop_assert!(map.put(key, offset as i64));
                model.insert(key.clone(), offset as i64);
            }
            for key in &keys {
                prop_assert_eq!(map.get(key), model.get(key).copied());
            }
            let bytes: usize = model.keys().map(|key| key.len() + ENTRY_BYTES).sum();
            prop_assert_eq!(map.bytes(), bytes);
        }
    }
}
