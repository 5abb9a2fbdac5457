//! Commits offsets, one request at a time so that a retry never overwrites a later commit.
//!
//! A commit that fails because of a rebalance is retried in the next generation or epoch, for the
//! partitions that the consumer still owns. It never makes the consumer give up partitions: only a
//! heartbeat does.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use ottla_machine::{Time, sometimes};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use ottla_protocol::messages::{OffsetCommitRequest, OffsetCommitResponse};

use super::assignment::Assignment;
use super::group::Group;
use super::unknown_topic::UnknownTopic;
use crate::backoff::Backoff;
use crate::cluster::{Call, Lane, Response, owned};
use crate::context::{Context, Outputs};
use crate::error::{Error, Outcome, Recovery};
use crate::offsets::{Offset, TopicPartition, by_topic};
use crate::reply::{Reply, Ticket};

#[derive(Debug, Default)]
pub(super) struct Commit {
    /// Each offset with the lease under which the partition was read.
    pub(super) offsets: Vec<(TopicPartition, u64, Offset)>,
    pub(super) metadata: BTreeMap<TopicPartition, String>,
    /// Whether the application waits for the result.
    pub(super) is_explicit: bool,
    /// The error to report even if the remaining offsets are committed.
    pub(super) failure: Option<Error>,
    deadline: Option<Time>,
    may_be_written: bool,
    unknown_topic: Option<UnknownTopic>,
}

impl Commit {
    pub(super) fn new(offsets: Vec<(TopicPartition, u64, Offset)>, is_explicit: bool) -> Commit {
        Commit {
            offsets,
            is_explicit,
            ..Commit::default()
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct Committer {
    queue: VecDeque<Commit>,
    /// The number of commits that have ended.
    ended: u64,
    is_in_flight: bool,
    pub(super) backoff: Backoff,
    /// The result of the last automatic commit.
    pub(super) last_failure: Option<Error>,
}

/// The error for offsets of a partition that now belongs to another member.
pub(super) fn lost_partition() -> Error {
    let advice = "the partition's new owner reads the records again";
    let what =
        "cannot commit, because the group has rebalanced and this consumer has lost a partition";
    Error::kafka(what, ErrorCode::IllegalGeneration.code(), Some(advice))
}

impl Committer {
    /// Queues a commit, and returns its number.
    pub(super) fn push(&mut self, commit: Commit) -> u64 {
        self.queue.push_back(commit);
        self.last()
    }

    /// Like `push`, for a commit that no caller waits for. It merges with the last one of that kind
    /// that has not been sent, so any rate of them needs only one entry.
    pub(super) fn merge(&mut self, mut commit: Commit) {
        let is_waiting = 1 < self.queue.len();
        let Some(last) = self
            .queue
            .back_mut()
            .filter(|it| is_waiting && !it.is_explicit)
        else {
            self.push(commit);
            return;
        };
        let is_replaced = |id: &TopicPartition| {
            let found = commit.offsets.binary_search_by(|it| it.0.cmp(id));
            found.is_ok()
        };
        last.offsets.retain(|it| !is_replaced(&it.0));
        last.metadata.retain(|id, _| !is_replaced(id));
        last.offsets.append(&mut commit.offsets);
        last.metadata.append(&mut commit.metadata);
        last.failure = last.failure.take().or(commit.failure);
    }

    /// Stops sending and retrying the automatic commits that are queued.
    pub(super) fn cancel_automatic(&mut self) {
        let automatic = self.queue.iter_mut().filter(|it| !it.is_explicit);
        automatic.for_each(|it| it.offsets.clear());
    }

    /// The number of the last queued commit.
    pub(super) fn last(&self) -> u64 {
        self.ended + self.queue.len() as u64
    }

    pub(super) fn len(&self) -> usize {
        self.queue.len()
    }

    pub(super) fn has_ended(&self, number: u64) -> bool {
        number <= self.ended
    }

    pub(super) fn poll(
        &mut self,
        cx: &mut Context<'_>,
        assignment: &mut Assignment,
        group: &Group,
    ) {
        let timeout_ms = cx.config.api_timeout_ms;
        let new = self
            .queue
            .iter_mut()
            .rev()
            .take_while(|it| it.deadline.is_none());
        new.for_each(|commit| commit.deadline = Some(cx.now.after_ms(timeout_ms)));
        while let Some(commit) = self.queue.front_mut().filter(|_| !self.is_in_flight) {
            let count = commit.offsets.len();
            let is_owned =
                |id: &TopicPartition, lease| assignment.get(id).is_some_and(|it| it.lease == lease);
            let checks_leases = group.is_subscribed();
            commit
                .offsets
                .retain(|(id, lease, _)| !checks_leases || is_owned(id, *lease));
            if commit.offsets.len() < count {
                commit.failure = Some(lost_partition());
            }
            let result = if commit.offsets.is_empty() {
                Ok(())
            } else if commit.deadline.is_some_and(|at| cx.is_due(at)) {
                let what = format!(
                    "cannot commit offsets within {timeout_ms} ms (default.api.timeout.ms)"
                );
                let cause = cx
                    .cluster
                    .why_no_coordinator(&group.key)
                    .or_else(|| self.backoff.reason());
                Err(Error::timed_out(&what, cause.as_deref()))
            } else if !cx.is_due(self.backoff.until) {
                return;
            } else {
                let coordinator = match commit.unknown_topic.as_mut().map(|it| it.may_retry(cx)) {
                    None | Some(Ok(true)) => cx.cluster.coordinator(&group.key),
                    Some(waits_or_fails) => waits_or_fails.map(|_| None),
                };
                match coordinator {
                    Ok(Some(node)) => return self.send(cx, group, node),
                    Ok(None) => return,
                    Err(error) => Err(error),
                }
            };
            self.end(cx, assignment, result);
        }
    }

    fn send(&mut self, cx: &mut Context<'_>, group: &Group, node: i32) {
        let partitions = self.queue[0].offsets.iter().map(|(id, _, at)| {
            let entry = OffsetCommitRequestPartition {
                partition_index: id.partition,
                committed_offset: at.offset,
                committed_leader_epoch: at.leader_epoch,
                committed_metadata: Some(owned(self.queue[0].metadata.get(id).map_or("", |it| it))),
            };
            (id, entry)
        });
        let member = group.offsets(cx.config.consumer.instance_id.as_deref(), Vec::new());
        let request = OffsetCommitRequest {
            group_id: owned(&member.group),
            generation_id_or_member_epoch: member.generation,
            member_id: member.member_id.into(),
            group_instance_id: member.instance_id.map(Into::into),
            topics: by_topic(partitions, |name, partitions| OffsetCommitRequestTopic {
                name: name.into(),
                partitions,
                ..OffsetCommitRequestTopic::default()
            }),
            ..OffsetCommitRequest::default()
        };
        let timeout_ms = cx.config.request_timeout_ms.min(cx.config.api_timeout_ms);
        let mut call = Call::new(request, timeout_ms);
        if group.has_member_epoch() {
            call = call.versions(9..=9);
        }
        cx.cluster.network.call(node, Lane::Coordinator, call);
        sometimes!(cx.fx, "a consumer sent OffsetCommit");
        self.is_in_flight = true;
    }

    pub(super) fn on_response(
        &mut self,
        cx: &mut Context<'_>,
        assignment: &mut Assignment,
        group: &mut Group,
        response: &Response,
    ) {
        assert!(self.is_in_flight, "a response has a request");
        self.is_in_flight = false;
        let commit = &mut self.queue[0];
        let Err(error) = result(response, commit) else {
            for (id, lease, at) in &commit.offsets {
                let partition = assignment
                    .slots
                    .get(id)
                    .map(|slot| &mut assignment.partitions[*slot]);
                if let Some(partition) = partition.filter(|it| it.lease == *lease) {
                    partition.committed = Some(at.offset);
                }
            }
            return self.end(cx, assignment, Ok(()));
        };
        cx.cluster
            .on_coordinator_error(&group.key, response.node, &error);
        // The group is deleted if it has lost all members, including this one.
        let is_outdated = error.is_rebalance() || error.is(ErrorCode::GroupIdNotFound);
        let is_unknown = error.is(ErrorCode::UnknownTopicOrPartition);
        if is_unknown && commit.unknown_topic.is_none() {
            let partitions = commit.offsets.iter().map(|(id, ..)| id);
            commit.unknown_topic = UnknownTopic::new(cx, partitions, &error);
        }
        let is_deleted = is_unknown && commit.unknown_topic.is_none();
        if is_outdated && group.is_subscribed() {
            group.check_membership();
            cx.back_off(&mut self.backoff, error);
        } else if error.is_retriable() && !is_deleted {
            cx.back_off(&mut self.backoff, error);
        } else if error.is_rebalance() {
            let error = error.within(
                "the group has members, so a consumer with assigned partitions cannot commit",
            );
            self.end(cx, assignment, Err(error));
        } else {
            self.end(cx, assignment, Err(error.with_recovery(Recovery::Fatal)));
        }
    }

    fn end(
        &mut self,
        cx: &mut Context<'_>,
        assignment: &mut Assignment,
        result: Result<(), Error>,
    ) {
        let commit = self.queue.pop_front().expect("a commit is queued");
        self.ended += 1;
        self.backoff.reset();
        cx.request_turn();
        let is_permanent = result
            .as_ref()
            .is_err_and(|it| !it.is_retriable() && !it.is(ErrorCode::UnknownTopicOrPartition));
        let error = result
            .err()
            .or(commit.failure)
            .map(|it| it.unknown_if(commit.may_be_written));
        match error {
            Some(_) => cx.out.metrics.commits_failed += 1,
            None => cx.out.metrics.commits += u64::from(!commit.offsets.is_empty()),
        }
        if commit.is_explicit {
            let result = error.map_or(Ok(Arc::new(()) as _), Err);
            return cx.reply(Reply::Done(Ticket::Commit(self.ended), result));
        }
        if let Some(error) = &error {
            cx.warn(format!("an automatic commit failed: {error}"));
            if is_permanent {
                assignment.error = Some(error.clone());
            }
        }
        self.last_failure = error;
        cx.notify();
    }

    pub(super) fn stop(&mut self, error: &Error, out: &mut Outputs) {
        for commit in self.queue.drain(..) {
            self.ended += 1;
            let may_be_written = std::mem::take(&mut self.is_in_flight) || commit.may_be_written;
            if commit.is_explicit {
                let error = error.clone().unknown_if(may_be_written);
                out.replies
                    .push(Reply::Done(Ticket::Commit(self.ended), Err(error)));
            }
        }
    }
}

/// The first error of the response. Records whether any offset may have been stored.
fn result(response: &Response, commit: &mut Commit) -> Result<(), Error> {
    let decoded = response.decode(OffsetCommitResponse::decode);
    let decoded = decoded
        .inspect_err(|error| commit.may_be_written |= error.outcome() == Outcome::Unknown)?;
    let mut result = Ok(());
    let entries = decoded.topics.iter().map(|it| it.partitions.len());
    if let Ok(body) = &response.body
        && entries.sum::<usize>() < commit.offsets.len()
    {
        commit.may_be_written = true;
        return Err(body.incomplete());
    }
    for topic in &decoded.topics {
        for entry in &topic.partitions {
            let what = || {
                format!(
                    "cannot commit the offset of {}-{}",
                    topic.name, entry.partition_index
                )
            };
            let checked = Error::check(entry.error_code, None, what);
            commit.may_be_written |= checked.as_ref().err().is_none_or(Error::is_retriable);
            result = result.and(checked);
        }
    }
    result
}
