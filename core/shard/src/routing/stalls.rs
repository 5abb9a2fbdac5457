//! Prepares the handover of leaderships while a log directory is stalled. The shard's owner calls
//! this at each stall check, and sends the requests to the controller.

use ottla_machine::Now;

use crate::partition::Partition;
use crate::{PartitionId, Shard, ShardEffects};

impl Shard {
    /// Queues an operation behind the driver's own reads, so that the owner notices if they hang.
    pub fn probe_dirs(&mut self, fx: &mut ShardEffects) {
        self.disk_space.probe(&self.dirs, &mut self.operations, fx);
    }

    /// Returns the partitions in stalled directories that can safely get another leader now.
    pub fn hand_over_stalled(&mut self, now: Now, fx: &mut ShardEffects) -> Vec<PartitionId> {
        let mut slots = self.led_slots(|it| self.dirs[it.dir].stalled);
        slots.retain(|slot| self.prepare_handover(now, *slot, fx));
        self.on_handover_requested(&slots);
        slots.iter().map(|slot| self.partitions[*slot].id).collect()
    }

    /// Returns whether the broker can safely be fenced now, which ends all of its leaderships.
    pub fn hand_over_all(&mut self, now: Now, fx: &mut ShardEffects) -> bool {
        // A stalled partition without other replicas returns with its disk, fenced or not.
        let slots = self.led_slots(|it| it.is_replicated() || !self.dirs[it.dir].stalled);
        let mut is_safe = true;
        for slot in &slots {
            // The image may be too old to show an earlier handover.
            let leader = self.partitions[*slot].leader_mut();
            let is_requested = leader.is_some_and(|it| it.is_handover_requested());
            is_safe &= self.prepare_handover(now, *slot, fx) || is_requested;
        }
        if is_safe {
            self.on_handover_requested(&slots);
        }
        is_safe
    }

    fn led_slots(&self, selects: impl Fn(&Partition) -> bool) -> Vec<u32> {
        let all = self.partitions.iter();
        all.filter(|(_, it)| it.metadata.leader == it.node && !it.leaving && selects(it))
            .map(|(slot, _)| slot)
            .collect()
    }

    fn prepare_handover(&mut self, now: Now, slot: u32, fx: &mut ShardEffects) -> bool {
        // An abandoned handover releases producers.
        self.partitions.mark_dirty(slot);
        // Fetch sessions skip idle partitions, whose followers would look silent.
        self.partitions.wake_followers(slot, fx);
        let partition = &mut self.partitions[slot];
        match partition.replica_mut().filter(|it| it.leader().is_some()) {
            Some(replica) => replica.prepare_handover(now),
            // The log is not open, so it accepts neither records nor fetches.
            None => partition.metadata.isr.len() > 1,
        }
    }

    fn on_handover_requested(&mut self, slots: &[u32]) {
        for slot in slots {
            if let Some(leader) = self.partitions[*slot].leader_mut() {
                leader.on_handover_requested();
            }
        }
    }
}
