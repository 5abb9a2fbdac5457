//! Saves the committed state in a store, and starts from a store's state.
//!
//! | Key in the store | Value |
//! |---|---|
//! | 0 | the caller's stamp |
//! | 1 | the version of this format |
//! | a key of the state topic before those of the slabs | its value |
//! | a slab's prefix, then `ENTRIES` or `TIMERS` | see `Layout` |
//! | a slab's prefix, then `SUMMARY` | its entries, bytes, greatest time and sequence number |

use std::collections::BTreeMap;
use std::sync::Arc;

use super::external::{Put, Store};
use super::layout::{Layout, Size};
use super::slab::{Slab, Slot};
use super::spill::{ENTRIES, SUMMARY, TIMERS};
use super::writer::{FIRST_SLAB, HEADER};
use crate::codec::read_i64;
use crate::error::{Error, Result};

const STAMP: &[u8] = &[0];
const FORMAT: &[u8] = &[1];
/// Raise it with any change to the keys or values. The caller then builds its store again.
const VERSION: u8 = 1;

/// Restores a record of the state topic.
pub(crate) type Restore<'a> = dyn FnMut(&[u8], &[u8]) -> Result<()> + 'a;

pub(crate) struct Cache {
    store: Arc<dyn Store>,
    /// The records outside of slabs that the store does not have yet.
    records: BTreeMap<Vec<u8>, Option<Vec<u8>>>,
    /// The memory that the store may use. It is zero until entries are only there.
    store_bytes: usize,
}

impl Cache {
    /// Returns the cache, and the stamp of its last save.
    pub(crate) fn open(
        store: Arc<dyn Store>,
        slabs: Vec<&mut Slab>,
    ) -> Result<(Cache, Option<Vec<u8>>)> {
        let stamp = store.get(STAMP)?;
        if stamp.is_some() && store.get(FORMAT)? != Some(vec![VERSION]) {
            return Err(Error::Store("another release wrote the cache".into()));
        }
        for slab in slabs {
            slab.spill.store = Some(store.clone());
            if stamp.is_some() {
                let summary = store.get(&[slab.prefix, SUMMARY])?;
                let summary = summary.filter(|it| it.len() == 32);
                read_summary(slab, &summary.ok_or_else(Error::corrupt)?);
            }
        }
        let cache = Cache {
            store,
            records: BTreeMap::new(),
            store_bytes: 0,
        };
        Ok((cache, stamp))
    }

    /// Reads the records that belong to no slab.
    pub(crate) fn read_records(&self, restore: &mut Restore) -> Result<()> {
        self.store.scan(&[], &[HEADER], &mut |key, value| {
            if key[0] < FIRST_SLAB {
                restore(key, value)?;
            }
            Ok(key[0] < FIRST_SLAB)
        })
    }

    /// Reads the entries of a slab.
    pub(crate) fn read_entries(
        &self,
        prefix: u8,
        layout: Layout,
        restore: &mut Restore,
    ) -> Result<()> {
        let mut key = vec![prefix];
        let start = [prefix, ENTRIES];
        self.store.scan(&start, &start, &mut |stored, value| {
            key.truncate(1);
            layout.read_key(&stored[2..], &mut key)?;
            restore(&key, value).map(|()| true)
        })
    }

    /// Takes a record of the state topic that belongs to no slab.
    pub(crate) fn on_record(&mut self, key: &[u8], value: Option<&[u8]>) {
        assert!((HEADER..FIRST_SLAB).contains(&key[0]));
        self.records.insert(key.to_vec(), value.map(<[u8]>::to_vec));
    }

    /// The memory that entries cannot use: the store's, and half as much each for the filters and
    /// for the sort of a save.
    pub(crate) fn reserved_bytes(&self) -> usize {
        2 * self.store_bytes
    }

    /// Gives the store a quarter of a limit. That empties its memory, so a small change does not.
    pub(crate) fn reserve(&mut self, limit_bytes: usize) -> Result<()> {
        let wanted = limit_bytes / 4;
        if !(self.store_bytes / 4 * 3..=2 * self.store_bytes).contains(&wanted) {
            self.store.set_memory(wanted)?;
            self.store_bytes = wanted;
        }
        Ok(())
    }

    /// Writes all that the store does not have. A failure leaves the slabs as they were.
    pub(crate) fn save(&mut self, mut slabs: Vec<&mut Slab>, stamp: &[u8]) -> Result<()> {
        slabs.sort_by_key(|it| it.prefix);
        self.store.write(&mut |put| {
            put(STAMP, Some(stamp))?;
            put(FORMAT, Some(&[VERSION]))?;
            for (key, value) in &self.records {
                put(key, value.as_deref())?;
            }
            slabs.iter_mut().try_for_each(|it| write_slab(it, put))
        })?;
        self.records.clear();
        slabs.into_iter().for_each(Slab::mark_saved);
        Ok(())
    }

    /// Removes all entries from memory, directly after a save.
    pub(crate) fn evict(&self, slabs: Vec<&mut Slab>) -> Result<()> {
        let used = slabs.iter().filter(|it| it.size().entries > 0).count();
        let filter_bytes = self.store_bytes / 2 / used.max(1);
        slabs.into_iter().try_for_each(|it| it.evict(filter_bytes))
    }
}

fn read_summary(slab: &mut Slab, summary: &[u8]) {
    slab.spill.size = Size {
        entries: read_i64(summary, 0) as usize,
        bytes: read_i64(summary, 8) as usize,
    };
    slab.spill.greatest_time = read_i64(summary, 16);
    slab.spill.greatest_sequence = read_i64(summary, 24);
}

/// An entry of a slab, or a key to delete.
#[derive(Clone, Copy)]
enum Change<'a> {
    Set(Slot),
    Delete(&'a [u8]),
}

fn write_slab(slab: &mut Slab, put: &mut Put) -> Result<()> {
    assert!(slab.changed().is_empty(), "only committed state is saved");
    let layout = slab.spill.layout;
    let write_key = |change: Change, out: &mut Vec<u8>| {
        let (key, suffix) = layout.split(match change {
            Change::Set(slot) => slab.key(slot),
            Change::Delete(key) => key,
        });
        layout.write_key(key, suffix, out);
    };
    let deleted: Vec<&[u8]> = slab.spill.deleted.iter().map(|it| &it[..]).collect();
    write_sorted(slab, ENTRIES, &deleted, &write_key, put)?;
    if layout.has_timers() {
        let write_timer = |change: Change, out: &mut Vec<u8>| match change {
            Change::Set(slot) => layout.write_timer(slab.key(slot), slab.value(slot), out),
            Change::Delete(timer) => out.extend_from_slice(timer),
        };
        let stale: Vec<&[u8]> = slab.spill.stale_timers.iter().map(|it| &it[..]).collect();
        let mut time = slab.spill.greatest_time;
        let mut sequence = slab.spill.greatest_sequence;
        write_sorted(slab, TIMERS, &stale, &write_timer, &mut |timer, value| {
            time = time.max(read_i64(timer, 2));
            if layout == Layout::Rows {
                sequence = sequence.max(read_i64(timer, 10));
            }
            put(timer, value.map(|it| &it[..1]))
        })?;
        slab.spill.greatest_time = time;
        slab.spill.greatest_sequence = sequence;
    }
    let summary = [
        slab.size().entries as i64,
        slab.size().bytes as i64,
        slab.spill.greatest_time,
        slab.spill.greatest_sequence,
    ];
    let summary = summary.map(i64::to_be_bytes);
    put(&[slab.prefix, SUMMARY], Some(summary.as_flattened()))
}

/// Puts the unsaved entries and some deletions, in the order of the keys that `write_key` appends.
fn write_sorted(
    slab: &Slab,
    part: u8,
    deleted: &[&[u8]],
    write_key: &dyn Fn(Change, &mut Vec<u8>),
    put: &mut Put,
) -> Result<()> {
    // The deletions are numbered after the slots, so an entry precedes a deletion of its key.
    let slots = slab.slot_count();
    let change = |number: u32| match number.checked_sub(slots) {
        None => Change::Set(number),
        Some(index) => Change::Delete(deleted[index as usize]),
    };
    let numbers = slab.unsaved().chain(slots..slots + deleted.len() as u32);
    let mut order: Vec<(u64, u32)> = numbers.map(|it| (0, it)).collect();
    let key_of = |number: u32, out: &mut Vec<u8>| {
        out.clear();
        write_key(change(number), out);
    };
    sort(&mut order, 0, &key_of, &mut Default::default());
    let (mut key, mut previous) = (Vec::new(), Vec::new());
    for (_, number) in order {
        key.clear();
        key.extend([slab.prefix, part]);
        write_key(change(number), &mut key);
        if key != previous {
            put(&key, (number < slots).then(|| slab.value(number)))?;
        }
        std::mem::swap(&mut key, &mut previous);
    }
    Ok(())
}

/// Sorts numbers by their keys, which are equal up to `depth`, and then by themselves. It reads
/// eight bytes of each key at a time, because a comparison of two keys would be two cache misses.
fn sort(
    order: &mut [(u64, u32)],
    depth: usize,
    key_of: &dyn Fn(u32, &mut Vec<u8>),
    buffers: &mut (Vec<u8>, Vec<u8>),
) {
    if order.len() <= 2 || 64 <= depth {
        return order.sort_unstable_by(|one, other| {
            key_of(one.1, &mut buffers.0);
            key_of(other.1, &mut buffers.1);
            buffers.0.cmp(&buffers.1).then(one.1.cmp(&other.1))
        });
    }
    for (digits, number) in order.iter_mut() {
        key_of(*number, &mut buffers.0);
        buffers.0.resize(depth + 8, 0);
        *digits = read_i64(&buffers.0, depth) as u64;
    }
    order.sort_unstable_by_key(|it| it.0);
    for ties in order.chunk_by_mut(|one, other| one.0 == other.0) {
        sort(ties, depth + 8, key_of, buffers);
    }
}
