//! Removes old snapshots, tags and branches from the metadata. It deletes no file.

use std::collections::BTreeSet;

use crate::error::Result;
use crate::format::{MAIN, Metadata, Update};
use crate::settings::Settings;
use crate::table::Table;

/// Removes the tags and branches that have reached their `max-ref-age-ms`.
pub(super) fn expire_refs(table: &mut Table, settings: &Settings, now_ms: i64) -> Result {
    let metadata = table.metadata();
    let mut updates = Vec::new();
    for (name, reference) in metadata.refs.iter().filter(|(name, _)| *name != MAIN) {
        let own_ms = reference
            .retention
            .get("max-ref-age-ms")
            .and_then(|it| it.as_u64());
        let oldest_ms = now_ms.saturating_sub_unsigned(own_ms.unwrap_or(settings.ref_age_ms));
        let snapshot = metadata
            .snapshots
            .iter()
            .find(|it| it.snapshot_id == reference.snapshot_id);
        if snapshot.is_some_and(|it| it.timestamp_ms < oldest_ms) {
            updates.push(Update::RemoveSnapshotRef {
                ref_name: name.clone(),
            });
        }
    }
    match updates.is_empty() {
        true => Ok(()),
        false => table.commit_updates(updates),
    }
}

/// Returns whether snapshots have expired.
pub(super) fn expire(table: &mut Table, settings: &Settings, now_ms: i64) -> Result<bool> {
    let metadata = table.metadata();
    let snapshot_ids = expired(metadata, settings, now_ms);
    // A sweep reads every retained snapshot, so it must have enough to delete.
    if snapshot_ids.is_empty() || snapshot_ids.len() < metadata.snapshots.len() / 5 {
        return Ok(false);
    }
    table.commit_updates(vec![Update::RemoveSnapshots { snapshot_ids }])?;
    Ok(true)
}

fn expired(metadata: &Metadata, settings: &Settings, now_ms: i64) -> BTreeSet<i64> {
    let oldest_ms = now_ms.saturating_sub_unsigned(settings.snapshot_age_ms);
    let old = metadata
        .snapshots
        .iter()
        .filter(|it| it.timestamp_ms < oldest_ms);
    let mut expired: BTreeSet<i64> = old.map(|it| it.snapshot_id).collect();
    let main = metadata.ancestors(metadata.current_snapshot_id);
    expired.extend(
        main.iter()
            .skip(settings.max_snapshots)
            .map(|it| it.snapshot_id),
    );
    for snapshot in main.iter().take(settings.min_snapshots.max(1)) {
        expired.remove(&snapshot.snapshot_id);
    }
    for (name, reference) in &metadata.refs {
        let own = |setting: &str| reference.retention.get(setting)?.as_i64();
        let min_count = own("min-snapshots-to-keep").unwrap_or(1);
        let age_ms = own("max-snapshot-age-ms");
        // The history of another branch belongs to the engine that writes it.
        let is_foreign = name != MAIN && reference.kind == "branch";
        for (depth, snapshot) in (0..).zip(metadata.ancestors(Some(reference.snapshot_id))) {
            let is_young =
                age_ms.is_some_and(|it| now_ms.saturating_sub(it) <= snapshot.timestamp_ms);
            if is_foreign || is_young || depth < min_count.max(1) {
                expired.remove(&snapshot.snapshot_id);
            }
        }
    }
    expired
}
