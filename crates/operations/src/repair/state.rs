//! The responses of a partition's replicas, and what follows from them.

use std::ops::Range;

use ottla_client::admin::{RepairStatus, UnknownOutcome};
use ottla_client::{Error, ErrorCode};
use serde::Serialize;

use super::offsets::Offsets;

/// The replicas of a partition.
#[derive(Clone, Debug, Default)]
pub struct Partition {
    /// The elected replica, which may still wait for the others.
    pub leader: Option<i32>,
    /// The replicas, in the order of their assignment.
    pub replicas: Vec<Replica>,
}

/// The response of a replica.
#[derive(Clone, Debug, Default)]
pub struct Replica {
    /// Its broker.
    pub broker: i32,
    /// Why its holes are unknown, if they are.
    pub error: Option<Error>,
    /// The offsets that it cannot read.
    pub holes: Offsets,
    /// Whether it has any hole. Corrupt bytes between two batches are a hole without offsets.
    pub has_holes: bool,
    /// The state of its repair.
    pub status: RepairStatus,
    /// The transactions that have kept it from giving up its holes.
    pub unknown_outcomes: Vec<UnknownOutcome>,
    /// Its log start and end offsets. They are known only if the partition needs a repair.
    pub log: Option<Range<i64>>,
}

/// The summary of a replica's response.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum ReplicaState {
    /// It knows of no hole.
    Intact,
    /// It is filling its holes, or checking its end against other replicas.
    Repairing,
    /// Its attempts to fill the holes have failed.
    Failed,
    /// It is elected, and waits for replicas that may have more records.
    Waiting,
    /// It is giving up records.
    AcceptingLoss,
    /// Its broker has responded, but cannot open the log.
    Offline,
    /// Its broker runs Kafka, or Ottla 0.4.0 or earlier.
    Unsupported,
    /// Its broker has not responded, or has returned another error.
    NoResponse,
}

/// The summary of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Condition {
    /// No responding replica knows of a hole.
    Intact,
    /// The replicas are repairing each other.
    Repairing,
    /// No responding replica has some of the records, or can supply them.
    Lost,
    /// The elected replica waits for others.
    Waiting,
    /// It has no leader, for another reason than a hole.
    NoLeader,
    /// No replica has listed its holes.
    Unknown,
}

impl Condition {
    /// Whether the cluster cannot resolve it alone.
    pub fn needs_operator(self) -> bool {
        !matches!(self, Condition::Intact | Condition::Repairing)
    }
}

impl Replica {
    /// The summary.
    pub fn state(&self) -> ReplicaState {
        match &self.error {
            Some(it) if it.is(ErrorCode::KafkaStorageError) => ReplicaState::Offline,
            Some(it) if it.is(ErrorCode::UnsupportedVersion) => ReplicaState::Unsupported,
            Some(_) => ReplicaState::NoResponse,
            None if self.status.accepts_loss => ReplicaState::AcceptingLoss,
            None if self.status.awaits_replicas => ReplicaState::Waiting,
            None if self.has_holes && self.status.has_failed => ReplicaState::Failed,
            None if self.has_holes || self.status.has_unconfirmed_end => ReplicaState::Repairing,
            None => ReplicaState::Intact,
        }
    }

    /// Whether it has something to give up, and is not doing so yet.
    pub(super) fn needs_acceptance(&self) -> bool {
        (self.has_holes || self.status.awaits_replicas) && !self.status.accepts_loss
    }

    /// The offsets that it may supply. A broker without support for the query still serves repairs.
    fn intact(&self) -> Offsets {
        match (&self.log, &self.error) {
            (Some(log), _) => Offsets::of(log.clone()).without(&self.holes),
            (None, None) => Offsets::of(0..i64::MAX).without(&self.holes),
            (None, Some(_)) => Offsets::default(),
        }
    }
}

impl Partition {
    /// The offsets that any replica cannot read.
    pub fn holes(&self) -> Offsets {
        let holes = self.replicas.iter().flat_map(|it| it.holes.ranges());
        holes.cloned().collect()
    }

    /// The offsets of the holes that no responding replica has intact.
    pub fn lost(&self) -> Offsets {
        (self.replicas.iter()).fold(self.holes(), |rest, it| rest.without(&it.intact()))
    }

    /// The transactions whose outcomes a replica needs before it gives up its holes, in order.
    pub fn unknown_outcomes(&self) -> Vec<UnknownOutcome> {
        let all = self.replicas.iter().flat_map(|it| &it.unknown_outcomes);
        let mut all = Vec::from_iter(all.copied());
        all.sort_by_key(|it| (it.first_offset, !it.is_rejected));
        all.dedup_by_key(|it| it.first_offset);
        all
    }

    /// The brokers whose replicas are in one of these states.
    pub fn brokers(&self, states: &[ReplicaState]) -> Vec<i32> {
        let replicas = self.replicas.iter();
        let replicas = replicas.filter(|it| states.contains(&it.state()));
        replicas.map(|it| it.broker).collect()
    }

    /// The summary.
    pub fn condition(&self) -> Condition {
        let has = |state| self.replicas.iter().any(|it| it.state() == state);
        if self.replicas.iter().all(|it| it.error.is_some()) {
            Condition::Unknown
        } else if has(ReplicaState::Waiting) {
            Condition::Waiting
        } else if has(ReplicaState::Failed) || !self.lost().is_empty() {
            Condition::Lost
        } else if self.leader.is_none() {
            Condition::NoLeader
        } else if has(ReplicaState::Repairing) || has(ReplicaState::AcceptingLoss) {
            Condition::Repairing
        } else {
            Condition::Intact
        }
    }

    /// Whether a replica has a hole or may be about to get one, as a leader does if no other replica
    /// has its lost end. A follower just fetches that again.
    pub(super) fn is_unsettled(&self) -> bool {
        self.replicas.iter().any(|it| {
            let may_extend = it.status.has_unconfirmed_end && self.leader == Some(it.broker);
            it.needs_acceptance() || it.status.accepts_loss || may_extend
        })
    }
}
