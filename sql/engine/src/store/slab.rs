//! Holds state entries, and tracks which of them the next checkpoint must write.

use std::iter::Sum;
use std::ops::Add;

use super::writer::Writer;
use crate::error::Result;

/// The address of an entry. After the entry's removal, it stays valid during the same step.
pub(crate) type Slot = u32;

/// The estimated memory of an entry besides its bytes: its slot, its share of an `Index`, and the
/// allocator's rounding.
const OVERHEAD_BYTES: usize = 64;
/// The same with a `Timeline`, which allocates for each key, and with timers.
const TIMELINE_OVERHEAD_BYTES: usize = 128;

/// The size of some state.
#[derive(Clone, Copy, Default)]
pub(crate) struct Size {
    pub(crate) entries: usize,
    pub(crate) bytes: usize,
}

impl Add for Size {
    type Output = Size;

    fn add(self, other: Size) -> Size {
        Size {
            entries: self.entries + other.entries,
            bytes: self.bytes + other.bytes,
        }
    }
}

impl Sum for Size {
    fn sum<I: Iterator<Item = Size>>(sizes: I) -> Size {
        sizes.fold(Size::default(), Add::add)
    }
}

#[derive(Default)]
struct Entry {
    /// The key, followed by the value.
    bytes: Box<[u8]>,
    key_length: u32,
    is_changed: bool,
    /// Whether the state topic has the key, so that a removal needs a tombstone.
    is_stored: bool,
    is_removed: bool,
}

/// The entries whose keys have one prefix in the state topic.
pub(crate) struct Slab {
    pub(crate) prefix: u8,
    entries: Vec<Entry>,
    free: Vec<Slot>,
    /// In the order of the first change, so a key's removal precedes its reinsertion.
    changed: Vec<Slot>,
    /// The number of removed entries that no checkpoint has seen.
    garbage: usize,
    overhead_bytes: usize,
    size: Size,
}

impl Slab {
    pub(crate) fn new(prefix: u8) -> Slab {
        let (entries, free, changed) = Default::default();
        Slab {
            prefix,
            entries,
            free,
            changed,
            garbage: 0,
            overhead_bytes: OVERHEAD_BYTES,
            size: Size::default(),
        }
    }

    pub(crate) fn for_timeline(prefix: u8) -> Slab {
        Slab {
            overhead_bytes: TIMELINE_OVERHEAD_BYTES,
            ..Slab::new(prefix)
        }
    }

    pub(crate) fn size(&self) -> Size {
        self.size
    }

    pub(crate) fn key(&self, slot: Slot) -> &[u8] {
        let entry = &self.entries[slot as usize];
        &entry.bytes[..entry.key_length as usize]
    }

    pub(crate) fn value(&self, slot: Slot) -> &[u8] {
        let entry = &self.entries[slot as usize];
        &entry.bytes[entry.key_length as usize..]
    }

    pub(crate) fn is_changed(&self, slot: Slot) -> bool {
        self.entries[slot as usize].is_changed
    }

    pub(crate) fn is_removed(&self, slot: Slot) -> bool {
        self.entries[slot as usize].is_removed
    }

    pub(crate) fn changed(&self) -> &[Slot] {
        &self.changed
    }

    pub(crate) fn slots(&self) -> impl Iterator<Item = Slot> {
        (0..self.entries.len() as Slot).filter(|it| !self.is_removed(*it))
    }

    /// Adds an entry whose key is `key` followed by `suffix`.
    pub(crate) fn insert(&mut self, key: &[u8], suffix: &[u8], value: &[u8]) -> Slot {
        let entry = Entry {
            bytes: [key, suffix, value].concat().into(),
            key_length: (key.len() + suffix.len()) as u32,
            ..Entry::default()
        };
        self.size.entries += 1;
        self.size.bytes += entry.bytes.len() + self.overhead_bytes;
        let slot = self.free.pop().unwrap_or_else(|| {
            self.entries.push(Entry::default());
            self.entries.len() as Slot - 1
        });
        self.entries[slot as usize] = entry;
        self.change(slot);
        slot
    }

    pub(crate) fn value_mut(&mut self, slot: Slot) -> &mut [u8] {
        let entry = self.change(slot);
        &mut entry.bytes[entry.key_length as usize..]
    }

    /// Replaces the value after its first `kept` bytes.
    pub(crate) fn replace(&mut self, slot: Slot, kept: usize, rest: &[u8]) {
        let entry = self.change(slot);
        let (kept, old) = entry.bytes.split_at_mut(entry.key_length as usize + kept);
        let old_length = old.len();
        if old_length == rest.len() {
            return old.copy_from_slice(rest);
        }
        entry.bytes = [kept, rest].concat().into();
        self.size.bytes = self.size.bytes + rest.len() - old_length;
    }

    /// Removes an entry. It stays readable until the next `reclaim` or `flush`.
    pub(crate) fn remove(&mut self, slot: Slot) {
        self.change(slot).is_removed = true;
        self.size.entries -= 1;
        self.garbage += usize::from(!self.entries[slot as usize].is_stored);
    }

    fn change(&mut self, slot: Slot) -> &mut Entry {
        let entry = &mut self.entries[slot as usize];
        if !entry.is_changed {
            entry.is_changed = true;
            self.changed.push(slot);
        }
        entry
    }

    /// Writes the changes, and frees the removed entries.
    pub(crate) fn flush(&mut self, writer: &mut Writer) -> Result<()> {
        for &slot in &self.changed {
            let entry = &self.entries[slot as usize];
            let (key, value) = entry.bytes.split_at(entry.key_length as usize);
            if entry.is_stored || !entry.is_removed {
                writer.write(self.prefix, key, (!entry.is_removed).then_some(value))?;
            }
        }
        self.mark_stored();
        Ok(())
    }

    /// Records that the state topic has all changes.
    pub(crate) fn mark_stored(&mut self) {
        self.retain_changes(|entry| {
            (entry.is_changed, entry.is_stored) = (false, true);
            false
        });
    }

    /// Frees the entries that have come and gone since the last checkpoint, which for a sink can be
    /// minutes ago. It waits until they are a quarter of the changes, to spread the scan's cost.
    pub(crate) fn reclaim(&mut self) {
        if self.changed.len() < 4 * self.garbage {
            self.retain_changes(|entry| entry.is_stored || !entry.is_removed);
        }
    }

    /// Forgets some changes, including all garbage, and frees the entries that they removed.
    fn retain_changes(&mut self, mut is_retained: impl FnMut(&mut Entry) -> bool) {
        self.garbage = 0;
        self.changed.retain(|&slot| {
            let entry = &mut self.entries[slot as usize];
            let is_retained = is_retained(entry);
            if entry.is_removed && !is_retained {
                self.size.bytes -= std::mem::take(&mut entry.bytes).len() + self.overhead_bytes;
                entry.key_length = 0;
                self.free.push(slot);
            }
            is_retained
        });
    }
}
