//! The acknowledgements that have not been sent, and the commits that wait for their results.
//!
//! An acknowledgement is sent at most once, and only in the share session that acquired its record.
//! Each belongs to the first commit after it, which reports its failure.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;

use ottla_machine::Time;
use ottla_protocol::Uuid;

use crate::context::Outputs;
use crate::error::{Error, ErrorKind};
use crate::limits::MAX_QUEUED_COMMITS;
use crate::offsets::TopicPartition;
use crate::reply::{Reply, Ticket};

/// What the application has done with a record of a share group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Acknowledgement {
    /// The record is processed, and is not delivered again.
    Accept = 1,
    /// The record is delivered again, unless it has reached the group's delivery limit.
    Release = 2,
    /// The record cannot be processed, and is not delivered again.
    Reject = 3,
    /// The application is still working on the record, so its lock starts again (KIP-1222).
    Renew = 4,
}

/// The type for an acquired offset that has no record.
pub(super) const GAP: i8 = 0;

/// The first error of each partition in which acknowledgements have failed. The group may deliver
/// those records again.
pub type CommitFailures = BTreeMap<TopicPartition, Error>;

/// The acquisition lock of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Lock {
    pub(super) node: i32,
    /// Counts the sessions with the node.
    pub(super) session: u64,
    pub(super) topic_id: Uuid,
    /// When it has certainly expired, if that is known.
    pub(super) expires_at: Option<Time>,
}

/// One acknowledgement for consecutive offsets.
#[derive(Clone, Debug)]
pub(super) struct Ack {
    pub(super) id: TopicPartition,
    pub(super) lock: Lock,
    pub(super) first: i64,
    pub(super) last: i64,
    pub(super) kind: i8,
    /// The number of the commit that reports its failure.
    pub(super) commit: u64,
}

impl Ack {
    pub(super) fn key(&self) -> (Uuid, i32) {
        (self.lock.topic_id, self.id.partition)
    }
}

#[derive(Debug, Default)]
pub(super) struct Ledger {
    pub(super) queued: Vec<Ack>,
    /// These travel in requests of their own, because a group can forbid them.
    pub(super) renewals: BTreeMap<(TopicPartition, i64), Ack>,
    /// The numbers of commits that have started and ended.
    started: u64,
    ended: u64,
    failures: BTreeMap<u64, CommitFailures>,
    /// The first failure since `close`.
    pub(super) last_failure: Option<Error>,
}

impl Ledger {
    pub(super) fn is_empty(&self) -> bool {
        self.queued.is_empty() && self.renewals.is_empty()
    }

    #[inline]
    pub(super) fn push(
        &mut self,
        id: &TopicPartition,
        lock: Lock,
        offsets: RangeInclusive<i64>,
        kind: i8,
    ) {
        let ((first, last), commit) = (offsets.into_inner(), self.started + 1);
        if !self.renewals.is_empty() {
            self.renewals.remove(&(id.clone(), first));
        }
        if let Some(it) = self.queued.last_mut()
            && it.last.checked_add(1) == Some(first)
            && (it.kind, it.commit, it.lock) == (kind, commit, lock)
            && it.id.partition == id.partition
        {
            it.last = last;
            return;
        }
        let id = id.clone();
        let ack = Ack {
            id,
            lock,
            first,
            last,
            kind,
            commit,
        };
        if kind == Acknowledgement::Renew as i8 {
            self.renewals.insert((ack.id.clone(), first), ack);
        } else {
            self.queued.push(ack);
        }
    }

    /// Removes the acknowledgements that match, except renewals.
    pub(super) fn take(&mut self, matches: impl Fn(&Ack) -> bool) -> Vec<Ack> {
        self.queued.extract_if(.., |it| matches(it)).collect()
    }

    pub(super) fn take_renewals(&mut self, matches: impl Fn(&Ack) -> bool) -> Vec<Ack> {
        let taken = self.renewals.extract_if(.., |_, it| matches(it));
        taken.map(|(_, it)| it).collect()
    }

    /// Records a failure. Returns whether it is the first for the commit and the partition.
    pub(super) fn fail(&mut self, ack: &Ack, error: &Error) -> bool {
        self.last_failure.get_or_insert_with(|| error.clone());
        let failures = self.failures.entry(ack.commit).or_default();
        let count = failures.len();
        (failures.entry(ack.id.clone())).or_insert_with(|| error.clone());
        count < failures.len()
    }

    pub(super) fn start_commit(&mut self) -> Result<Ticket, Error> {
        if MAX_QUEUED_COMMITS as u64 <= self.started - self.ended {
            let why =
                format!("{MAX_QUEUED_COMMITS} commits are already waiting: wait for their results");
            return Err(Error::new(ErrorKind::Full, why));
        }
        self.started += 1;
        Ok(Ticket::Commit(self.started))
    }

    pub(super) fn has_commits(&self) -> bool {
        self.ended < self.started
    }

    /// Replies to the commits whose acknowledgements are neither queued nor `in_flight`.
    pub(super) fn end_commits<'a>(
        &'a mut self,
        in_flight: impl Iterator<Item = &'a Ack>,
        out: &mut Outputs,
    ) {
        if !self.has_commits() {
            return;
        }
        let open = in_flight.chain(&self.queued).chain(self.renewals.values());
        let first_open = open.map(|it| it.commit).min().unwrap_or(u64::MAX);
        while self.ended < self.started.min(first_open - 1) {
            self.ended += 1;
            let failures: CommitFailures = self.failures.remove(&self.ended).unwrap_or_default();
            let reply = Reply::Done(Ticket::Commit(self.ended), Ok(Arc::new(failures)));
            out.replies.push(reply);
            out.has_progress = true;
        }
    }

    pub(super) fn stop(&mut self, error: &Error, out: &mut Outputs) {
        while self.has_commits() {
            self.ended += 1;
            let result = Err(error.clone().unknown_if(true));
            (out.replies).push(Reply::Done(Ticket::Commit(self.ended), result));
        }
    }
}
