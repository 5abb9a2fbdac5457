//! Reads what a log directory's checkpoints and inventory record, as the next start does.

use std::fs;
use std::path::Path;

use ottla_log::checkpoint::{Offsets, RECOVERY_POINTS, parse_offsets};
use ottla_log::inventory::{FILE, Inventory, InventoryEntry, InventoryFile};
use ottla_machine::Offset;

use super::findings::Findings;

const CHECKPOINTS: [&str; 5] = [
    RECOVERY_POINTS,
    "log-start-offset-checkpoint",
    "cleaner-offset-checkpoint",
    "replication-offset-checkpoint",
    "remote-deletion-checkpoint",
];

/// The stored offsets of a log directory's partitions.
#[derive(Debug)]
pub struct Recorded {
    recovery_points: Offsets,
    log_starts: Offsets,
    cleaned: Offsets,
    /// Empty unless it applies to the directory as it is now.
    inventory: InventoryFile,
}

impl Recorded {
    /// Reads the files, and reports the corrupt ones.
    pub fn read(dir: &Path, findings: &mut Findings) -> Recorded {
        let [recovery_points, log_starts, cleaned, ..] =
            CHECKPOINTS.map(|file| read_checkpoint(dir, file, findings));
        Recorded {
            recovery_points,
            log_starts,
            cleaned,
            inventory: read_inventory(dir, findings),
        }
    }

    /// A partition's recovery point, and its entry. An entry of another topic with the same name
    /// does not apply; the checkpoints then provide the offsets.
    pub fn of(&self, key: &(String, i32), topic_id: Option<[u8; 16]>) -> (Offset, InventoryEntry) {
        let offset = |offsets: &Offsets| Offset(offsets.get(key).copied().unwrap_or(0));
        let entry = self.inventory.entries.get(key);
        let entry = entry.filter(|it| Some(it.topic_id) == topic_id).cloned();
        let entry = entry.unwrap_or_else(|| InventoryEntry {
            log_start: offset(&self.log_starts),
            cleaned: offset(&self.cleaned),
            log: Inventory::foreign(),
            ..InventoryEntry::default()
        });
        (offset(&self.recovery_points), entry)
    }
}

fn read_checkpoint(dir: &Path, file: &str, findings: &mut Findings) -> Offsets {
    let Ok(bytes) = fs::read(dir.join(file)) else {
        return Offsets::new();
    };
    parse_offsets(&bytes).unwrap_or_else(|why| {
        let text =
            format!("{why}: Kafka cannot start with this file; Ottla ignores and rewrites it");
        findings.error(file, None, text);
        Offsets::new()
    })
}

fn read_inventory(dir: &Path, findings: &mut Findings) -> InventoryFile {
    let parsed = match fs::read(dir.join(FILE)) {
        Ok(bytes) => InventoryFile::parse(&bytes).map_err(|why| why.to_string()),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(InventoryFile::default()),
        Err(error) => Err(error.to_string()),
    };
    let inventory = parsed.unwrap_or_else(|why| {
        let text = format!("unreadable ({why}); the next start replaces it");
        findings.note(FILE, None, text);
        InventoryFile::default()
    });
    let recovery_points = fs::read(dir.join(RECOVERY_POINTS)).unwrap_or_default();
    match inventory.is_current(&recovery_points) {
        true => inventory,
        false => InventoryFile::default(),
    }
}
