//! Compares a partition's segments with the inventory, as the next start does.

use std::fs;
use std::path::Path;

use ottla_log::inventory::{FILE, InventoryFile};

use super::RECOVERY;
use super::findings::Findings;

/// Reads a log directory's inventory. It is empty unless it applies to the directory as it is now.
pub fn read(dir: &Path, findings: &mut Findings) -> InventoryFile {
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
    let recovery_points = fs::read(dir.join(RECOVERY)).unwrap_or_default();
    // After a power loss, the journal may have the listed bytes that a segment lacks.
    let has_journal = dir.join(ottla_journal::format::DIRECTORY).exists();
    match inventory.is_current(&recovery_points) && !has_journal {
        true => inventory,
        false => InventoryFile::default(),
    }
}

/// Reports the first durable segment of a partition that is missing or too short.
pub fn check(dir: &Path, key: &(String, i32), inventory: &InventoryFile, findings: &mut Findings) {
    let name = format!("{}-{}", key.0, key.1);
    let metadata = fs::read(dir.join(&name).join("partition.metadata")).unwrap_or_default();
    let topic_id = ottla_log::checkpoint::parse_partition_metadata(&metadata).ok();
    let entry = inventory.entries.get(key);
    let Some(entry) = entry.filter(|it| Some(it.topic_id) == topic_id) else {
        return;
    };
    let len_of = |file: String| Some(fs::metadata(dir.join(&name).join(file)).ok()?.len());
    let loss = entry.log.first_loss(|base| {
        let segment = len_of(format!("{:020}.log", base.0));
        segment.or_else(|| len_of(format!("{:020}.log.swap", base.0)))
    });
    if let Some(loss) = loss {
        let remedy = "a node with other replicas fetches the partition again; otherwise restore it";
        findings.error(&name, None, format!("{loss}; {remedy}"));
    }
}
