//! Checks that tiered topics reach the object store, and own their objects.

use super::finding::Severity::Warning;
use super::finding::{Finding, listed, subject};
use super::replicas::by_topic;
use crate::snapshot::Snapshot;
use crate::tiered::{ENABLE, RESTORE_COPY, RESTORE_SOURCE, RemoteState};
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

pub(super) fn uncopied(now: &Snapshot) -> Option<Finding> {
    let depends = |name: &&str| {
        now.topic_config(name, ENABLE) == Some(true)
            && now.topic_config::<String>(name, RESTORE_SOURCE).is_some()
            && now.topic_config(name, RESTORE_COPY) != Some(true)
    };
    let names = now.topics.keys().map(String::as_str);
    let topics: Vec<&str> = names.filter(depends).collect();
    let title = subject(topics.len(), "restored topic", "reads", "read") + " the source's objects";
    let finding = Finding::new(Warning, "restore-not-copied", title)
        .because(listed(&topics))
        .because("The records are lost if the source's topic or retention deletes those objects.")
        .advise("Make the brokers copy them:")
        .fix(&format!("topic alter -c {RESTORE_COPY}=true"));
    (!topics.is_empty()).then(|| finding.arguments(&topics))
}
