//! Reads the entries of one slab from the store, and remembers which of them no longer exist.

use std::collections::HashSet;
use std::sync::Arc;

use foldhash::fast::RandomState;

use super::external::{Store, Visit};
use super::filter::Filter;
use super::layout::{Layout, Size};
use crate::error::Result;

/// The second byte of a key in the store. The first one is the slab's prefix.
pub(super) const ENTRIES: u8 = 0;
pub(super) const TIMERS: u8 = 1;
pub(super) const SUMMARY: u8 = 2;
/// The estimated memory of a key in a set, besides its bytes.
pub(super) const KEY_OVERHEAD_BYTES: usize = 64;

pub(super) struct Spill {
    prefix: u8,
    pub(super) layout: Layout,
    pub(super) store: Option<Arc<dyn Store>>,
    /// The entries that are not in memory, with the size that they would have there.
    pub(super) size: Size,
    /// The full keys that the next save deletes, unless memory has them again.
    pub(super) deleted: HashSet<Box<[u8]>, RandomState>,
    /// The timers that the next save deletes or writes again.
    pub(super) stale_timers: Vec<Box<[u8]>>,
    /// The memory of `deleted` and `stale_timers`.
    pub(super) bytes: usize,
    /// Upper bounds for the times of the timers in the store, and for their sequence numbers.
    pub(super) greatest_time: i64,
    pub(super) greatest_sequence: i64,
    /// The number of saves. Each one invalidates what a cursor has read ahead.
    pub(super) saves: u64,
    /// It has the keys of all entries that are not in memory.
    filter: Filter,
    /// The reads that a perfect filter would have saved.
    pub(super) futile_reads: usize,
}

impl Spill {
    pub(super) fn new(prefix: u8, layout: Layout) -> Spill {
        Spill {
            prefix,
            layout,
            store: None,
            size: Size::default(),
            deleted: HashSet::default(),
            stale_timers: Vec::new(),
            bytes: 0,
            greatest_time: i64::MIN,
            greatest_sequence: -1,
            saves: 0,
            filter: Filter::default(),
            futile_reads: 0,
        }
    }

    fn store(&self) -> &dyn Store {
        self.store.as_deref().expect("only a store has entries")
    }

    /// A timeline is searched by the key alone.
    fn filtered<'a>(&self, key: &'a [u8], suffix: &'a [u8]) -> (&'a [u8], &'a [u8]) {
        match self.layout.has_timers() {
            true => (key, &[]),
            false => (key, suffix),
        }
    }

    pub(super) fn may_have(&self, key: &[u8], suffix: &[u8]) -> bool {
        self.size.entries > 0 && self.filter.may_have(self.filtered(key, suffix))
    }

    pub(super) fn is_deleted(&self, key: &[u8], suffix: &[u8]) -> bool {
        self.deleted.contains(&[key, suffix].concat()[..])
    }

    /// The value of an entry that is not in memory.
    pub(super) fn get(&mut self, key: &[u8], suffix: &[u8]) -> Result<Option<Vec<u8>>> {
        if !self.may_have(key, suffix) || self.is_deleted(key, suffix) {
            return Ok(None);
        }
        let mut stored = vec![self.prefix, ENTRIES];
        self.layout.write_key(key, suffix, &mut stored);
        let value = self.store().get(&stored)?;
        self.futile_reads += usize::from(value.is_none());
        Ok(value)
    }

    /// Visits entries or timers as the store has them.
    pub(super) fn scan(
        &self,
        part: u8,
        prefix: &[u8],
        start: &[u8],
        visit: &mut Visit,
    ) -> Result<()> {
        let [prefix, start] = [prefix, start].map(|it| [&[self.prefix, part], it].concat());
        let mut visit = |key: &[u8], value: &[u8]| visit(&key[2..], value);
        self.store().scan(&prefix, &start, &mut visit)
    }

    /// Visits the entries that are not deleted, with their full keys. Memory may have newer values.
    pub(super) fn scan_entries(
        &self,
        prefix: &[u8],
        start: &[u8],
        visit: &mut Visit,
    ) -> Result<()> {
        let mut key = Vec::new();
        self.scan(ENTRIES, prefix, start, &mut |stored, value| {
            key.clear();
            self.layout.read_key(stored, &mut key)?;
            Ok(self.deleted.contains(&key[..]) || visit(&key, value)?)
        })
    }

    /// Records that an entry is about to differ from its copy in the store.
    pub(super) fn on_change(&mut self, full_key: &[u8], value: &[u8]) {
        if self.layout.has_timers() {
            let mut timer = Vec::with_capacity(full_key.len() + 8);
            self.layout.write_timer(full_key, value, &mut timer);
            self.bytes += timer.len() + KEY_OVERHEAD_BYTES;
            self.stale_timers.push(timer.into());
        }
    }

    pub(super) fn on_remove(&mut self, full_key: &[u8]) {
        self.bytes += full_key.len() + KEY_OVERHEAD_BYTES;
        self.deleted.insert(full_key.into());
    }

    pub(super) fn on_save(&mut self) {
        self.deleted = HashSet::default();
        self.stale_timers = Vec::new();
        self.bytes = 0;
        self.saves += 1;
    }

    /// Adds the entries that leave memory, all of which the store has.
    pub(super) fn on_evict<'a>(
        &mut self,
        full_keys: impl Iterator<Item = &'a [u8]>,
        size: Size,
        filter_bytes: usize,
    ) -> Result<()> {
        let is_first = self.size.entries == 0;
        self.size = self.size + size;
        // The filter is missing after a restart, and fills up with deleted keys. A scan builds a
        // new one, once the futile reads have cost more than that.
        let is_worn = self.size.entries / 2 < self.futile_reads;
        let is_large = 2 * filter_bytes.max(8) < self.filter.bytes();
        let mut filter = std::mem::take(&mut self.filter);
        if is_first || is_worn || is_large {
            drop(filter);
            filter = Filter::new(if self.size.entries == 0 {
                0
            } else {
                filter_bytes
            });
            self.futile_reads = 0;
        }
        let mut insert = |full_key: &[u8]| {
            let (key, suffix) = self.layout.split(full_key);
            filter.insert(self.filtered(key, suffix));
        };
        if !is_first && (is_worn || is_large) {
            self.scan_entries(&[], &[], &mut |key, _| {
                insert(key);
                Ok(true)
            })?;
        } else {
            full_keys.for_each(insert);
        }
        self.filter = filter;
        Ok(())
    }
}
