//! ISR maintenance for the partitions that this node leads. Followers read with
//! [`Isolation::Replica`](crate::Isolation), which promises all lower offsets. The leader proposes
//! ISR changes to the controller, one per partition at a time.
//!
//! - S1: each change is sent to the shard's owner once and gets one
//!   [`ShardCommand::Altered`](crate::ShardCommand).
//! - S2: a follower's promise counts only for the prefix that it shares with this log.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use ottla_machine::{
    Effects, Emit, LeaderEpoch, Level, NodeId, Now, Spend, Time, plant, sometimes,
};
use ottla_replica::{Follower, IsrOutcome, Leader, Replica};

use crate::partition::{Partition, Wait};
use crate::{IsrProposal, PartitionId, Read, Shard, ShardReply, Timer, limits};

/// The partitions with other replicas that this node leads, and where the look at them is.
#[derive(Clone, Debug, Default)]
pub(crate) struct Replicated {
    slots: BTreeSet<u32>,
    /// The next one to look at.
    next: Option<u32>,
    /// The controller has refused an ISR: it is not asked again before then.
    refused: BTreeMap<u32, Time>,
}

impl Shard {
    /// This node leads a partition now, or does not.
    pub(crate) fn leads_for_others(&mut self, now: Now, slot: u32) {
        let leads = |partition: &Partition| {
            let leader = partition.replica().and_then(Replica::leader);
            leader.is_some() && partition.metadata.replicas.len() > 1
        };
        if self.partitions.get(slot).is_some_and(leads) {
            if self.replicated.slots.is_empty() {
                let due = now.mono.after(self.lag() / 2);
                self.schedule.timers.set(Timer::Isr, Some(due));
            }
            self.replicated.slots.insert(slot);
        } else {
            self.replicated.slots.remove(&slot);
            self.replicated.refused.remove(&slot);
        }
    }

    /// `replica.lag.time.max.ms`.
    fn lag(&self) -> Duration {
        let ms = self.statics.integer("replica.lag.time.max.ms");
        Duration::from_millis(u64::try_from(ms).unwrap_or(0))
    }

    /// It is time to look who has fallen behind.
    pub(crate) fn judge_all(&mut self, now: Now) {
        if self.replicated.slots.is_empty() {
            return; // the next one sets the timer
        }
        self.replicated.next = Some(0);
        let due = now.mono.after(self.lag() / 2);
        self.schedule.timers.set(Timer::Isr, Some(due));
    }

    /// Whether the look goes on at once.
    pub(crate) fn judges(&self) -> bool {
        self.replicated.next.is_some()
    }

    /// A slice of the look.
    pub(crate) fn judge_some(&mut self, now: Now, fx: &mut Effects<Shard>) {
        let Some(from) = self.replicated.next else {
            return;
        };
        let most = limits::SLICE.of(self.switch);
        let slots = self.replicated.slots.range(from..).take(most);
        let slots: Vec<u32> = slots.copied().collect();
        fx.spend(Spend::Partitions, slots.len());
        let last = slots.last().filter(|_| slots.len() == most);
        self.replicated.next = last.map(|last| last + 1);
        for slot in slots {
            self.judge(now, slot, fx);
        }
    }

    /// Another replica reads: everything below is promised there, if its log is this one as far as it goes.
    pub(crate) fn on_promise(
        &mut self,
        now: Now,
        slot: u32,
        by: Follower,
        read: &Read,
        fx: &mut Effects<Shard>,
    ) {
        let Some(replica) = self.partitions[slot].replica_mut() else {
            return;
        };
        let counts = agrees(replica, read);
        plant!(fx, "diverged-fetch-counted" => let counts = true);
        if replica.log().phase() != ottla_log::LogPhase::Open || !counts {
            return;
        }
        replica.on_fetch(now, by, read.from);
        self.leave_out(slot);
        let replica = self.partitions[slot].replica_mut();
        if let Some(leader) = replica.and_then(Replica::leader_mut) {
            leader.on_start(by.node, read.log_start);
        }
        let leader = self.partitions[slot].replica().and_then(Replica::leader);
        let isr = leader.map(|leader| leader.isr().any(|it| it == by.node));
        if isr == Some(false) {
            self.judge(now, slot, fx);
            let leader = self.partitions[slot].replica().and_then(Replica::leader);
            let until = leader.and_then(Leader::waits_until);
            self.schedule.timers.set(Timer::Joining(slot), until);
        }
        self.mark_dirty(slot);
        self.answer_deleted(now, slot, fx);
    }

    /// The ISR or the log's start may be another one: replicas that had caught up are read again.
    pub(crate) fn wake_replicas(&mut self, slot: u32, fx: &mut Effects<Shard>) {
        for key in self.partitions[slot].watches.of_replicas() {
            fx.reply(ShardReply::Ready(key));
        }
    }

    /// Replicas whose broker may not be in sync just now are no members to come.
    fn leave_out(&mut self, slot: u32) {
        let Some(image) = &self.image else { return };
        let partition = &mut self.partitions[slot];
        let replicas = partition.metadata.replicas.clone();
        let Some(leader) = partition.replica_mut().and_then(Replica::leader_mut) else {
            return;
        };
        let stays = |node: &NodeId| image.broker(*node).is_none_or(|it| it.is_active());
        let gone = replicas.into_iter().filter(|node| !stays(node));
        gone.for_each(|node| leader.leave_out(node));
    }

    /// Who was about to be in sync has not asked again.
    pub(crate) fn stop_waiting(&mut self, now: Now, slot: u32) {
        let replica = self
            .partitions
            .get_mut(slot)
            .and_then(Partition::replica_mut);
        if let Some(leader) = replica.and_then(Replica::leader_mut) {
            leader.stop_waiting(now.mono);
            self.mark_dirty(slot);
        }
    }

    /// Another copy has deleted something, or is waited for no more.
    pub(crate) fn answer_deleted(&mut self, now: Now, slot: u32, fx: &mut Effects<Shard>) {
        let replica = self.partitions.get(slot).and_then(Partition::replica);
        let low = replica.and_then(Replica::leader).map(Leader::low_watermark);
        let deleted = |wait| matches!(wait, Wait::Deleted(to) if low >= Some(to));
        self.ask_again(now, slot, deleted, fx);
    }

    /// Asks for another ISR, if this one is not right.
    fn judge(&mut self, now: Now, slot: u32, fx: &mut Effects<Shard>) {
        let since = Time(now.mono.0.saturating_sub(self.lag().as_nanos() as u64));
        let refused = self.replicated.refused.get(&slot);
        let rests = refused.is_some_and(|until| *until > now.mono);
        let Some(partition) = self.partitions.get_mut(slot).filter(|_| !rests) else {
            return;
        };
        let (id, name) = (partition.id, partition.dir_name.clone());
        let start = partition.replica().map(|it| it.log().start_offset());
        let leader = partition.replica_mut().and_then(Replica::leader_mut);
        let (Some(leader), Some(start)) = (leader, start) else {
            return;
        };
        let Some(isr) = leader.propose(since, start) else {
            return;
        };
        sometimes!(fx, "a leader asked for another ISR");
        let nodes: Vec<String> = isr.iter().map(|it| it.node.to_string()).collect();
        let text = format!("{name}: in sync are nodes {}", nodes.join(", "));
        fx.note(Level::Debug, text);
        fx.reply(ShardReply::Alter(IsrProposal {
            partition: id,
            leader_epoch: leader.epoch(),
            partition_epoch: leader.partition_epoch(),
            isr,
        }));
    }

    /// What became of an ISR that was wanted. Unless it was granted, the controller is asked again after a pause; where nobody knows, unasked.
    pub(crate) fn on_altered(
        &mut self,
        now: Now,
        id: PartitionId,
        epoch: LeaderEpoch,
        answer: IsrOutcome,
        fx: &mut Effects<Shard>,
    ) {
        let Some(slot) = self.by_id.get(&id).copied() else {
            return;
        };
        let replica = self.partitions[slot].replica_mut();
        let leader = replica.and_then(Replica::leader_mut);
        let Some(leader) = leader.filter(|leader| leader.epoch() == epoch) else {
            return;
        };
        let soon = now.mono.after_ms(limits::FETCH_PAUSE_MS);
        let granted = matches!(answer, IsrOutcome::Granted(..));
        if !granted && self.replicated.slots.contains(&slot) {
            self.replicated.refused.insert(slot, soon);
        }
        if answer == IsrOutcome::Unknown {
            self.schedule.timers.set(Timer::Isr, Some(soon));
        }
        leader.on_altered(answer);
        self.mark_dirty(slot);
        self.answer_deleted(now, slot, fx);
    }
}

/// S2: of a log that has to be cut first nothing counts. What it has at those offsets is another leader's.
fn agrees(replica: &Replica, read: &Read) -> bool {
    let last = read.last_fetched_epoch;
    let parts = last != LeaderEpoch::NONE && replica.divergence(last, read.from) != Ok(None);
    replica.validate_epoch(read.current_leader_epoch).is_ok()
        && !parts
        && replica.log().reaches(read.from)
}
