//! The ordered map of an index. It stays in memory while it fits, and then memory only buffers the
//! changes to a store on disk.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_sql_engine::Store;

use crate::error::Result;
use crate::memory::Reservation;

/// The memory of an entry besides its bytes: its share of a tree node, and two allocations.
const ENTRY_OVERHEAD: usize = 112;

/// Creates an empty store that deletes its files when it is dropped, or returns `None` if there is
/// no directory for them.
pub type Stores = Arc<dyn Fn() -> Option<Arc<dyn Store>> + Send + Sync>;

pub(super) struct Entries {
    /// `None` deletes a key of the store.
    buffer: BTreeMap<Box<[u8]>, Option<Arc<[u8]>>>,
    buffer_bytes: usize,
    store: Option<Arc<dyn Store>>,
    stores: Stores,
    memory: Reservation,
    /// `--max-query-memory`.
    limit_bytes: usize,
}

fn weight(key: &[u8], value: Option<&[u8]>) -> usize {
    ENTRY_OVERHEAD + key.len() + value.map_or(0, <[u8]>::len)
}

impl Entries {
    pub(super) fn new(memory: Reservation, limit_bytes: usize, stores: Stores) -> Entries {
        Entries {
            buffer: BTreeMap::new(),
            buffer_bytes: 0,
            store: None,
            stores,
            memory,
            limit_bytes,
        }
    }

    /// The memory of the buffer and of the store's cache.
    pub(super) fn memory_bytes(&self) -> usize {
        self.buffer_bytes + self.store.as_ref().map_or(0, |_| self.cache_bytes())
    }

    fn cache_bytes(&self) -> usize {
        (self.limit_bytes / 4).min(16 << 20)
    }

    pub(super) fn has_store(&self) -> bool {
        self.store.is_some()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.buffer.is_empty() && !self.has_store()
    }

    pub(super) fn clear(&mut self) {
        self.buffer.clear();
        self.buffer_bytes = 0;
        self.store = None;
    }

    pub(super) fn set(&mut self, key: &[u8], value: Option<Arc<[u8]>>) {
        let replaced = if value.is_some() || self.has_store() {
            self.buffer_bytes += weight(key, value.as_deref());
            self.buffer.insert(key.into(), value)
        } else {
            self.buffer.remove(key)
        };
        self.buffer_bytes -= replaced.map_or(0, |it| weight(key, it.as_deref()));
    }

    /// Frees the memory of obsolete entries. The store may still have them, or older values.
    pub(super) fn discard(&mut self, is_obsolete: impl Fn(&[u8], &[u8]) -> bool) {
        let is_selected =
            |key: &[u8], value: Option<&[u8]>| value.is_some_and(|it| is_obsolete(key, it));
        for (key, value) in self
            .buffer
            .extract_if(.., |key, value| is_selected(key, value.as_deref()))
        {
            self.buffer_bytes -= weight(&key, value.as_deref());
        }
    }

    /// Accounts for the changes, and moves them to disk if they take too much memory.
    pub(super) fn settle(&mut self) -> Result {
        let is_small = self.buffer_bytes <= self.limit_bytes / 2;
        if is_small && self.memory.resize(self.memory_bytes()).is_ok() {
            return Ok(());
        }
        if self.store.is_none()
            && let Some(store) = (self.stores)()
        {
            store.set_memory(self.cache_bytes())?;
            self.store = Some(store);
        }
        if let Some(store) = &self.store {
            let mut changes = self.buffer.iter();
            store.write(&mut |put| {
                changes.try_for_each(|(key, value)| put(key, value.as_deref()))
            })?;
            self.buffer.clear();
            self.buffer_bytes = 0;
        }
        self.memory.resize(self.memory_bytes())
    }

    /// Visits the entries with a prefix, in the order of their keys.
    pub(super) fn scan(
        &self,
        prefix: &[u8],
        mut visit: impl FnMut(&[u8], Arc<[u8]>) -> Result,
    ) -> Result {
        let buffered = self.buffer.range(Box::from(prefix)..);
        let mut buffered = buffered
            .take_while(|(key, _)| key.starts_with(prefix))
            .peekable();
        let mut visit =
            |key: &[u8], value: Option<Arc<[u8]>>| value.map_or(Ok(()), |it| visit(key, it));
        if let Some(store) = &self.store {
            let mut merge = |key: &[u8], value: &[u8]| {
                while let Some((earlier, value)) = buffered.next_if(|(own, _)| ***own < *key) {
                    visit(earlier, value.clone())?;
                }
                match buffered.next_if(|(own, _)| ***own == *key) {
                    Some((_, newer)) => visit(key, newer.clone()),
                    None => visit(key, Some(value.into())),
                }
            };
            let mut visited = Ok(());
            store.scan(prefix, prefix, &mut |key, value| {
                visited = merge(key, value);
                Ok(visited.is_ok())
            })?;
            visited?;
        }
        buffered.try_for_each(|(key, value)| visit(key, value.clone()))
    }
}
