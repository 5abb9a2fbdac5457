//! Checks that tiered topics reach the object store.

use super::finding::Severity::Warning;
use super::finding::{Finding, subject};
use super::replicas::by_topic;
use crate::snapshot::Snapshot;
use crate::tiered::RemoteState;
use crate::units::{bytes, duration};

/// The alert `OttlaUploadsStalled` has the same threshold.
const STALL_MS: i64 = 300_000;

pub(super) fn stalled(now: &Snapshot) -> Option<Finding> {
    let stalled = || (now.remote.iter()).filter(|(_, it)| it.upload_lag_ms > Some(STALL_MS));
    let longest = stalled().filter_map(|(_, it)| it.upload_lag_ms).max()?;
    // A leader that has never read the store does not know what is pending.
    let pending = RemoteState::total(stalled().map(|(_, it)| *it))?.pending_bytes;
    let pending = pending.map_or_else(|| "New records".to_owned(), bytes);
    let ids: Vec<_> = stalled().map(|(id, _)| id.clone()).collect();
    let title = subject(ids.len(), "partition", "has", "have") + " stopped uploading";
    let finding = Finding::new(Warning, "uploads-stalled", title)
        .because(by_topic(&ids))
        .because(format!(
            "No upload has completed for up to {}. {pending} stay on local disks until one does.",
            duration(longest)
        ))
        .advise("Check the object store. The leaders' logs have its error.");
    Some(finding)
}
