//! A restarted replica may start to lead without the response of another one, because nothing shows
//! that its disk has lost its last records. If that replica returns with a log that continues the
//! leader's, and the leader has written nothing, the leader is compared again and takes those
//! records. Each replica causes that at most once per leader epoch.
//!
//! Invariants
//! - No record has the leader's epoch yet, so every log that matched the leader's still does.
//! - The leader has acknowledged nothing that relies on its end, so those records are like requests
//!   that arrive late. A standby does: it skips markers, and reports its end to the mirror.

use std::collections::BTreeMap;

use ottla_machine::{LeaderEpoch, NodeId, Offset};

use crate::Read;
use crate::partition::Partition;

/// The replicas that have shown no log to each leader, with its leader epoch, by slot.
#[derive(Clone, Debug, Default)]
pub(crate) struct Latecomers(BTreeMap<u32, (LeaderEpoch, Vec<NodeId>)>);

impl Latecomers {
    /// Handles a comparison that has ended without these replicas.
    pub(super) fn on_complete(&mut self, slot: u32, epoch: LeaderEpoch, missed: Vec<NodeId>) {
        match self.0.get(&slot) {
            Some((known, _)) if *known == epoch => {}
            _ if missed.is_empty() => self.forget(slot),
            _ => _ = self.0.insert(slot, (epoch, missed)),
        }
    }

    pub fn forget(&mut self, slot: u32) {
        self.0.remove(&slot);
    }

    /// Handles a follower's fetch. Returns whether the leader must be compared again.
    pub fn on_fetch(&mut self, slot: u32, partition: &Partition, by: NodeId, read: &Read) -> bool {
        let Some((epoch, missed)) = self.0.get_mut(&slot) else {
            return false;
        };
        let is_current = *epoch == partition.metadata.leader_epoch;
        let is_late = is_current && missed.contains(&by) && continues_log(partition, read);
        if is_late {
            missed.retain(|it| *it != by);
        }
        is_late
    }
}

/// Whether a follower has records after the end of a leader that can still append them.
fn continues_log(partition: &Partition, read: &Read) -> bool {
    let (Some(log), Some(replica)) = (partition.open_log(), partition.replica()) else {
        return false;
    };
    let (metadata, last) = (&partition.metadata, read.last_fetched_epoch);
    // An unclean election has given those records up, and a manifest may have the leader's epoch.
    let settings = &partition.settings;
    let is_clean = metadata.unclean_epoch <= last && !settings.allows_unclean_elections;
    // The leader may have written records and deleted them, together with their epoch.
    let has_deleted_all = Offset(0) < log.start_offset() && log.assigned() <= log.start_offset();
    log.assigned() < read.from
        && read.current_leader_epoch == metadata.leader_epoch
        && (LeaderEpoch(0)..metadata.leader_epoch).contains(&last)
        && log.epoch_end(last).1 == log.assigned()
        && !has_deleted_all
        && is_clean
        && settings.standby_source.is_none()
        && !settings.log.tiered
        && log.holes().next().is_none()
        && replica.leader().is_some()
        && partition.can_reopen()
}
