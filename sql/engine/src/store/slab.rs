//! Holds state entries, and tracks which of them the next checkpoint and the next save must write.

use super::layout::{Layout, Size};
use super::spill::Spill;
use super::writer::Writer;
use crate::budget::Budget;
use crate::error::Result;

/// The address of an entry, until the next eviction. After the entry's removal, it stays valid
/// during the same step.
pub(crate) type Slot = u32;

/// The copy of an entry in the store.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Saved {
    #[default]
    Missing,
    Stale,
    Current,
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
    saved: Saved,
}

impl Entry {
    fn memory(&self, layout: Layout) -> usize {
        layout.memory(self.key_length as usize, self.bytes.len())
    }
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
    /// The memory of the changed entries.
    changed_bytes: usize,
    /// The entries in memory.
    size: Size,
    /// The memory that an index spends on the entries in the store.
    pub(super) index_bytes: usize,
    pub(super) spill: Box<Spill>,
}

impl Slab {
    pub(crate) fn new(prefix: u8, layout: Layout) -> Slab {
        let (entries, free, changed) = Default::default();
        Slab {
            prefix,
            entries,
            free,
            changed,
            garbage: 0,
            changed_bytes: 0,
            size: Size::default(),
            index_bytes: 0,
            spill: Spill::new(prefix, layout).into(),
        }
    }

    pub(crate) fn layout(&self) -> Layout {
        self.spill.layout
    }

    /// All entries, in memory or not.
    pub(crate) fn size(&self) -> Size {
        self.size + self.spill.size
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.size.bytes + self.index_bytes + self.spill.bytes
    }

    pub(crate) fn changed_bytes(&self) -> usize {
        self.changed_bytes
    }

    /// Whether some entries are only in the store.
    pub(crate) fn has_spilled(&self) -> bool {
        self.spill.size.entries > 0
    }

    /// Whether an entry that is only in the store may have a timer at this time or later.
    pub(crate) fn has_spilled_since(&self, time: i64) -> bool {
        self.has_spilled() && time <= self.spill.greatest_time
    }

    /// At least the greatest sequence number of the rows in the store.
    pub(crate) fn greatest_saved_sequence(&self) -> i64 {
        self.spill.greatest_sequence
    }

    /// The number of average entries in a slice of work.
    pub(crate) fn entries_in(&self, budget: &Budget) -> usize {
        let Size { entries, bytes } = self.size();
        budget.room_for(bytes / entries.max(1))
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

    pub(super) fn slot_count(&self) -> Slot {
        self.entries.len() as Slot
    }

    /// The entries that differ from the store.
    pub(super) fn unsaved(&self) -> impl Iterator<Item = Slot> {
        self.slots()
            .filter(|it| self.entries[*it as usize].saved != Saved::Current)
    }

    /// Adds an entry whose key is `key` followed by `suffix`.
    pub(crate) fn insert(&mut self, key: &[u8], suffix: &[u8], value: &[u8]) -> Slot {
        let slot = self.allocate(key, suffix, value);
        self.change(slot);
        slot
    }

    fn allocate(&mut self, key: &[u8], suffix: &[u8], value: &[u8]) -> Slot {
        let entry = Entry {
            bytes: [key, suffix, value].concat().into(),
            key_length: (key.len() + suffix.len()) as u32,
            ..Entry::default()
        };
        self.size.entries += 1;
        self.size.bytes += entry.memory(self.spill.layout);
        let slot = self.free.pop().unwrap_or_else(|| {
            self.entries.push(Entry::default());
            self.entries.len() as Slot - 1
        });
        self.entries[slot as usize] = entry;
        slot
    }

    /// Loads an entry from the store. Memory must not have its key.
    pub(super) fn fetch(&mut self, key: &[u8], suffix: &[u8]) -> Result<Option<Slot>> {
        let value = self.spill.get(key, suffix)?;
        Ok(value.map(|it| self.adopt(key, suffix, &it)))
    }

    /// Takes an entry that a cursor has read and that memory does not have, unless it is deleted.
    pub(crate) fn adopt_if_live(
        &mut self,
        key: &[u8],
        suffix: &[u8],
        value: &[u8],
    ) -> Option<Slot> {
        let is_live = !self.spill.is_deleted(key, suffix);
        is_live.then(|| self.adopt(key, suffix, value))
    }

    /// Takes an entry that was only in the store.
    pub(super) fn adopt(&mut self, key: &[u8], suffix: &[u8], value: &[u8]) -> Slot {
        let slot = self.allocate(key, suffix, value);
        let entry = &mut self.entries[slot as usize];
        entry.is_stored = true;
        entry.saved = Saved::Current;
        self.spill.size.entries -= 1;
        self.spill.size.bytes -= entry.memory(self.spill.layout);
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
        self.changed_bytes = self.changed_bytes + rest.len() - old_length;
    }

    /// Removes an entry. It stays readable until the next `reclaim` or `flush`.
    pub(crate) fn remove(&mut self, slot: Slot) {
        self.change(slot).is_removed = true;
        self.size.entries -= 1;
        let entry = &self.entries[slot as usize];
        self.garbage += usize::from(!entry.is_stored);
        if entry.saved != Saved::Missing {
            let key = &entry.bytes[..entry.key_length as usize];
            self.spill.on_remove(key);
        }
    }

    fn change(&mut self, slot: Slot) -> &mut Entry {
        let entry = &mut self.entries[slot as usize];
        if !entry.is_changed {
            entry.is_changed = true;
            self.changed.push(slot);
            self.changed_bytes += entry.memory(self.spill.layout);
            if entry.saved == Saved::Current {
                entry.saved = Saved::Stale;
                let (key, value) = entry.bytes.split_at(entry.key_length as usize);
                self.spill.on_change(key, value);
            }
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

    /// Records that the store has all entries.
    pub(crate) fn mark_saved(&mut self) {
        for entry in &mut self.entries {
            entry.saved = Saved::Current;
        }
        self.spill.on_save();
    }

    /// Prepares for the restoration of all entries that the store has.
    pub(crate) fn forget_spilled(&mut self) {
        self.spill.size = Size::default();
    }

    /// Frees all entries, which the store must have. The caller clears the indexes.
    pub(super) fn evict(&mut self, filter_bytes: usize) -> Result<()> {
        let entries = std::mem::take(&mut self.entries);
        self.free = Vec::new();
        self.changed = Vec::new();
        self.index_bytes = 0;
        let live = entries.iter().filter(|it| !it.is_removed);
        let keys = live.map(|it| &it.bytes[..it.key_length as usize]);
        let size = std::mem::take(&mut self.size);
        self.spill.on_evict(keys, size, filter_bytes)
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
        self.changed_bytes = 0;
        self.changed.retain(|&slot| {
            let entry = &mut self.entries[slot as usize];
            let is_retained = is_retained(entry);
            if is_retained {
                self.changed_bytes += entry.memory(self.spill.layout);
            } else if entry.is_removed {
                self.size.bytes -= entry.memory(self.spill.layout);
                entry.bytes = Box::default();
                entry.key_length = 0;
                self.free.push(slot);
            }
            is_retained
        });
    }
}
