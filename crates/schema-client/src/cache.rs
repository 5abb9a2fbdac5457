//! A map that is shared among threads, and evicts the least recently used entry when it is full.
//!
//! The lock is never held during a request, so a hit never waits for a miss. Threads that miss the
//! same key concurrently each make the request.

use std::borrow::Borrow;
use std::hash::Hash;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use lru::LruCache;

use crate::limits::CACHE_BYTES;

pub struct Cache<K, V> {
    capacity: usize,
    state: Mutex<State<K, V>>,
}

struct State<K, V> {
    entries: LruCache<K, Entry<V>>,
    bytes: usize,
}

struct Entry<V> {
    value: V,
    bytes: usize,
    expiry: Option<Instant>,
}

impl<K: Hash + Eq + Clone, V: Clone> Cache<K, V> {
    pub fn new(capacity: usize) -> Cache<K, V> {
        let state = Mutex::new(State {
            entries: LruCache::unbounded(),
            bytes: 0,
        });
        Cache { capacity, state }
    }

    /// The value, unless it has expired.
    pub fn get<Q: Hash + Eq + ?Sized>(&self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        let state = &mut *self.lock();
        let entry = state.entries.get(key)?;
        let is_fresh = entry.expiry.is_none_or(|it| Instant::now() < it);
        is_fresh.then(|| entry.value.clone())
    }

    /// The value, even if it has expired.
    pub fn stale<Q: Hash + Eq + ?Sized>(&self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        Some(self.lock().entries.peek(key)?.value.clone())
    }

    /// Stores a value of this size. With `Duration::MAX`, it never expires.
    pub fn insert(&self, key: K, value: V, bytes: usize, ttl: Duration) {
        let state = &mut *self.lock();
        state.remove(&key);
        while self.capacity <= state.entries.len() || CACHE_BYTES < state.bytes + bytes {
            // A scan is cheap next to the request that precedes each insertion. Entries that
            // expire go first, so that unknown ids cannot displace the known ones.
            let expiring = state.entries.iter().rfind(|it| it.1.expiry.is_some());
            let oldest = expiring.or_else(|| state.entries.peek_lru());
            let Some((key, _)) = oldest else { break };
            state.remove(&key.clone());
        }
        state.bytes += bytes;
        let entry = Entry {
            value,
            bytes,
            expiry: Instant::now().checked_add(ttl),
        };
        state.entries.put(key, entry);
    }

    fn lock(&self) -> MutexGuard<'_, State<K, V>> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<K: Hash + Eq, V> State<K, V> {
    fn remove(&mut self, key: &K) {
        self.bytes -= self.entries.pop(key).map_or(0, |it| it.bytes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn full_cache_evicts_the_least_recently_used_entry() {
        let cache = Cache::new(2);
        cache.insert(1, 'a', 1, Duration::MAX);
        cache.insert(2, 'b', 1, Duration::MAX);
        assert_eq!(cache.get(&1), Some('a'));
        cache.insert(3, 'c', 1, Duration::MAX);
        assert_eq!(
            [1, 2, 3].map(|it| cache.get(&it)),
            [Some('a'), None, Some('c')]
        );
        cache.insert(3, 'd', CACHE_BYTES, Duration::MAX);
        assert_eq!([1, 3].map(|it| cache.get(&it)), [None, Some('d')]);
    }

    #[test]
    fn expired_entry_is_stale_and_is_evicted_first() {
        let cache = Cache::new(2);
        cache.insert(1, 'a', 1, Duration::MAX);
        cache.insert(2, 'b', 1, Duration::ZERO);
        assert_eq!((cache.get(&2), cache.stale(&2)), (None, Some('b')));
        cache.insert(3, 'c', 1, Duration::MAX);
        assert_eq!((cache.get(&1), cache.stale(&2)), (Some('a'), None));
    }
}
