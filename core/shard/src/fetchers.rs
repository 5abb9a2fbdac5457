//! Replica fetchers. Each leader has at most one fetch in flight, which covers all local replicas
//! that follow it. Fetched records are written and synced before the next fetch, because a fetch
//! offset promises all records below it.
//!
//! | a leader's fetcher | event | next |
//! |---|---|---|
//! | idle | a partition follows, all fetched records are promised | fetching |
//! | fetching | a response | idle (records are written); partitions with errors back off |
//! | fetching | no response | idle after a backoff |
//!
//! - J1: a fetch offset never exceeds this node's promised offset.
//! - J2: fetched data is dropped if the partition's leader or epoch has changed, or if its log no
//!   longer accepts writes (shutdown or disk failure).
//! - J3: a round lists only partitions that have settled, or started or stopped following, since
//!   the previous round. Idle partitions add no cost.

use std::collections::{BTreeMap, BTreeSet};

use ottla_log::{AppendRejection, Log, RejectionKind};
use ottla_machine::{
    Effects, Emit, LeaderEpoch, Level, NodeId, Now, Offset, Spend, Time, Timers, plant, sometimes,
};
use ottla_protocol::ErrorCode;
use ottla_replica::{Promise, Replica};

use crate::checkpoints::Checkpoints;
use crate::partition::Partition;
use crate::{FetchPosition, FetchRound, Fetched, PartitionId, Shard, ShardReply, Timer, limits};

/// The fetchers, by leader.
#[derive(Clone, Debug, Default)]
pub(crate) struct Fetchers {
    by_leader: BTreeMap<NodeId, Fetcher>,
    following: BTreeMap<u32, NodeId>,
}

#[derive(Clone, Debug, Default)]
struct Fetcher {
    slots: BTreeMap<u32, PartitionId>,
    /// What the next round names (J3).
    changed: BTreeSet<u32>,
    forgotten: BTreeSet<PartitionId>,
    /// What they have written and not promised yet.
    unpromised: BTreeSet<u32>,
    /// The fetch that is under way.
    asked: Option<u64>,
    /// Not before this.
    again_at: Option<Time>,
    /// What the leader has refused is not asked for before then: the others go on.
    resting: Timers<u32>,
}

impl Fetcher {
    /// Whether its leader is to be asked now.
    fn is_due(&self) -> bool {
        let idle = self.asked.is_none() && self.unpromised.is_empty() && self.again_at.is_none();
        idle && self.resting.count() < self.slots.len()
    }

    /// A partition is left out of the fetches until then.
    fn rest(&mut self, slot: u32, until: Time) {
        if let Some(id) = self.slots.get(&slot) {
            self.forgotten.insert(*id);
            self.resting.set(slot, Some(until));
        }
    }

    /// Partitions whose rest is over by then are asked for again.
    fn end_rests(&mut self, by: Time) {
        while let Some(slot) = self.resting.due(by) {
            self.changed.insert(slot);
        }
    }

    /// Pauses that are over by then end. When the next one does.
    fn wake(&mut self, now: Time) -> Option<Time> {
        self.again_at = self.again_at.filter(|at| *at > now);
        self.end_rests(now);
        self.resting.next().into_iter().chain(self.again_at).min()
    }
}

impl Fetchers {
    /// A partition follows this leader from now on.
    fn follow(&mut self, slot: u32, id: PartitionId, leader: NodeId) {
        if self.following.get(&slot) != Some(&leader) {
            self.unfollow(slot);
            self.following.insert(slot, leader);
            self.by_leader
                .entry(leader)
                .or_default()
                .slots
                .insert(slot, id);
        }
    }

    fn unfollow(&mut self, slot: u32) {
        if let Some(fetcher) = self.of(slot) {
            fetcher.forgotten.extend(fetcher.slots.remove(&slot));
            fetcher.changed.remove(&slot);
            fetcher.unpromised.remove(&slot);
            fetcher.resting.set(slot, None);
        }
        self.following.remove(&slot);
    }

    /// Ends all backoffs.
    pub fn rouse(&mut self) {
        let fetchers = self.by_leader.values_mut();
        fetchers.for_each(|it| it.end_rests(Time::NEVER));
    }

    fn of(&mut self, slot: u32) -> Option<&mut Fetcher> {
        self.by_leader.get_mut(self.following.get(&slot)?)
    }
}

impl Shard {
    /// The partition has the role that the image gives it: it follows, if another node leads it.
    pub(crate) fn follow_leader(&mut self, slot: u32) {
        let node = self.node();
        let follows = |partition: &&Partition| {
            let leader = partition.metadata.leader;
            partition.is_open() && leader != node && leader.0 >= 0
        };
        let Some(partition) = self.partitions.get(slot).filter(follows) else {
            return self.follow_nobody(slot);
        };
        let leader = partition.metadata.leader;
        self.fetchers.follow(slot, partition.id, leader);
        if partition.metadata.isr.contains(&node)
            && let Some(fetcher) = self.fetchers.of(slot)
        {
            fetcher.resting.set(slot, None); // producers wait for it now
        }
        self.wait_for_promise(slot);
    }

    /// It does not follow any more: it is gone, or its log is closed.
    pub(crate) fn follow_nobody(&mut self, slot: u32) {
        self.fetchers.unfollow(slot);
    }

    /// A follower's log may have moved: the next fetch says so, and is held up by what is written and not promised (J1).
    pub(crate) fn wait_for_promise(&mut self, slot: u32) {
        let Some(fetcher) = self.fetchers.of(slot) else {
            return;
        };
        fetcher.changed.insert(slot);
        let partition = &mut self.partitions[slot];
        let replica = partition.replica().expect("who follows has a log");
        let end = replica.log().assigned();
        let promised = replica.promised();
        plant!(self.switch, "follower-fetches-before-sync" => let promised = end);
        if promised >= end {
            fetcher.unpromised.remove(&slot);
        } else if fetcher.unpromised.insert(slot) {
            // What is promised once it is written needs no sync.
            if replica.promise() == Promise::Flushed {
                partition.unflushed.want(end);
            }
            self.mark_dirty(slot);
        }
    }

    /// Whether a leader is to be asked at once.
    pub(crate) fn fetch_goes_on(&self) -> bool {
        let mut fetchers = self.fetchers.by_leader.values();
        self.stage == crate::Stage::Running && fetchers.any(Fetcher::is_due)
    }

    /// A partition, if it follows, is not asked for during so many milliseconds.
    pub(crate) fn fetch_later(&mut self, now: Now, slot: u32, pause_ms: i64) {
        if let Some(fetcher) = self.fetchers.of(slot) {
            fetcher.rest(slot, now.mono.after_ms(pause_ms));
            self.fetch_again(now);
        }
    }

    /// A pause is over.
    pub(crate) fn fetch_again(&mut self, now: Now) {
        let fetchers = self.fetchers.by_leader.values_mut();
        let next = fetchers.filter_map(|it| it.wake(now.mono)).min();
        self.schedule.timers.set(Timer::Fetch, next);
    }

    /// Asks each leader that can be asked.
    pub(crate) fn fetch_some(&mut self, fx: &mut Effects<Shard>) {
        if !self.fetch_goes_on() {
            return;
        }
        let leaders: Vec<NodeId> = self.fetchers.by_leader.keys().copied().collect();
        for leader in leaders {
            let number = self.number();
            let fetcher = self.fetchers.by_leader.get_mut(&leader);
            let fetcher = fetcher.expect("it was just named");
            if !fetcher.is_due() {
                continue;
            }
            let changed = std::mem::take(&mut fetcher.changed).into_iter();
            let awake = changed.filter(|slot| !fetcher.resting.has(*slot));
            let wanted = awake.filter_map(|slot| {
                let partition = self.partitions.get(slot)?;
                wanted_by(partition, &self.dirs[partition.dir].checkpoints)
            });
            let wanted: Vec<FetchPosition> = wanted.collect();
            fetcher.asked = Some(number);
            fx.spend(Spend::Partitions, wanted.len());
            fx.reply(ShardReply::Fetch(FetchRound {
                leader,
                number,
                wanted,
                forgotten: std::mem::take(&mut fetcher.forgotten),
            }));
        }
    }

    /// A leader has answered, or has not.
    pub(crate) fn on_fetched(
        &mut self,
        now: Now,
        (leader, number): (NodeId, u64),
        fetched: Option<Vec<Fetched>>,
        fx: &mut Effects<Shard>,
    ) {
        let fetcher = self.fetchers.by_leader.get_mut(&leader);
        let Some(fetcher) = fetcher.filter(|it| it.asked == Some(number)) else {
            return;
        };
        fetcher.asked = None;
        let pause = now.mono.after_ms(limits::FETCH_PAUSE_MS);
        fetcher.again_at = fetched.is_none().then_some(pause);
        let refused = fetched.iter().flatten().filter(|it| it.error.is_some());
        let refused = refused.filter_map(|it| self.by_id.get(&it.partition));
        refused.for_each(|slot| fetcher.rest(*slot, pause));
        self.fetch_again(now);
        for part in fetched.into_iter().flatten() {
            let slot = self.by_id.get(&part.partition).copied();
            let follows = |slot: &u32| {
                let same = self.fetchers.following.get(slot) == Some(&leader);
                let partition = &self.partitions[*slot];
                same && partition.is_open() && partition.metadata.leader_epoch == part.leader_epoch // J2
            };
            match slot.filter(follows) {
                Some(slot) => self.take(now, slot, part, fx),
                None => {
                    sometimes!(fx, "what was fetched was nobody's any more");
                }
            }
        }
        self.rest_held_back(now);
    }

    /// Who is not in sync leaves room for others, if he has to.
    fn rest_held_back(&mut self, now: Now) {
        let Some(until) = self.fetches_rest(now) else {
            return;
        };
        let slots = self.fetchers.following.keys().copied();
        let slots: Vec<u32> = slots.filter(|slot| self.is_held_back(*slot)).collect();
        for slot in slots {
            if let Some(fetcher) = self.fetchers.of(slot) {
                fetcher.rest(slot, until);
            }
        }
        self.fetch_again(now);
    }

    /// What came for one partition.
    fn take(&mut self, now: Now, slot: u32, part: Fetched, fx: &mut Effects<Shard>) {
        if let Some(error) = part.error {
            if is_out_of_range(error) {
                self.on_out_of_range(now, slot, &part, fx);
            }
            return;
        }
        if let Some(parted) = part.diverging {
            plant!(fx, "diverged-log-not-truncated" => return);
            let replica = self.partitions[slot].replica();
            let replica = replica.expect("who follows has a log");
            let end = parts_at(replica.log(), parted);
            plant!(fx, "truncated-to-own-high-watermark" => let end = end.min(replica.high_watermark()));
            return self.cut_log(now, slot, end, fx);
        }
        self.count_fetched(now, slot, part.records.len());
        let partition = &mut self.partitions[slot];
        partition.verifications.on_replicated(&part.records);
        let replica = partition.replica_mut().expect("who follows has a log");
        let durable = replica.promise() == Promise::Flushed;
        let taken = replica.take(now, part.records, part.leader_epoch, part.high_watermark);
        let end = replica.log().assigned();
        match taken {
            Ok(()) => partition.told.clear(),
            Err(refusal) => self.on_bad_batch(now, slot, &refusal, fx),
        }
        if durable {
            self.partitions[slot].unflushed.want(end);
        }
        // A session tells the leader's log start once, and it counts only up to the high watermark that came with it.
        self.advance(now, slot, fx);
        self.follow_start(slot, part.log_start, fx);
        self.mark_dirty(slot);
    }

    /// The leader has sent a batch that cannot be appended. It is fetched again after a backoff,
    /// because it may have been corrupted in transit, or may be deleted on the leader.
    fn on_bad_batch(
        &mut self,
        now: Now,
        slot: u32,
        refusal: &AppendRejection,
        fx: &mut Effects<Shard>,
    ) {
        let is_old_format = refusal.kind == RejectionKind::OldFormat;
        let backoff_ms = match is_old_format {
            true => limits::OLD_FORMAT_BACKOFF_MS,
            false => limits::FETCH_PAUSE_MS,
        };
        self.fetch_later(now, slot, backoff_ms);
        let partition = &mut self.partitions[slot];
        let (name, leader, why) = (
            &partition.dir_name,
            partition.metadata.leader,
            &refusal.message,
        );
        let text = match is_old_format {
            true => format!(
                "{name}: cannot replicate from node {leader}: {why}, and Ottla supports only format 2 (Kafka 0.11 and later). \
                 Delete the old records there (kafka-delete-records.sh), or cancel the reassignment and copy the topic to a new one"
            ),
            false => format!(
                "{name}: rejected a batch from the leader, node {leader}: {why}. The batch will be fetched again. \
                 If this replica stays behind, the leader's files are damaged: stop that node and run ottla check on them"
            ),
        };
        if partition.told != text {
            partition.told.clone_from(&text);
            fx.note(Level::Warn, text);
        }
    }
}

impl Shard {
    /// The leader's log has nothing to do with where this one ends.
    fn on_out_of_range(&mut self, now: Now, slot: u32, part: &Fetched, fx: &mut Effects<Shard>) {
        let log = self.partitions[slot].replica().map(Replica::log);
        let log = log.expect("who follows has a log");
        if log.latest_epoch() > part.leader_epoch {
            // No leader has had such an epoch: no checksum covers it on the disk.
            let (_, end) = log.epoch_end(part.leader_epoch);
            return self.cut_log(now, slot, end.max(log.start_offset()), fx);
        }
        let end = log.assigned();
        if part.log_start > end {
            self.begin_at(now, slot, part.log_start, fx);
        } else if part.log_end >= Offset(0) && part.log_end < end {
            // It leads although it lacked records (`unclean.leader.election.enable`).
            self.cut_log(now, slot, part.log_end, fx);
        }
    }
}

/// What a follower keeps when its leader knows of no later epoch than this one, which ends there: what both have of it. Between them may lie others that the
/// leader has never heard of (KIP-279).
fn parts_at(log: &Log, (epoch, end): (LeaderEpoch, Offset)) -> Offset {
    match log.epoch_end(epoch) {
        (LeaderEpoch::NONE, _) => log.start_offset(),
        (known, own) if known == epoch => own.min(end),
        (_, own) => {
            plant!(log.switch(), "truncated-to-leaders-epoch-end" => return end);
            own
        }
    }
}

/// Whether the leader has no data at the fetch offset, possibly because it was tiered (KIP-405).
pub fn is_out_of_range(error: ErrorCode) -> bool {
    matches!(
        error,
        ErrorCode::OffsetOutOfRange | ErrorCode::OffsetMovedToTieredStorage
    )
}

/// What a follower asks for.
fn wanted_by(partition: &Partition, checkpoints: &Checkpoints) -> Option<FetchPosition> {
    let log = partition.replica().map(Replica::log)?;
    let from = log.assigned().max(log.start_offset());
    Some(FetchPosition {
        partition: partition.id,
        leader_epoch: partition.metadata.leader_epoch,
        from,
        last_epoch: match log.assigned() == log.start_offset() {
            true => LeaderEpoch::NONE,
            false => log.latest_epoch(),
        },
        log_start: match partition.start_before {
            Some((save, before)) if !checkpoints.has_saved(save) => before,
            _ => log.start_offset(),
        },
    })
}
