//! Fills the holes of open logs, one log at a time.
//!
//! A log keeps its role and serves its intact records, while `attempt` finds the missing batches
//! (`search`) and writes them (`copy`). If the batches of a compacted log do not fit, the replica
//! is given up as lost (`opener::lost`). `incidents` records all of this, and `strays` removes the
//! old directories.
//!
//! Invariants
//! - An open replica is given up only if an in-sync or eligible replica has just shown that it has
//!   intact batches for all committed offsets.
//! - Attempts never stop while a replicated log has holes, because another replica may return.
//! - A log is unrepairable only if its last attempt has asked every replica for every known hole.
//! - A loss is accepted only after the repair has failed, and only on an operator's request.

mod attempt;
mod copy;
mod incidents;
mod search;
mod strays;

use ottla_machine::{
    DiskOutput, Emit, Fault, Inspect, LeaderEpoch, Level, NodeId, Now, Offset, Time,
};
use ottla_metadata::Image;

pub(crate) use strays::Strays;

use crate::log_dirs::log_dir::LogDirs;
use crate::partition::{FailedRepair, Partition, Partitions};
use crate::state::operations::Operations;
use crate::state::timers::{ShardTimer, ShardTimers};
use crate::{PartitionId, RepairResponse, ShardEffects, limits};
use attempt::{Attempt, AttemptContext, AttemptEnd};
use incidents::Incidents;

/// A request to another subsystem.
pub(crate) enum RepairAction {
    /// The corruption in this slot's log has changed, or cannot be repaired.
    ResumeCoordinator(u32),
    /// The replica in this slot must be replaced, because this node has an intact one.
    Replace(u32, NodeId),
    /// A write has failed in this log directory.
    TakeOffline(usize),
}

#[derive(Clone, Debug)]
struct Running {
    id: PartitionId,
    slot: u32,
    generation: u32,
    dir: usize,
    started: Time,
    /// The partition's leader epoch at that time.
    leader_epoch: LeaderEpoch,
    /// The incident's number of findings at that time.
    findings: u64,
    attempt: Attempt,
}

impl Running {
    /// The time of the next attempt, if this one fails after that many others.
    fn retry_at(&self, now: Now, partition: &Partition, failures: u32) -> Time {
        // An operator has accepted a loss that this attempt could not give up yet.
        let backoff_ms = match partition.accepts_loss && !self.attempt.accepts_loss {
            true => limits::REPLICATION_BACKOFF_MS,
            false => limits::REPAIR_BACKOFF_MS << failures.min(limits::REPAIR_DOUBLINGS),
        };
        let at = now.mono.after_ms(backoff_ms);
        match self.attempt.is_auditing() {
            true => at.after(now.mono.since(self.started) * limits::RETRY_PAUSE_FACTOR),
            false => at,
        }
    }
}

/// The incidents, and the attempt in progress.
#[derive(Clone, Debug, Default)]
pub(crate) struct Repairs {
    incidents: Incidents,
    running: Option<Running>,
}

impl Repairs {
    /// Records a replica that is corrupt or lost. Every detection ends here.
    pub fn on_found(
        &mut self,
        now: Now,
        partition: &Partition,
        why: &str,
        timers: &mut ShardTimers,
    ) {
        self.incidents.on_found(partition, why);
        timers.set(ShardTimer::Repair, Some(now.mono));
    }

    /// Brings a replica's next attempt forward, because a candidate or an operator waits for it.
    pub fn hurry(&mut self, now: Now, id: PartitionId, timers: &mut ShardTimers) {
        let soon = now.mono.after_ms(limits::REPLICATION_BACKOFF_MS);
        if let Some(incident) = self.incidents.open.get_mut(&id)
            && soon < incident.retry_at
        {
            incident.retry_at = soon;
            timers.set(ShardTimer::Repair, Some(now.mono));
        }
    }

    /// Whether an attempt is using this replica's log.
    pub fn is_running(&self, id: PartitionId) -> bool {
        self.running.as_ref().is_some_and(|it| it.id == id)
    }

    /// The slot in whose directory an attempt has a disk operation in flight.
    pub fn busy_slot(&self) -> Option<u32> {
        let running = self.running.as_ref().filter(|it| it.attempt.uses_files());
        running.map(|it| it.slot)
    }

    pub fn inspect(&self, out: &mut dyn Inspect) {
        self.incidents.inspect(out);
    }
}

/// The repairs, with the shared state that they need.
pub(crate) struct Repairer<'a> {
    pub state: &'a mut Repairs,
    pub partitions: &'a mut Partitions,
    pub dirs: &'a LogDirs,
    pub operations: &'a mut Operations,
    pub timers: &'a mut ShardTimers,
    pub image: Option<&'a Image>,
    /// The slot whose files are being copied to another log directory.
    pub moving: Option<u32>,
}

impl Repairer<'_> {
    /// Updates the incidents, and starts or continues an attempt.
    pub fn on_timer(&mut self, now: Now, fx: &mut ShardEffects) -> Option<RepairAction> {
        let ids = Vec::from_iter(self.state.incidents.open.keys().copied());
        // The longest wait goes first, so that hopeless attempts starve no other.
        let due = ids.into_iter().filter_map(|id| self.review(id, fx)).min();
        if let Some((_, slot)) = due.filter(|(at, _)| *at <= now.mono)
            && self.state.running.is_none()
        {
            self.begin(now, slot);
        }
        self.state.incidents.publish(fx);
        let running = self.state.running.as_ref();
        if running.is_some_and(|it| it.attempt.needs_polling()) {
            return self.step(now, fx, Attempt::poll);
        }
        self.schedule(now);
        None
    }

    fn schedule(&mut self, now: Now) {
        let delay_ms = match &self.state.running {
            Some(running) if running.attempt.needs_polling() => limits::REPAIR_POLL_MS,
            None if self.state.incidents.open.is_empty() => return,
            _ => limits::REPAIR_BACKOFF_MS,
        };
        (self.timers).set(ShardTimer::Repair, Some(now.mono.after_ms(delay_ms)));
    }

    /// Updates an incident from its replica's state. Returns the time and the slot of its next
    /// attempt, if it needs one.
    fn review(&mut self, id: PartitionId, fx: &mut ShardEffects) -> Option<(Time, u32)> {
        let incidents = &mut self.state.incidents;
        let slot = self.partitions.slot_of(id);
        let Some(slot) = slot.filter(|it| !self.dirs[self.partitions[*it].dir].offline) else {
            incidents.open.remove(&id);
            return None;
        };
        let partition = &self.partitions[slot];
        let incident = incidents.open.get_mut(&id)?;
        if partition.is_damaged() {
            incident.needs_operator = other_candidates(partition).next().is_none();
            return None;
        }
        let log = partition.open_log()?;
        if log.holes().next().is_some() {
            // The only replica has nothing more to try.
            let is_final = !partition.is_replicated() && partition.searched.is_some();
            let has_work = !is_final || partition.accepts_loss;
            let can_start = self.moving != Some(slot) && !self.dirs[partition.dir].stalled;
            return (has_work && can_start).then_some((incident.retry_at, slot));
        }
        incident.needs_operator = partition.awaits_replicas;
        let is_restored = !incident.is_lost || partition.metadata.isr.contains(&partition.node);
        let is_running = self.state.running.as_ref().is_some_and(|it| it.id == id);
        if !is_running && is_restored && !partition.awaits_replicas {
            incidents.on_intact(id, fx);
        }
        let partition = &mut self.partitions[slot];
        partition.failed_repair = None;
        partition.accepts_loss = false;
        if std::mem::take(&mut partition.has_holes) {
            // A follower may join the ISR now.
            self.partitions.mark_dirty(slot);
        }
        None
    }

    fn begin(&mut self, now: Now, slot: u32) {
        let partition = &self.partitions[slot];
        let metadata = &partition.metadata;
        let is_up = |node: &NodeId| {
            let broker = self.image.and_then(|it| it.broker(*node));
            *node != partition.node && broker.is_some_and(|it| it.is_active())
        };
        let mut peers = Vec::from_iter(metadata.replicas.iter().copied().filter(is_up));
        peers.sort_by_key(|it| !metadata.isr.contains(it));
        let silent = metadata.replicas.iter().filter(|it| !is_up(it));
        let mut attempt = Attempt::new(partition.id, partition.dir, peers);
        attempt.eligible.extend(other_candidates(partition));
        // The first responses may lack the batches, because a follower lags or is being repaired.
        if limits::REPAIR_ATTEMPTS <= self.state.incidents.open[&partition.id].failures + 1 {
            let committed = partition
                .replica()
                .map_or(Offset(0), |it| it.high_watermark());
            attempt.auditable.extend(replacements(partition, committed));
        }
        let awaits_store = partition.may_write_manifest()
            && partition.open_log().is_some_and(|it| it.awaits_cover());
        let has_tried_all = partition.failed_repair.is_some() && !awaits_store;
        attempt.accepts_loss = partition.accepts_loss && has_tried_all;
        attempt.silent.extend(silent);
        self.state.running = Some(Running {
            id: partition.id,
            slot,
            generation: self.partitions.generation(slot),
            dir: partition.dir,
            started: now.mono,
            leader_epoch: metadata.leader_epoch,
            findings: self.state.incidents.open[&partition.id].findings,
            attempt,
        });
        // Only a durable segment is replaced.
        let partition = &mut self.partitions[slot];
        let written = partition.open_log().map(|it| it.written());
        partition
            .unflushed
            .want(written.expect("an attempt starts on an open log"));
    }

    /// Handles the response to the attempt's fetch.
    pub fn on_fetched(
        &mut self,
        now: Now,
        response: RepairResponse,
        fx: &mut ShardEffects,
    ) -> Option<RepairAction> {
        self.step(now, fx, |attempt, cx| attempt.on_fetched(response, cx))
    }

    /// Handles the completion of the attempt's disk operation.
    pub fn on_done(
        &mut self,
        now: Now,
        result: Result<DiskOutput, Fault>,
        fx: &mut ShardEffects,
    ) -> Option<RepairAction> {
        let step = self.state.running.as_mut()?.attempt.complete(result);
        self.step(now, fx, |attempt, cx| attempt.on_copy_step(step, cx))
    }

    /// Lets the attempt handle an event, or abandons it if its log has closed.
    fn step(
        &mut self,
        now: Now,
        fx: &mut ShardEffects,
        handle: impl FnOnce(&mut Attempt, &mut AttemptContext<'_>) -> Option<AttemptEnd>,
    ) -> Option<RepairAction> {
        let mut running = self.state.running.take()?;
        let is_online = !self.dirs[running.dir].offline;
        let is_current = is_online && self.partitions.is_current(running.slot, running.generation);
        let log = self
            .partitions
            .get_mut(running.slot)
            .and_then(Partition::open_log_mut);
        let mut action = None;
        if let (Some(log), true) = (log, is_current) {
            let operations = &mut *self.operations;
            let mut cx = AttemptContext {
                log,
                operations,
                fx,
            };
            let end = handle(&mut running.attempt, &mut cx);
            self.partitions.mark_dirty(running.slot);
            match end {
                None => self.state.running = Some(running),
                Some(end) => action = self.on_end(now, &running, end, fx),
            }
        } else if is_online {
            running.attempt.discard_copy(false, self.operations, fx);
        }
        match self.state.running {
            Some(_) => self.schedule(now),
            // Another log may be due.
            None => (self.timers).set(ShardTimer::Repair, Some(now.mono.after_ms(1))),
        }
        action
    }

    fn on_end(
        &mut self,
        now: Now,
        running: &Running,
        end: AttemptEnd,
        fx: &mut ShardEffects,
    ) -> Option<RepairAction> {
        let partition = &mut self.partitions[running.slot];
        match end {
            AttemptEnd::DiskFailed => return Some(RepairAction::TakeOffline(running.dir)),
            // A replica that refuses to truncate has records that the audited one lacks.
            AttemptEnd::Audited(node, end)
                if replacements(partition, end).any(|it| *it == node)
                    && partition.refused_truncation_in.is_none()
                    && !partition.may_complete_leader()
                    && self.moving != Some(running.slot) =>
            {
                return Some(RepairAction::Replace(running.slot, node));
            }
            AttemptEnd::Audited(..) | AttemptEnd::Done => {}
        }
        let attempt = &running.attempt;
        let is_given_up = partition.accepts_loss || attempt.accepts_loss;
        let incident = self.state.incidents.open.get_mut(&running.id)?;
        incident.has_replaced_segment |= attempt.has_replaced_segment;
        incident.has_lost_records |= attempt.has_replaced_segment && attempt.accepts_loss;
        // A hole that was found during the attempt has not been tried.
        let has_tried_all = !attempt.is_incomplete && incident.findings == running.findings;
        if has_tried_all {
            let with_divergence = |it: &NodeId| (*it, attempt.diverged.get(it).copied());
            let responded = attempt
                .peers
                .iter()
                .filter(|it| !attempt.silent.contains(it));
            partition.searched = Some(responded.map(with_divergence).collect());
            partition.searched_in = running.leader_epoch;
            partition.accepts_loss &= !attempt.accepts_loss;
        }
        if partition.open_log()?.holes().next().is_none() {
            incident.failures = 0;
            self.review(running.id, fx);
        } else {
            // While attempts fill some holes, an operator must not be told to give up the others.
            if attempt.has_replaced_segment {
                incident.failures = 0;
            }
            incident.retry_at = running.retry_at(now, partition, incident.failures);
            incident.failures += 1;
            let is_final = !partition.is_replicated() && partition.searched.is_some();
            if is_final || limits::REPAIR_ATTEMPTS <= incident.failures {
                // An operator can still accept the batches that do not fit.
                let may_return = attempt.silent.iter().any(|it| *it != partition.node)
                    || !attempt.different.is_empty()
                    || attempt.has_unused_batches;
                partition.failed_repair = Some(match may_return || !has_tried_all {
                    true => FailedRepair::Inconclusive,
                    false => FailedRepair::Unrepairable,
                });
                partition.failed_repair_in = running.leader_epoch;
                if !std::mem::replace(&mut incident.needs_operator, true) && !is_given_up {
                    report_unrepairable(partition, attempt, fx);
                }
            }
        }
        self.state.incidents.publish(fx);
        Some(RepairAction::ResumeCoordinator(running.slot))
    }
}

/// The other replicas that have all committed records.
fn other_candidates(partition: &Partition) -> impl Iterator<Item = &NodeId> {
    let metadata = &partition.metadata;
    let candidates = metadata.isr.iter().chain(&metadata.elr);
    candidates.filter(|it| **it != partition.node)
}

/// The replicas whose log may replace this one after an audit up to `end`. An ELR member may have
/// lost later records that are committed too.
fn replacements(partition: &Partition, end: Offset) -> impl Iterator<Item = &NodeId> {
    let audit_covers_all = partition.open_log().is_some_and(|it| it.assigned() <= end);
    other_candidates(partition)
        .filter(move |it| audit_covers_all || partition.metadata.isr.contains(it))
}

fn report_unrepairable(partition: &Partition, attempt: &Attempt, fx: &mut ShardEffects) {
    let remedy = match partition.is_replicated() {
        true if !attempt.different.is_empty() => {
            "the other replicas' batches do not fit, and none of them has an intact log to copy. \
                 The node keeps trying, so start the other replicas"
        }
        true => {
            "no reachable replica has those records intact, or the disk is full. The node keeps \
                 trying, so start the other replicas"
        }
        false => "the partition has no other replica. Restore its directory from a backup",
    };
    let text = format!(
        "{}: cannot fill the holes in the log, and serves only the other records: {remedy}, or \
         give the records up with ottla topic repair {} --accept-loss",
        partition.dir_name, partition.topic
    );
    fx.note(Level::Error, text);
}
