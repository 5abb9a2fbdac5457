//! The external inputs of the share coordinator's decisions, and its timer keys.

use std::sync::Arc;

use ottla_machine::Switch;
use ottla_metadata::Image;
use ottla_metadata::config::StaticConfig;

/// The external inputs of the share coordinator's decisions.
#[derive(Clone, Debug)]
pub struct ShareView {
    /// The committed metadata.
    pub image: Arc<Image>,
    /// The node's settings.
    pub settings: ShareCoordinatorConfig,
    /// The simulator's planted bug and limits.
    pub switch: Switch,
}

/// The node's share coordinator settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ShareCoordinatorConfig {
    /// `share.coordinator.snapshot.update.records.per.snapshot`.
    pub updates_per_snapshot: usize,
    /// `share.coordinator.cold.partition.snapshot.interval.ms`.
    pub snapshot_interval_ms: i64,
    /// `share.coordinator.state.topic.prune.interval.ms`.
    pub prune_interval_ms: i64,
}

impl ShareCoordinatorConfig {
    /// Reads the settings from the static configuration.
    pub fn new(statics: &StaticConfig) -> ShareCoordinatorConfig {
        let updates = statics.integer("share.coordinator.snapshot.update.records.per.snapshot");
        ShareCoordinatorConfig {
            updates_per_snapshot: usize::try_from(updates).unwrap_or(0),
            snapshot_interval_ms: statics
                .integer("share.coordinator.cold.partition.snapshot.interval.ms"),
            prune_interval_ms: statics.integer("share.coordinator.state.topic.prune.interval.ms"),
        }
    }
}

/// The keys of the share coordinator's deadlines.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Timer {
    /// The next check for idle share partitions that keep old records in the log.
    Snapshot,
    /// The next check for redundant records.
    Prune,
    /// Writes the next slice of snapshots or tombstones.
    Slice,
}
