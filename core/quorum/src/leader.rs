//! The leader's term: opens the epoch, appends the controller's records, and advances the high
//! watermark.

use bytes::Bytes;
use ottla_log::Origin;
use ottla_machine::{Emit, LeaderEpoch, NodeId, Now, Offset, shrink, sometimes};
use ottla_protocol::Uuid;
use ottla_record::{Builder, BuilderSettings, control_batch};

use crate::committed::Anchor;
use crate::raft::role::RaftRole;
use crate::startup::QuorumStage;
use crate::voter_set::{Voter, leader_change};
use crate::{CommittedBatch, KRAFT_VERSION, Quorum, QuorumEvent, SnapshotId, limits};

/// Why the controller's records were not appended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AppendError {
    /// This node does not lead.
    NotLeader,
    /// Atomic records do not fit into one batch.
    TooLarge,
    /// The disk is full.
    Full,
}

/// One replica of the metadata log, as DescribeQuorum shows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Replica {
    /// The node id.
    pub id: NodeId,
    /// The id of its metadata directory.
    pub directory_id: Uuid,
    /// The log end offset, or -1 if it is unknown.
    pub log_end_offset: Offset,
    /// The wall time of the last fetch in milliseconds; -1 if unknown, and for this node.
    pub last_fetch_ms: i64,
    /// The wall time at which it was last caught up, in the same form.
    pub last_caught_up_ms: i64,
}

/// The quorum, as DescribeQuorum shows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct View {
    /// The leader.
    pub leader: Option<NodeId>,
    /// The epoch.
    pub epoch: LeaderEpoch,
    /// The offset after the last committed record.
    pub high_watermark: Offset,
    /// The voters, with this node first if it is one. Only the leader lists the others.
    pub replicas: Vec<Replica>,
    /// The observers.
    pub observers: Vec<Replica>,
    /// The voters' endpoints.
    pub voters: Vec<Voter>,
    /// The finalized `kraft.version`.
    pub kraft_version: i16,
}

impl Quorum {
    /// Appends all of the controller's records or none, in one batch if `atomic`. They are written
    /// and synced when the turn settles, and reported once committed.
    pub fn append(
        &mut self,
        now: Now,
        values: &[Bytes],
        atomic: bool,
    ) -> Result<Offset, AppendError> {
        if !matches!(self.stage, QuorumStage::Leading) {
            return Err(AppendError::NotLeader);
        }
        let base = self.log().assigned();
        let mut builder = self.batch();
        let mut built = Vec::new();
        for value in values {
            if value.len() + RECORD_FRAME > limits::BATCH_BYTES {
                return Err(AppendError::TooLarge);
            }
            if builder.count() > 0
                && builder.size() + value.len() + RECORD_FRAME > limits::BATCH_BYTES
            {
                if atomic {
                    return Err(AppendError::TooLarge);
                }
                let next = builder.next_offset();
                built.push(std::mem::replace(
                    &mut builder,
                    Builder::new(self.settings(next)),
                ));
            }
            // All records get the same timestamp: Kafka rejects a metadata batch in which they
            // differ.
            builder.append(now.wall.0, None, Some(value), &[]);
        }
        built.push(builder);
        for builder in built.into_iter().filter(|builder| builder.count() > 0) {
            self.append_batch(now, builder.finish())?;
        }
        Ok(base)
    }

    /// The leader's epoch while this node leads.
    pub fn leading(&self) -> Option<LeaderEpoch> {
        (matches!(self.stage, QuorumStage::Leading) && self.epoch_start.is_none())
            .then_some(self.state.epoch)
    }

    /// The newest snapshot that is durable.
    pub fn newest_snapshot(&self) -> Option<SnapshotId> {
        self.snapshots.newest
    }

    /// Whether startup skipped a corrupt snapshot that no new one has superseded yet.
    pub fn skipped_corrupt_snapshot(&self) -> bool {
        self.snapshots.corrupt.is_some()
    }

    /// The offset after the last committed record.
    pub fn high_watermark(&self) -> Offset {
        self.high_watermark
    }

    /// The offset that the next append gets.
    pub fn end_offset(&self) -> Offset {
        self.log.as_ref().map_or(Offset(0), |log| log.assigned())
    }

    /// The current epoch.
    pub fn epoch(&self) -> LeaderEpoch {
        self.state.epoch
    }

    /// The state of the quorum, for DescribeQuorum.
    pub fn view(&self) -> View {
        let own = Replica {
            id: self.identity.node,
            directory_id: self.identity.directory_id,
            log_end_offset: self.end_offset(),
            last_fetch_ms: -1,
            last_caught_up_ms: -1,
        };
        let (mut replicas, mut observers) = self.other_replicas();
        if !self.raft.multi_node || self.is_voter() {
            replicas.insert(0, own);
        } else {
            observers.insert(0, own);
        }
        View {
            leader: self.state.leader,
            epoch: self.state.epoch,
            high_watermark: self.high_watermark,
            replicas,
            observers,
            voters: self.current_voters().to_vec(),
            kraft_version: self.voters.kraft_version,
        }
    }

    /// Appends the epoch's LEADER_CHANGE batch. It repeats the voters if the log does not contain
    /// them yet or this node's endpoints have changed.
    pub(crate) fn open_epoch(&mut self, now: Now, fx: &mut impl Emit, out: &mut Vec<QuorumEvent>) {
        let epoch = self.state.epoch;
        let log = self.log.as_mut().expect("an elected leader has a log");
        log.start_epoch(epoch, fx);
        let base = log.assigned();
        let me = self.identity.node;
        let mut records = vec![match &self.raft.role {
            RaftRole::Leader(leadership) => {
                let voters: Vec<NodeId> =
                    self.current_voters().iter().map(|voter| voter.id).collect();
                leader_change(me, &voters, &leadership.granted)
            }
            _ => leader_change(me, &[me], &[me]),
        }];
        if self.voters.kraft_version >= KRAFT_VERSION && (base == Offset(0) || self.moved()) {
            if self.raft.multi_node {
                let change = (base, self.voters.clone());
                self.raft.voters_before.push(change);
            }
            let endpoints = self.own_endpoints();
            let mut voters = self.voters.voters.iter_mut();
            if let Some(own) = voters.find(|voter| voter.id == me) {
                own.endpoints = endpoints;
            }
            records.extend(self.voters.records());
        }
        let borrowed: Vec<_> = records
            .iter()
            .map(|(kind, value)| (*kind, value.as_slice()))
            .collect();
        let batch = control_batch(self.settings(base.0), now.wall.0, &borrowed);
        self.stage = QuorumStage::Leading;
        self.epoch_start = Some(base);
        if self.append_batch(now, batch).is_err() {
            self.offline(
                "cannot append the LEADER_CHANGE record to the metadata log: check the disk space \
                 of the log directory, and restart the node"
                    .to_owned(),
                out,
            );
        }
    }

    /// Advances the high watermark as far as the log is durable, and reports the committed batches.
    pub(crate) fn advance(&mut self, _now: Now, fx: &mut impl Emit, out: &mut Vec<QuorumEvent>) {
        let reached = match &self.raft.role {
            _ if !self.raft.multi_node => self.log().flushed(),
            RaftRole::Leader(_) => self.reached_by_majority(),
            RaftRole::Follower(_) => {
                let durable = self.log().flushed();
                durable.min(self.raft.leader_high_watermark)
            }
            _ => return,
        };
        let covers_own_epoch = self.epoch_start.is_none_or(|start| start < reached);
        if !covers_own_epoch {
            return;
        }
        if self.raft.multi_node && reached <= self.high_watermark {
            return;
        }
        assert!(
            reached >= self.high_watermark,
            "the high watermark must not decrease: {reached} < {}",
            self.high_watermark
        );
        self.commit(reached, out);
        sometimes!(fx, "one flush committed several batches of metadata", if out.len() > 2);
        if self.epoch_start.take_if(|start| *start < reached).is_some() {
            self.raft.was_current = true;
            out.push(QuorumEvent::Leading(self.state.epoch));
        }
    }

    /// Moves the high watermark, and reports the batches that it passes.
    pub(crate) fn commit(&mut self, high_watermark: Offset, out: &mut Vec<QuorumEvent>) {
        self.high_watermark = high_watermark;
        let log = self
            .log
            .as_mut()
            .expect("the log is open when records commit");
        log.set_high_watermark(high_watermark);
        while let Some(batch) = self
            .pending
            .pop_front_if(|batch| batch.next_offset <= high_watermark)
        {
            self.last_ms = batch.timestamp;
            self.raft.anchor = Anchor::of(&batch);
            out.push(QuorumEvent::Committed(batch));
        }
        shrink!(self.pending);
        let snapshot = self.snapshots.newest.map_or(Offset(0), |id| id.end);
        let changes = &mut self.raft.voters_before;
        changes.retain(|(at, _)| *at >= snapshot.min(high_watermark));
    }

    pub(crate) fn append_batch(&mut self, now: Now, batch: Bytes) -> Result<(), AppendError> {
        let epoch = self.state.epoch;
        let log = self.log.as_mut().expect("a leader has a log");
        log.append(now, batch.clone(), epoch, Origin::Node)
            .map_err(|_| AppendError::Full)?;
        self.pending.push_back(
            CommittedBatch::new(batch).expect("a batch that this node built has a valid header"),
        );
        Ok(())
    }

    fn batch(&self) -> Builder {
        Builder::new(self.settings(self.log().assigned().0))
    }

    pub(crate) fn settings(&self, base_offset: i64) -> BuilderSettings {
        BuilderSettings {
            base_offset,
            leader_epoch: self.state.epoch.0,
            ..BuilderSettings::default()
        }
    }

    pub(crate) fn log(&self) -> &ottla_log::Log {
        self.log.as_ref().expect("the log is open in this stage")
    }

    fn moved(&self) -> bool {
        let mut voters = self.voters.voters.iter();
        let own = voters.find(|voter| voter.id == self.identity.node);
        own.is_some_and(|own| !self.are_own_endpoints(&own.endpoints))
    }
}

/// An upper bound of a record's overhead: lengths and deltas, without key or headers.
const RECORD_FRAME: usize = 32;
