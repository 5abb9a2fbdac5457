//! Hash tables for the lookups of every batch, which take a tenth of a B-tree's instructions.
//!
//! The hash function is fixed and weak, so a client must not be able to choose the keys. A table's
//! order differs between platforms and is never exposed.
#![allow(clippy::disallowed_types, reason = "no method exposes the order")]

use std::collections::HashMap;
use std::fmt;
use std::hash::Hash;

use rustc_hash::FxBuildHasher;

use crate::is_sparse;

/// The capacity that a table keeps, because a busy broker fills and drains it with every sync.
const KEPT_ENTRIES: usize = 4096;

/// A map whose keys are handles, sequence numbers or other ids that the cluster assigns.
#[derive(Clone)]
pub struct IdMap<K, V>(HashMap<K, V, FxBuildHasher>);

/// A set of such ids.
pub type IdSet<K> = IdMap<K, ()>;

impl<K, V> Default for IdMap<K, V> {
    fn default() -> IdMap<K, V> {
        IdMap(HashMap::default())
    }
}

impl<K: Copy + Hash + Ord, V> IdMap<K, V> {
    /// The value of `key`.
    pub fn get(&self, key: &K) -> Option<&V> {
        self.0.get(key)
    }

    /// The value of `key`.
    pub fn get_mut(&mut self, key: &K) -> Option<&mut V> {
        self.0.get_mut(key)
    }

    /// Whether `key` has a value.
    pub fn contains_key(&self, key: &K) -> bool {
        self.0.contains_key(key)
    }

    /// Sets the value of `key`, and returns the previous one.
    pub fn insert(&mut self, key: K, value: V) -> Option<V> {
        self.0.insert(key, value)
    }

    /// Removes `key`, and returns its value.
    pub fn remove(&mut self, key: &K) -> Option<V> {
        let removed = self.0.remove(key);
        self.shrink();
        removed
    }

    /// Removes the entries that `keep` rejects.
    pub fn retain(&mut self, keep: impl Fn(&V) -> bool) {
        self.0.retain(|_, value| keep(value));
        self.shrink();
    }

    fn shrink(&mut self) {
        if KEPT_ENTRIES < self.0.capacity() && is_sparse(self.0.len(), self.0.capacity()) {
            self.0.shrink_to_fit();
        }
    }

    /// The number of entries.
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Whether there are no entries.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The keys of the values that `selects` accepts, in ascending order.
    pub fn keys_where(&self, selects: impl Fn(&V) -> bool) -> Vec<K> {
        let selected = self.0.iter().filter(|(_, value)| selects(value));
        let mut keys: Vec<K> = selected.map(|(key, _)| *key).collect();
        keys.sort_unstable();
        keys
    }

    /// Removes all entries, and returns their keys in ascending order.
    pub fn take_keys(&mut self) -> Vec<K> {
        let keys = self.keys_where(|_| true);
        self.0.clear();
        self.shrink();
        keys
    }

    /// All entries, in ascending order of their keys.
    pub fn sorted(&self) -> impl Iterator<Item = (K, &V)> {
        let keys = self.keys_where(|_| true).into_iter();
        keys.map(|key| (key, &self.0[&key]))
    }
}

impl<K: Copy + Hash + Ord + fmt::Debug, V: fmt::Debug> fmt::Debug for IdMap<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.sorted()).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::{IdMap, KEPT_ENTRIES};

    #[test]
    fn drained_table_shrinks_and_lists_the_rest_in_order() {
        let mut map = IdMap::default();
        for key in (0..100_000_u64).rev() {
            map.insert(key, key % 2);
        }
        for key in 5..100_000 {
            assert_eq!(map.remove(&key), Some(key % 2));
        }
        assert!(map.0.capacity() <= KEPT_ENTRIES);
        assert_eq!(map.keys_where(|value| *value == 0), [0, 2, 4]);
        assert_eq!(map.take_keys(), [0, 1, 2, 3, 4]);
        assert!(map.is_empty());
    }
}
