//! A log directory's `.ottla_inventory` in memory, and the segments that its versions on disk may
//! list. `checkpoints` reads and writes the file.
//!
//! Invariants
//! - The pins of a replica cover the file on disk, the one being written, and the next one.
//! - The file names every version of the recovery points that may be on disk, so it stays current
//!   through a crash at any point of a save.

use std::collections::BTreeMap;

use ottla_log::inventory::{InventoryEntry, InventoryFile, Pins};
use ottla_machine::{CollectBTree, Offset};
use ottla_record::crc32c;

/// The key of a partition in the inventory and in a checkpoint: topic and index.
pub(crate) type CheckpointKey = (String, i32);

/// The inventory of one log directory.
#[derive(Clone, Debug, Default)]
pub(crate) struct StoredInventory {
    file: InventoryFile,
    pins: BTreeMap<CheckpointKey, StoredPins>,
    /// Whether the disk has a file that was not adopted, and that a later start might adopt.
    has_unknown_file: bool,
    /// The size of the file when it was last written.
    bytes: usize,
}

/// The segments of one replica that are listed by all versions of its entry since some point.
#[derive(Clone, Copy, Debug)]
struct StoredPins {
    since_durable: Pins,
    since_printed: Pins,
    /// The entry's flushed offset in this process's last durable save, and in its last printed one.
    durable_end: Offset,
    printed_end: Offset,
}

impl StoredPins {
    fn of(pins: Pins) -> StoredPins {
        StoredPins {
            since_durable: pins,
            since_printed: pins,
            durable_end: Offset(0),
            printed_end: Offset(0),
        }
    }
}

impl StoredInventory {
    /// Notes the contents of the recovery points, which are on disk and durable.
    pub fn on_recovery_points_stored(&mut self, bytes: &[u8]) {
        self.file.recovery_point_crcs = vec![crc32c(bytes)];
    }

    /// Notes the contents of the recovery points that are about to be written.
    pub fn on_recovery_points_printed(&mut self, bytes: &[u8]) {
        let crc = crc32c(bytes);
        if !self.file.recovery_point_crcs.contains(&crc) {
            self.file.recovery_point_crcs.push(crc);
        }
    }

    /// Whether the file on disk belongs with the recovery points there.
    pub fn matches(&self, found: &InventoryFile) -> bool {
        let mut stored = self.file.recovery_point_crcs.iter();
        stored.any(|crc| found.recovery_point_crcs.contains(crc))
    }

    /// Takes the entries of the file on disk.
    pub fn adopt(&mut self, found: InventoryFile) {
        let entries = found.entries.iter();
        let pins = entries.map(|(key, it)| (key.clone(), StoredPins::of(it.log.pins())));
        self.pins = pins.collect_btree();
        self.file.entries = found.entries;
    }

    /// Stops trusting the file on disk.
    pub fn discard(&mut self) {
        self.file.entries.clear();
        self.pins.clear();
        self.has_unknown_file = true;
    }

    pub fn entries(&self) -> impl Iterator<Item = (&CheckpointKey, &InventoryEntry)> {
        self.file.entries.iter()
    }

    pub fn entry(&self, key: &CheckpointKey) -> Option<&InventoryEntry> {
        self.file.entries.get(key)
    }

    /// Sets a replica's entry. Returns whether it has changed.
    pub fn put(&mut self, key: &CheckpointKey, entry: InventoryEntry) -> bool {
        let pins = entry.log.pins();
        let (Some(old), Some(stored)) = (self.file.entries.get_mut(key), self.pins.get_mut(key))
        else {
            self.file.entries.insert(key.clone(), entry);
            (self.pins).insert(key.clone(), StoredPins::of(pins.or_unlisted()));
            return true;
        };
        stored.since_durable = stored.since_durable.union(pins);
        stored.since_printed = stored.since_printed.union(pins);
        let has_changed = *old != entry;
        *old = entry;
        has_changed
    }

    /// Removes a replica's entry. Returns whether there was one.
    pub fn remove(&mut self, key: &CheckpointKey) -> bool {
        self.pins.remove(key);
        self.file.entries.remove(key).is_some()
    }

    /// The segments of a replica that a crash may find listed.
    pub fn pins(&self, key: &CheckpointKey) -> Pins {
        let known = self.pins.get(key).map_or(Pins::NONE, |it| it.since_durable);
        match self.has_unknown_file {
            true => known.union(Pins::ALL),
            false => known,
        }
    }

    /// The offset up to which the last durable save has listed a replica.
    pub fn listed_end(&self, key: &CheckpointKey) -> Offset {
        self.pins.get(key).map_or(Offset(0), |it| it.durable_end)
    }

    /// Serializes the file for a save.
    pub fn print(&mut self) -> Vec<u8> {
        for (stored, entry) in self.pins.values_mut().zip(self.file.entries.values()) {
            stored.since_printed = entry.log.pins();
            stored.printed_end = entry.log.end;
        }
        let bytes = self.file.print();
        self.bytes = bytes.len();
        bytes
    }

    /// Notes that the last printed file has durably replaced the old one.
    pub fn on_replaced(&mut self) {
        self.has_unknown_file = false;
        for stored in self.pins.values_mut() {
            stored.since_durable = stored.since_printed;
            stored.durable_end = stored.printed_end;
        }
    }

    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Panics if an invariant is violated.
    pub fn check(&self) {
        assert_eq!(
            self.pins.len(),
            self.file.entries.len(),
            "every entry has its pins"
        );
    }
}
