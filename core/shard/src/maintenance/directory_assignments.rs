//! Reports replica directory assignments to the controller until the metadata reflects them
//! (KIP-858). A replica may be in a different log directory than recorded, or lost. A lost replica
//! leaves the ISR and ELR, and another replica leads.

use std::collections::BTreeMap;

use ottla_machine::{CollectBTree, Now};
use ottla_protocol::Uuid;

use crate::log_dirs::log_dir::LogDirs;
use crate::partition::{Partition, Partitions};
use crate::state::timers::{ShardTimer, ShardTimers};
use crate::{ShardEffects, ShardReply, limits};

/// The replicas whose directory assignment may be wrong.
#[derive(Clone, Debug, Default)]
pub(crate) struct DirectoryAssignments {
    /// The directory id last reported for each slot.
    reported: BTreeMap<u32, Uuid>,
    due: bool,
}

impl DirectoryAssignments {
    /// Schedules a report for a replica that was opened or lost, if the metadata disagrees.
    pub fn check(&mut self, slot: u32, partition: &Partition, dirs: &LogDirs) {
        if let Some(dir) = partition.unreported_dir(dirs) {
            self.due |= self.reported.insert(slot, dir) != Some(dir);
        }
    }

    /// Schedules a resend, because the controller may not have received the assignments.
    pub fn on_timer(&mut self) {
        self.due = true;
    }

    /// Sends a due report without delay: the next broker to use these directories may depend on it.
    pub fn report(
        &mut self,
        now: Now,
        partitions: &Partitions,
        dirs: &LogDirs,
        timers: &mut ShardTimers,
        fx: &mut ShardEffects,
    ) {
        if !std::mem::take(&mut self.due) {
            return;
        }
        let slots = std::mem::take(&mut self.reported).into_keys();
        self.reported = slots
            .filter_map(|slot| Some((slot, partitions.get(slot)?.unreported_dir(dirs)?)))
            .collect_btree();
        if !self.reported.is_empty() {
            let assignments = self
                .reported
                .iter()
                .map(|(slot, dir)| (partitions[*slot].id, *dir));
            fx.reply(ShardReply::Placed(assignments.collect()));
            timers.set(
                ShardTimer::Assignments,
                Some(now.mono.after_ms(limits::ASSIGNMENT_RESEND_MS)),
            );
        }
    }
}
