//! ISR maintenance for the partitions that this node leads. Followers read with
//! [`Isolation::Replica`], which promises all lower offsets. The leader proposes ISR changes to the
//! controller, one per partition at a time.
//!
//! Invariants
//! - Each proposal is sent to the shard's owner once and gets one
//!   [`ShardCommand::Altered`](crate::ShardCommand).
//! - A follower's promise counts only for the prefix that it shares with this log.
//! - A leader with an uncommitted hole removes no follower. If it cannot fill the hole, it resigns.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use ottla_log::LogPhase;
use ottla_machine::{Emit, Inspect, LeaderEpoch, Level, NodeId, Now, Spend, Time, sometimes};
use ottla_metadata::config::StaticConfig;
use ottla_metadata::{Image, Partition as Metadata};
use ottla_replica::{Follower, IsrOutcome, Leader, Replica};

use crate::partition::{Partition, Partitions};
use crate::state::throttle::Throttle;
use crate::state::timers::{ShardTimer, ShardTimers};
use crate::{
    Isolation, IsrProposal, REPAIRING_REPLICA, Read, ReadAnswer, ShardEffects, ShardReply, limits,
};

/// Proposes ISR changes for the replicated partitions that this node leads.
#[derive(Clone, Debug, Default)]
pub(crate) struct IsrTracker {
    /// `replica.lag.time.max.ms`.
    max_lag: Duration,
    slots: BTreeSet<u32>,
    /// The slot at which the periodic check resumes.
    next: Option<u32>,
    /// Slots whose last proposal was not granted, each with the end of its backoff.
    backoffs: BTreeMap<u32, Time>,
    /// `leader.replication.throttled.rate`, which limits out-of-sync followers.
    quota: Throttle,
    shrinks: u64,
    expands: u64,
}

impl IsrTracker {
    pub fn start(&mut self, statics: &StaticConfig) {
        let ms = statics.integer("replica.lag.time.max.ms");
        self.max_lag = Duration::from_millis(u64::try_from(ms).unwrap_or(0));
    }

    pub fn reconfigure(&mut self, now: Now, config: &StaticConfig) {
        self.quota
            .configure(now.mono, config, "leader.replication.throttled.rate");
    }

    /// Tracks a partition while this node leads it and it has followers.
    pub fn on_role(
        &mut self,
        now: Now,
        slot: u32,
        partition: &Partition,
        timers: &mut ShardTimers,
    ) {
        if partition.replica().and_then(Replica::leader).is_some() && partition.is_replicated() {
            if self.slots.is_empty() {
                timers.set(ShardTimer::Isr, Some(now.mono.after(self.max_lag / 2)));
            }
            self.slots.insert(slot);
        } else {
            self.slots.remove(&slot);
            self.backoffs.remove(&slot);
        }
    }

    /// Starts the periodic check for lagging followers. Without partitions, the timer stays off
    /// until [`IsrTracker::on_role`] adds one.
    pub fn on_timer(&mut self, now: Now, timers: &mut ShardTimers) {
        if !self.slots.is_empty() {
            self.next = Some(0);
            timers.set(ShardTimer::Isr, Some(now.mono.after(self.max_lag / 2)));
        }
    }

    /// Stops holding the high watermark for a joining follower that has not fetched again.
    pub fn on_joining_timer(&self, now: Now, slot: u32, partitions: &mut Partitions) {
        if let Some(leader) = partitions.get_mut(slot).and_then(Partition::leader_mut) {
            leader.stop_waiting(now.mono);
            partitions.mark_dirty(slot);
        }
    }

    pub fn has_partitions(&self) -> bool {
        !self.slots.is_empty()
    }

    pub fn has_work(&self) -> bool {
        self.next.is_some()
    }

    /// Does one slice of the periodic check.
    pub fn check_some(&mut self, now: Now, partitions: &mut Partitions, fx: &mut ShardEffects) {
        let Some(from) = self.next else {
            return;
        };
        let limit = limits::SLICE.of(fx.switch());
        let slots: Vec<u32> = self.slots.range(from..).take(limit).copied().collect();
        fx.spend(Spend::Partitions, slots.len());
        self.next = slots
            .last()
            .filter(|_| slots.len() == limit)
            .map(|last| last + 1);
        for slot in slots {
            self.maybe_propose(now, slot, partitions, fx);
            if partitions.get(slot).is_some_and(Partition::needs_replay) {
                // Only a fetch ends an abandoned handover, and sessions skip idle partitions.
                partitions.wake_followers(slot, fx);
            }
        }
    }

    /// A follower that has not caught up since this time leaves the ISR.
    pub fn lags_before(&self, now: Now) -> Time {
        Time(now.mono.0.saturating_sub(self.max_lag.as_nanos() as u64))
    }

    /// Checks whether a follower that has just fetched can join the ISR, or has to take over.
    pub fn maybe_expand(
        &self,
        now: Now,
        slot: u32,
        partitions: &mut Partitions,
        follower: NodeId,
        timers: &mut ShardTimers,
        fx: &mut ShardEffects,
    ) {
        let may_resign = partitions[slot].integrity.has_failed_repair();
        if partitions[slot]
            .leader_mut()
            .is_some_and(|leader| may_resign || !is_member(leader, follower))
        {
            self.maybe_propose(now, slot, partitions, fx);
            let until = partitions[slot]
                .leader_mut()
                .and_then(|leader| leader.waits_until());
            timers.set(ShardTimer::Joining(slot), until);
        }
    }

    fn maybe_propose(
        &self,
        now: Now,
        slot: u32,
        partitions: &mut Partitions,
        fx: &mut ShardEffects,
    ) {
        if self
            .backoffs
            .get(&slot)
            .is_some_and(|until| *until > now.mono)
        {
            return;
        }
        let Some(partition) = partitions.credit_followers(slot) else {
            return;
        };
        if let Some(isr) = partition
            .isr_without_blocked_leader()
            .filter(|_| partition.is_open())
        {
            return resign(partition, isr, fx);
        }
        // Without its followers, the leader would commit records that it cannot read.
        let since = match partition.has_uncommitted_holes() {
            true => Time::ZERO,
            false => self.lags_before(now),
        };
        // A log that closes for a move gets a new leader state, which would not know the proposal.
        let log = partition.replica().map(Replica::log);
        let open = log.filter(|it| it.phase() == LogPhase::Open);
        let (id, start) = (partition.id, open.map(|it| it.start_offset()));
        let (Some(leader), Some(start)) = (partition.leader_mut(), start) else {
            return;
        };
        let Some(isr) = leader.propose(since, start) else {
            return;
        };
        sometimes!(fx, "a leader proposed an ISR change");
        let nodes: Vec<String> = isr.iter().map(|it| it.node.to_string()).collect();
        let proposal = IsrProposal {
            partition: id,
            leader_epoch: leader.epoch(),
            partition_epoch: leader.partition_epoch(),
            isr,
        };
        let text = format!(
            "{}: proposing ISR [{}]",
            partition.dir_name,
            nodes.join(", ")
        );
        fx.note(Level::Debug, text);
        fx.reply(ShardReply::Alter(proposal));
    }

    /// Applies the outcome of a proposal. Unless it was granted, the next proposal waits for a
    /// backoff. After an unknown outcome, the timer resends the proposal even if no follower
    /// fetches.
    pub fn on_outcome(
        &mut self,
        now: Now,
        slot: u32,
        leader: &mut Leader,
        outcome: IsrOutcome,
        timers: &mut ShardTimers,
    ) {
        let retry_at = now.mono.after_ms(limits::REPLICATION_BACKOFF_MS);
        if !matches!(outcome, IsrOutcome::Granted(..)) && self.slots.contains(&slot) {
            self.backoffs.insert(slot, retry_at);
        }
        if outcome == IsrOutcome::Unknown {
            timers.set(ShardTimer::Isr, Some(retry_at));
        }
        leader.on_outcome(outcome);
    }

    /// Empties the response to a throttled, out-of-sync follower while the quota is exceeded. Its
    /// watch then fires on the next write.
    pub fn throttle_read(
        &mut self,
        now: Now,
        partition: &Partition,
        read: &Read,
        answer: &mut ReadAnswer,
    ) {
        if let (Isolation::Replica(follower), Some(replica)) = (read.isolation, partition.replica())
            && follower.node != REPAIRING_REPLICA
            && partition
                .settings
                .throttled_leading
                .contains(partition.id.index)
            && replica
                .leader()
                .is_some_and(|leader| !is_member(leader, follower.node))
        {
            match self.quota.exceeded_until(now.mono) {
                Some(_) => {
                    answer.records = Default::default();
                    (answer.next, answer.available) = (read.from, 0);
                }
                None => self.quota.record(now.mono, answer.records.len()),
            }
        }
    }

    /// Counts an ISR change of a partition that `node` leads before and after it.
    pub fn count_change(&mut self, node: NodeId, from: &Metadata, to: &Metadata) {
        if from.leader == node && to.leader == node {
            let exceeds =
                |isr: &[NodeId], other: &[NodeId]| isr.iter().any(|it| !other.contains(it));
            self.shrinks += u64::from(exceeds(&from.isr, &to.isr));
            self.expands += u64::from(exceeds(&to.isr, &from.isr));
        }
    }

    pub fn inspect(&self, out: &mut dyn Inspect) {
        out.counter(
            "kafka_server_replicamanager_isrshrinks_total",
            &[],
            self.shrinks,
        );
        out.counter(
            "kafka_server_replicamanager_isrexpands_total",
            &[],
            self.expands,
        );
    }

    /// Panics unless an open replica that leads followers is checked for their lag.
    pub fn check_replica(&self, slot: u32, partition: &Partition, timers: &ShardTimers) {
        let leads = partition.replica().and_then(Replica::leader).is_some();
        if leads && partition.is_replicated() {
            assert!(
                self.slots.contains(&slot) && timers.has(ShardTimer::Isr),
                "{}: a follower that lags would stay in the ISR",
                partition.dir_name
            );
        }
    }
}

/// Proposes an ISR without the leader, whose hole keeps the followers from catching up.
fn resign(partition: &mut Partition, isr: Vec<NodeId>, fx: &mut ShardEffects) {
    if partition
        .leader_mut()
        .is_some_and(Leader::propose_resignation)
    {
        sometimes!(fx, "a leader with an uncommitted hole resigned");
        let name = &partition.dir_name;
        let text = format!("{name}: resigning, because no follower can pass an uncommitted hole");
        partition.report_once(Level::Warn, text, fx);
        fx.reply(ShardReply::Alter(partition.proposal(isr)));
    }
}

/// The effect of a follower's fetch on the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FetchEffect {
    /// The fetch does not count.
    Ignored,
    /// It is recorded, and the high watermark stays where it is.
    Recorded,
    /// It is recorded, and the high watermark has advanced or producers may be released.
    Progress,
}

/// Records a follower's fetch offset and log start offset.
pub(crate) fn record_fetch(
    now: Now,
    partition: &mut Partition,
    follower: Follower,
    read: &Read,
    image: Option<&Image>,
) -> FetchEffect {
    let Some(replica) = partition.replica_mut() else {
        return FetchEffect::Ignored;
    };
    let counts = is_consistent(replica, read);
    // The controller would reject every proposal with a replaced process, even one that also
    // removes a lagging member.
    let registered = image.and_then(|it| it.broker(follower.node));
    let is_replaced = registered.is_some_and(|it| (0..it.epoch).contains(&follower.epoch));
    if replica.log().phase() != LogPhase::Open || !counts || is_replaced {
        return FetchEffect::Ignored;
    }
    let before = replica.high_watermark();
    let hands_over = replica.leader().and_then(Leader::handover_limit).is_some();
    replica.on_fetch(now, follower, read.from);
    let Some(leader) = replica.leader_mut() else {
        return FetchEffect::Recorded;
    };
    // Forgetting a joining replica may release the high watermark.
    let may_release = hands_over || leader.waits_until().is_some();
    let effect = match leader.high_watermark() > before || may_release {
        true => FetchEffect::Progress,
        false => FetchEffect::Recorded,
    };
    leader.forget_non_members(|node| {
        image.is_some_and(|image| image.broker(node).is_none_or(|it| !it.is_active()))
    });
    leader.on_log_start(follower.node, read.log_start);
    effect
}

fn is_member(leader: &Leader, node: NodeId) -> bool {
    leader.isr().any(|member| member == node)
}

/// Whether the follower's log is a prefix of this one. A log that must be truncated first promises
/// nothing, because its records at those offsets are another leader's.
fn is_consistent(replica: &Replica, read: &Read) -> bool {
    let last = read.last_fetched_epoch;
    let diverges = last != LeaderEpoch::NONE && replica.divergence(last, read.from) != Ok(None);
    replica.validate_epoch(read.current_leader_epoch).is_ok()
        && !diverges
        && replica.log().reaches(read.from)
}
