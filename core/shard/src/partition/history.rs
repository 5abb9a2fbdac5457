//! Applies a partition's new metadata, and remembers the facts that only earlier metadata had.

use std::sync::Arc;

use ottla_machine::{LeaderEpoch, Time};
use ottla_metadata::Partition as Metadata;

use super::Partition;

/// The facts that the current metadata does not show.
#[derive(Clone, Copy, Debug)]
pub(super) struct MetadataHistory {
    /// The leader epoch in which the partition was created.
    first_epoch: LeaderEpoch,
    left_isr_at: Option<Time>,
}

impl MetadataHistory {
    pub fn new(first_epoch: LeaderEpoch) -> MetadataHistory {
        MetadataHistory {
            first_epoch,
            left_isr_at: None,
        }
    }
}

impl Partition {
    /// Replaces the metadata, and returns the previous one. An open replica then has to take its
    /// role.
    pub fn update_metadata(&mut self, now: Time, metadata: Arc<Metadata>) -> Arc<Metadata> {
        let before = std::mem::replace(&mut self.metadata, metadata);
        let after = &self.metadata;
        if before.leader_epoch != after.leader_epoch {
            self.integrity.on_new_epoch();
        }
        if before.leader != after.leader {
            self.history.left_isr_at = None;
        } else if before.isr.contains(&self.node) && !after.isr.contains(&self.node) {
            self.history.left_isr_at = Some(now);
        }
        before
    }

    /// Whether the partition has had no election since its creation.
    pub fn is_in_first_epoch(&self) -> bool {
        self.metadata.leader_epoch == self.history.first_epoch
    }

    /// When the replica left the ISR of the current leader, if this process has seen that.
    pub fn left_isr_at(&self) -> Option<Time> {
        self.history.left_isr_at
    }
}
