//! Hash tables for the lookups of every batch, which take a tenth of a B-tree's instructions.
//!
//! The hash function is fixed and weak, so a client must not be able to choose the keys. A table's
//! order differs between platforms and is never exposed.

use std::fmt;
use std::hash::{BuildHasher, Hash};

use hashbrown::HashTable;
use rustc_hash::FxBuildHasher;

use crate::is_sparse;

/// The capacity that a table keeps, because a busy broker fills and drains it with every sync.
const KEPT_ENTRIES: usize = 4096;

/// A map whose keys are handles, sequence numbers or other ids that the cluster assigns.
#[derive(Clone)]
pub struct IdMap<K, V>(HashTable<(K, V)>);

/// A set of such ids.
pub type IdSet<K> = IdMap<K, ()>;

impl<K, V> Default for IdMap<K, V> {
    fn default() -> IdMap<K, V> {
        IdMap(HashTable::new())
    }
}

fn hash<K: Hash>(key: &K) -> u64 {
    FxBuildHasher.hash_one(key)
}

impl<K: Copy + Hash + Ord, V> IdMap<K, V> {
    /// The value of `key`.
    pub fn get(&self, key: &K) -> Option<&V> {
        self.0.find(hash(key), |it| it.0 == *key).map(|it| &it.1)
    }

    /// The value of `key`.
    pub fn get_mut(&mut self, key: &K) -> Option<&mut V> {
        let entry = self.0.find_mut(hash(key), |it| it.0 == *key);
        entry.map(|it| &mut it.1)
    }

    /// Whether `key` has a value.
    pub fn contains_key(&self, key: &K) -> bool {
        self.get(key).is_some()
    }

    /// Sets the value of `key`, and returns the previous one.
    pub fn insert(&mut self, key: K, value: V) -> Option<V> {
        if let Some(old) = self.get_mut(&key) {
            return Some(std::mem::replace(old, value));
        }
        (self.0).insert_unique(hash(&key), (key, value), |it| hash(&it.0));
        None
    }

    /// Removes `key`, and returns its value.
    pub fn remove(&mut self, key: &K) -> Option<V> {
        let entry = self.0.find_entry(hash(key), |it| it.0 == *key).ok();
        let removed = entry.map(|it| it.remove().0.1);
        self.shrink();
        removed
    }

    /// Removes the entries that `keep` rejects.
    pub fn retain(&mut self, keep: impl Fn(&V) -> bool) {
        self.0.retain(|(_, value)| keep(value));
        self.shrink();
    }

    fn shrink(&mut self) {
        if KEPT_ENTRIES < self.0.capacity() && is_sparse(self.0.len(), self.0.capacity()) {
            self.0.shrink_to_fit(|it| hash(&it.0));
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
        keys.filter_map(|key| Some((key, self.get(&key)?)))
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
