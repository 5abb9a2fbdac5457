//! Performs the steps that [`ottla_replica::succession`] decides for an elected replica, until it
//! may lead.
//!
//! Invariants
//! - A step is decided only once the fetched records are promised, the markers are durable, and
//!   the filled holes are replayed.
//! - A lost end becomes a hole only beyond the records that the object store has. No follower could
//!   pass that hole, and no accepted loss gives uploaded records up.
//! - Another log's last batch is ignored if it follows a gap and is not committed. Compaction
//!   leaves gaps only between committed batches, so its base offset may be corrupt.

use ottla_log::{Continuity, Log};
use ottla_machine::{Emit, LeaderEpoch, Level, NodeId, Now, Offset, sometimes};
use ottla_protocol::ErrorCode;
use ottla_record::Batches;
use ottla_replica::Promise;
use ottla_replica::succession::{Candidate, Peer, PeerState, Step, Supply, Waiver};

use super::peer::Response;
use super::{Comparison, ComparisonView, Verdict};
use crate::partition::Partition;
use crate::partition::store::Restart;
use crate::partition::truncation::TruncationTarget;
use crate::{FETCH_AT_HOLE, FetchPosition, Fetched, ShardEffects, limits};

/// The progress of completing a log.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Progress {
    /// The log end offset after the last fetch.
    appended: Offset,
    /// Whether a fetch of records is in flight.
    is_fetching: bool,
    /// Whether other replicas have supplied any records.
    has_fetched: bool,
    /// The highest offset below which another replica knows all records to be committed.
    committed: Offset,
    /// The end of a log whose next records are only in the object store.
    restore_near: Option<Offset>,
}

/// Whether the replica is elected, and does not lead yet for lack of a comparison.
pub(super) fn is_needed(view: &ComparisonView<'_>) -> bool {
    let partition = &*view.partition;
    !partition.integrity.may_lead()
        && partition.metadata.leader == partition.node
        && partition.is_open()
        && !partition.awaits_restore()
}

impl Comparison {
    /// Takes the next step. Returns those that the shard has to perform.
    pub(super) fn complete(
        &mut self,
        view: &mut ComparisonView<'_>,
        requests: &mut Vec<(NodeId, FetchPosition)>,
        fx: &mut ShardEffects,
    ) -> Option<Verdict> {
        if self.finds_lost_start(view.partition) {
            return Some(Verdict::FoundHoles);
        }
        if let Some(end) = self.progress.restore_near.take() {
            sometimes!(fx, "an elected replica lacked remote records");
            return Some(Verdict::Restore(Restart::Near(end)));
        }
        let replica = view.partition.replica();
        let replica = replica.expect("an open partition has a log");
        let log = replica.log();
        let end = log.assigned();
        if log.is_marking() || log.needs_replay() {
            return None;
        }
        if self.progress.is_fetching || replica.promised() < self.progress.appended.min(end) {
            return None;
        }
        if std::mem::replace(&mut self.progress.appended, end) > end {
            // A full disk has undone the fetched records.
            (self.peers.values_mut()).for_each(|it| it.set_supply(Supply::Blocked));
        }
        let step = self.next_step(view, log);
        if step == Step::Extend && view.partition.may_find_end_in_store() {
            let text = format!(
                "{}: no replica has the records from offset {end} on, so this replica looks for \
                 them in the object store before it leads",
                view.partition.dir_name
            );
            view.partition.report_once(Level::Warn, text, fx);
            return Some(Verdict::Restore(Restart::AtEnd));
        }
        if let Step::Fetch(node) = step
            && view.partition.partners.admits(node)
            && let Some(peer) = self.peers.get_mut(&node).filter(|it| !it.is_busy)
        {
            peer.is_busy = true;
            self.progress.is_fetching = true;
            requests.push((node, self.position(view.partition, log)));
        }
        self.is_stuck = matches!(step, Step::WaitForSilent | Step::WaitForBlocked(_));
        view.partition.integrity.on_step(step);
        self.perform(step, view.partition, end, fx)
    }

    /// Followers would delete the records before this log's start, which may be a lost segment.
    fn finds_lost_start(&self, partition: &mut Partition) -> bool {
        let log = partition.open_log_mut().expect("a candidate's log is open");
        self.peers.values().any(|peer| match peer.response {
            Response::Log(other) => log.compare_start(other.start..other.end, false),
            _ => false,
        })
    }

    fn next_step(&mut self, view: &ComparisonView<'_>, log: &Log) -> Step {
        let partition = &*view.partition;
        let metadata = &partition.metadata;
        // Without an epoch, the other replica cannot check that its log continues this one.
        let is_checked =
            log.latest_epoch() != LeaderEpoch::NONE || log.assigned() == log.start_offset();
        let mut peers = Vec::new();
        for (&node, probed) in &self.peers {
            let is_eligible = metadata.isr.contains(&node) || metadata.elr.contains(&node);
            let mut state = probed.state(node, self.since, view);
            if let PeerState::Log(other) = &mut state {
                self.progress.committed = self.progress.committed.max(other.high_watermark);
                other.diverges_at = partition.integrity.divergence(node);
                if !is_checked && !is_eligible {
                    other.supply = Supply::Diverged;
                }
            }
            peers.push(Peer {
                node,
                is_eligible,
                state,
            });
        }
        let waiver = partition.integrity.waiver(topic_waiver(partition, log));
        let intact_end = log.holes().next().map_or(log.assigned(), |it| it.start);
        let candidate = Candidate {
            node: partition.node,
            end: log.assigned(),
            committed: self.progress.committed.max(log.high_watermark()),
            unconfirmed_end: log.unconfirmed_end(),
            partners: partition.partners.current(),
            intact_epoch: log.epoch_at(intact_end.plus(-1)),
            holes: &Vec::from_iter(log.holes()),
            guessed_holes: &Vec::from_iter(log.guessed_holes()),
            has_searched: partition.integrity.has_searched(&peers, waiver),
            source: partition.integrity.source().filter(|_| log.is_copying()),
            min_isr: partition.min_insync_replicas(),
            waiver,
            peers: &peers,
        };
        candidate.next_step()
    }

    fn perform(
        &self,
        step: Step,
        partition: &mut Partition,
        end: Offset,
        fx: &mut ShardEffects,
    ) -> Option<Verdict> {
        let name = &partition.dir_name;
        let reason = match step {
            Step::Wait | Step::Fetch(_) => return None,
            Step::Doubt => {
                let log = partition.open_log_mut();
                log.expect("a candidate's log is open").doubt_end();
                return None;
            }
            Step::Search => return Some(Verdict::Search),
            Step::Truncate(end) => return Some(Verdict::Reopen(TruncationTarget::EndAt(end))),
            Step::Restart(at) => return Some(Verdict::Reopen(TruncationTarget::RestartAt(at))),
            Step::Recopy(_, start) => {
                let log = partition.open_log().expect("a candidate's log is open");
                let target = TruncationTarget::Recopy(start.max(log.start_offset()));
                return Some(Verdict::Reopen(target));
            }
            Step::Extend => return Some(Verdict::Reopen(TruncationTarget::Extend)),
            Step::GiveUp(node) => {
                return Some(Verdict::Incomplete(format!(
                    "the log ends at offset {end}, and does not match the committed records of \
                     node {node}"
                )));
            }
            Step::Lead => {
                if self.progress.has_fetched {
                    sometimes!(fx, "an elected replica completed its log from another");
                    let text =
                        format!("fetched the records up to offset {end} from other replicas");
                    fx.note(Level::Info, format!("{name}: {text}"));
                }
                return Some(Verdict::Complete);
            }
            Step::WaitForSilent => "the other replicas have responded. Start them".to_owned(),
            Step::WaitForBlocked(node) => format!("it can fetch them from node {node}"),
        };
        let text = format!(
            "{name}: this replica may lack committed records after offset {end}, and does not \
             lead until {reason}. See ottla topic repair {}",
            partition.topic
        );
        partition.report_once(Level::Warn, text, fx);
        None
    }

    fn position(&self, partition: &Partition, log: &Log) -> FetchPosition {
        FetchPosition {
            partition: partition.id,
            leader_epoch: self.leader_epoch,
            from: log.assigned(),
            last_epoch: match log.assigned() == log.start_offset() {
                true => LeaderEpoch::NONE,
                false => log.latest_epoch(),
            },
            log_start: log.start_offset(),
        }
    }

    /// Appends the records of a response, and updates the knowledge about the replica that sent it.
    pub(super) fn on_records(
        &mut self,
        now: Now,
        node: NodeId,
        from: Offset,
        fetched: Option<&[Fetched]>,
        partition: &mut Partition,
        fx: &mut ShardEffects,
    ) {
        self.progress.is_fetching = false;
        let peer = self.peers.get_mut(&node).expect("the peer was asked");
        let mut parts = fetched.into_iter().flatten();
        let part = parts.find(|it| it.partition == partition.id);
        let is_current = partition.metadata.leader_epoch == self.leader_epoch
            && partition.open_log().is_some_and(|it| it.assigned() == from);
        let (Some(part), Response::Log(source), true) = (part, &mut peer.response, is_current)
        else {
            return peer.set_supply(Supply::Blocked);
        };
        // A replica checks for divergence only among its local records. The store may lack this
        // log's records if they are from a later epoch.
        let latest_epoch = partition.open_log().map(Log::latest_epoch);
        let may_restore = partition.settings.log.tiered && latest_epoch <= Some(source.epoch);
        match part.error {
            None if part.diverging.is_none() => {}
            // Retention has run since the probe.
            Some(ErrorCode::OffsetOutOfRange) if from < part.log_start => {
                source.start = part.log_start;
                return;
            }
            Some(ErrorCode::OffsetMovedToTieredStorage) if may_restore => {
                self.progress.restore_near = Some(source.end);
                return peer.set_supply(Supply::Blocked);
            }
            error => return peer.set_supply(supply_after(error)),
        }
        match partition.continue_from(now, node, part) {
            Continuity::Pending => return,
            // Such a topic would lead with an interrupted copy, which is worse than a deleted key.
            Continuity::Broken if partition.settings.allows_unclean_elections => {}
            Continuity::Broken => {
                source.supply = supply_after_erasure(part, source.end);
                return;
            }
            Continuity::Intact => {}
        }
        let committed = self.progress.committed.max(part.high_watermark);
        let (len, is_misplaced) = placed_prefix(part, from, source.end, committed, fx);
        let replica = partition.replica_mut().expect("the log is open");
        let records = part.records.slice(..len);
        let appended =
            replica.append_as_follower(now, records, self.leader_epoch, part.high_watermark);
        let end = replica.log().assigned();
        self.progress.appended = end;
        self.progress.has_fetched |= from < end;
        if from != end {
            partition.integrity.on_log_continued();
        }
        partition.request_promise(end);
        // The response may have had no space left for this partition.
        let is_empty = (fetched.into_iter().flatten()).all(|it| it.records.is_empty());
        if is_misplaced {
            source.end = end;
        } else if appended.is_err() || is_empty {
            return peer.set_supply(Supply::Blocked);
        }
        if from < end {
            self.peers.values_mut().for_each(|it| it.unblock());
        }
    }
}

/// The meaning of a response with this error, or else with a diverging epoch.
fn supply_after(error: Option<ErrorCode>) -> Supply {
    match error {
        None | Some(ErrorCode::OffsetOutOfRange | ErrorCode::OffsetMovedToTieredStorage) => {
            Supply::Diverged
        }
        Some(FETCH_AT_HOLE) => Supply::Hole,
        Some(ErrorCode::KafkaStorageError) => Supply::Hidden,
        Some(_) => Supply::Blocked,
    }
}

/// The meaning of a response from a log that ends at `end`, and has removed tombstones that the
/// candidate lacks.
fn supply_after_erasure(part: &Fetched, end: Offset) -> Supply {
    match Some(end) < part.erased_offset {
        // That log is an unfinished copy itself, and lacks keys that the candidate may have.
        true => Supply::Diverged,
        false => Supply::Erased,
    }
}

/// The size of the batches to append, and whether the next one has a doubtful base offset.
fn placed_prefix(
    part: &Fetched,
    from: Offset,
    source_end: Offset,
    committed: Offset,
    fx: &ShardEffects,
) -> (usize, bool) {
    let batches = Batches::new(&part.records).map_while(Result::ok);
    let mut expected = from;
    let mut len = 0;
    for batch in batches.take(limits::FETCHED_BATCHES.of(fx.switch())) {
        let follows_gap = expected.0 < batch.header().base_offset;
        expected = Offset(batch.header().next_offset());
        if follows_gap && source_end <= expected && committed < expected {
            return (len, true);
        }
        len += batch.bytes().len();
    }
    (len, false)
}

/// The waiver that follows from the topic's configuration.
fn topic_waiver(partition: &Partition, log: &Log) -> Waiver {
    // Such a topic has promised nothing beyond its last sync.
    let is_relaxed = partition.settings.durability.records == Promise::Written
        && log.unconfirmed_end() <= Some(log.assigned());
    if partition.settings.allows_unclean_elections {
        Waiver::All
    } else if is_relaxed && log.unconfirmed_end().is_some() {
        Waiver::SilentPeers
    } else {
        Waiver::None
    }
}
