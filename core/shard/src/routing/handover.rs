//! Finds the roles that this node should give up or take over while a disk is stalled or full, or a
//! leader is unreachable. The shard's owner calls this periodically, and sends the requests to the
//! controller.
//!
//! - Minimum ISR: only a stalled leader leaves an ISR that would become too small. Writes would not
//!   resume, and DeleteRecords, which frees a full disk, would stop too.
//! - No flapping: a follower replaces only a leader with which it was in sync. The old leader has
//!   to reach its successor before it can do the same.

use ottla_machine::{Now, sometimes};

use crate::partition::Partition;
use crate::{IsrProposal, Shard, ShardEffects, UnreachableLeader, limits};

impl Shard {
    /// Whether this node leads a partition that another node could take over.
    pub fn leads_replicated_partition(&self) -> bool {
        self.isr.has_partitions()
    }

    /// Proposes to leave each partition on a stalled or full disk that can safely get another
    /// leader now.
    pub fn resignations(&mut self, now: Now, fx: &mut ShardEffects) -> Vec<IsrProposal> {
        let mut slots = self.led_slots(|it| {
            let dir = &self.dirs[it.dir];
            dir.stalled || dir.full.is_some() && has_spare_replica(it)
        });
        slots.retain(|slot| self.prepare_handover(now, *slot, fx));
        self.on_handover_requested(&slots);
        let ready = slots.iter().map(|slot| &self.partitions[*slot]);
        ready.map(leave).collect()
    }

    /// Proposes to leave each ISR in which this follower holds up producers. If that ISR would
    /// become too small and only the leader is at fault, proposes to replace the leader instead.
    pub fn follower_proposals(&self, unreachable: &[UnreachableLeader]) -> Vec<IsrProposal> {
        let has_bad_disk = |dir: usize| self.dirs[dir].stalled || self.dirs[dir].full.is_some();
        let mut proposals = Vec::new();
        if unreachable.is_empty() && !(0..self.dirs.len()).any(has_bad_disk) {
            return proposals;
        }
        for (slot, partition) in self.partitions.iter() {
            let metadata = &partition.metadata;
            if partition.leaving || !metadata.has_leader() || metadata.leader == partition.node {
                continue;
            }
            let dir = &self.dirs[partition.dir];
            // An idle replica on a full disk delays no producer, and still follows deletions.
            let cannot_store = dir.stalled || dir.full.is_some() && !self.fetchers.fetches(slot);
            let key = self.fetchers.key_of(slot);
            let outage = (unreachable.iter()).find(|it| Some((it.leader, it.fetcher)) == key);
            if metadata.isr.contains(&partition.node) && has_spare_replica(partition) {
                if cannot_store || outage.is_some() {
                    proposals.push(leave(partition));
                }
            } else if !has_bad_disk(partition.dir)
                && outage.is_some_and(|it| may_take_over(partition, it))
            {
                proposals.push(partition.proposal([partition.node]));
            }
        }
        proposals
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
        sometimes!(fx, "a leader prepared a handover");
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

/// Whether producers can continue if one member leaves the ISR.
fn has_spare_replica(partition: &Partition) -> bool {
    partition.metadata.isr.len() > partition.min_insync_replicas().max(1)
}

/// Whether this follower was in sync until the outage, and still has all committed records. One
/// that returns later would discard what the leader has acknowledged with `acks=1` meanwhile.
fn may_take_over(partition: &Partition, outage: &UnreachableLeader) -> bool {
    let metadata = &partition.metadata;
    let left_in_outage = partition
        .left_isr_at()
        .is_some_and(|at| outage.since <= at.after_ms(limits::OUTAGE_DETECTION_MS));
    metadata.isr.contains(&partition.node)
        || left_in_outage && metadata.isr.len() == 1 && metadata.elr.contains(&partition.node)
}

/// The current ISR without this node.
fn leave(partition: &Partition) -> IsrProposal {
    let members = partition.metadata.isr.iter().copied();
    partition.proposal(members.filter(|it| *it != partition.node))
}
