//! Commits offsets, one request at a time so that a retry never overwrites a later commit.
//!
//! A commit that fails because of a rebalance is retried in the next generation or epoch, for the
//! partitions that the consumer still owns. It never makes the consumer give up partitions: only a
//! heartbeat does.
//!
//! Invariant: an offset is committed only for the topic in which it was read. The request has the
//! topic's id. For a coordinator that takes only names, new metadata first has to confirm that id.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use ottla_machine::{Time, sometimes};
use ottla_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use ottla_protocol::messages::{OffsetCommitRequest, OffsetCommitResponse};
use ottla_protocol::{ApiKey, ErrorCode, Uuid};

use super::assignment::{Assignment, Partition};
use super::group::Group;
use crate::backoff::Backoff;
use crate::cluster::{Call, Confirmation, Lane, Presence, Response, owned};
use crate::context::{Context, Outputs};
use crate::error::{Error, Outcome, Recovery};
use crate::offsets::{Offset, TopicPartition, by_topic_and_id, listed};
use crate::reply::{Reply, Ticket};

const FIRST_WITH_MEMBER_EPOCH: i16 = 9;
const FIRST_WITH_TOPIC_IDS: i16 = 10;

/// An offset, with the topic and the lease under which its partition was read.
#[derive(Debug)]
pub(super) struct ReadOffset {
    pub(super) id: TopicPartition,
    pub(super) topic_id: Uuid,
    lease: u64,
    pub(super) at: Offset,
}

impl ReadOffset {
    pub(super) fn new(partition: &Partition, at: Offset) -> ReadOffset {
        ReadOffset {
            id: partition.id.clone(),
            topic_id: partition.topic_of(at.offset),
            lease: partition.lease,
            at,
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct Commit {
    pub(super) offsets: Vec<ReadOffset>,
    pub(super) metadata: BTreeMap<TopicPartition, String>,
    /// Whether the application waits for the result.
    pub(super) is_explicit: bool,
    /// The error to report even if the remaining offsets are committed.
    pub(super) failure: Option<Error>,
    deadline: Option<Time>,
    confirmation: Confirmation,
    may_be_written: bool,
}

impl Commit {
    pub(super) fn new(offsets: Vec<ReadOffset>, is_explicit: bool) -> Commit {
        Commit {
            offsets,
            is_explicit,
            ..Commit::default()
        }
    }

    fn has_topic_ids(&self) -> bool {
        self.offsets.iter().all(|it| !it.topic_id.is_zero())
    }

    /// Drops the offsets of topics that have been replaced: no consumer can read their records
    /// again. Returns whether the metadata is certain of all topics. Fails if a partition is
    /// missing, and `is_rejected` because the coordinator does not know a topic either.
    fn check_topics(&mut self, cx: &mut Context<'_>, is_rejected: bool) -> Result<bool, Error> {
        let (mut is_certain, mut missing) = (true, None);
        let replaced = self.offsets.extract_if(.., |it| {
            let presence = cx
                .cluster
                .presence(&mut self.confirmation, &it.id, it.topic_id);
            is_certain &= presence != Presence::Uncertain;
            if presence == Presence::Missing {
                missing = Some(it.id.clone());
            }
            presence == Presence::Replaced
        });
        let replaced: Vec<_> = replaced.map(|it| it.id).collect();
        if !replaced.is_empty() {
            sometimes!(cx.fx, "a commit dropped the offset of a recreated topic");
            let partitions = listed(replaced.iter());
            cx.info(format!(
                "not committing {partitions}, because the topic was recreated"
            ));
        }
        let Some(id) = missing.filter(|_| is_rejected) else {
            return Ok(is_certain);
        };
        let what = format!("cannot commit the offset of {id}");
        let error = Error::kafka(&what, ErrorCode::UnknownTopicOrPartition.code(), None);
        Err(error.with_recovery(Recovery::Fatal))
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
    /// The member id of the last request that got no response, and may therefore still arrive.
    pub(super) unanswered: Option<String>,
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
            let found = commit.offsets.binary_search_by(|it| it.id.cmp(id));
            found.is_ok()
        };
        last.offsets.retain(|it| !is_replaced(&it.id));
        last.metadata.retain(|id, _| !is_replaced(id));
        last.offsets.append(&mut commit.offsets);
        last.metadata.append(&mut commit.metadata);
        last.failure = last.failure.take().or(commit.failure);
    }

    /// Whether no commit can reach the coordinator from now on.
    pub(super) fn is_settled(&self) -> bool {
        self.queue.is_empty() && self.unanswered.is_none()
    }

    /// Whether the coordinator can be made to reject a commit that got no response. That of a
    /// consumer with assigned partitions has no member id.
    pub(super) fn can_fence(&self, group: &Group) -> bool {
        group.is_subscribed() || self.unanswered.as_deref() != Some("")
    }

    pub(super) fn uses(&self, topic: &str) -> bool {
        let mut offsets = self.queue.iter().flat_map(|it| &it.offsets);
        offsets.any(|it| *it.id.topic == *topic)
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
                .retain(|it| !checks_leases || is_owned(&it.id, it.lease));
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
                match self.destination(cx, group) {
                    Ok(_) if self.queue[0].offsets.is_empty() => Ok(()),
                    Ok(Some(node)) => return self.send(cx, group, node),
                    Ok(None) => return,
                    Err(error) => Err(error),
                }
            };
            self.end(cx, assignment, result);
        }
    }

    /// The coordinator, once the first commit may be sent to it.
    fn destination(&mut self, cx: &mut Context<'_>, group: &Group) -> Result<Option<i32>, Error> {
        let Some(node) = cx.cluster.coordinator(&group.key)? else {
            return Ok(None);
        };
        let commit = &mut self.queue[0];
        let is_by_id = commit.has_topic_ids()
            && (cx.cluster).coordinator_supports(node, ApiKey::OffsetCommit, FIRST_WITH_TOPIC_IDS);
        // Either the coordinator's metadata lags behind the client's, or a topic has been deleted.
        let is_rejected = (self.backoff.cause.as_ref()).is_some_and(Error::is_unknown_topic);
        if is_by_id && !is_rejected {
            return Ok(Some(node));
        }
        Ok(commit.check_topics(cx, is_rejected)?.then_some(node))
    }

    fn send(&mut self, cx: &mut Context<'_>, group: &Group, node: i32) {
        let partitions = self.queue[0].offsets.iter().map(|it| {
            let (id, at) = (&it.id, it.at);
            let entry = OffsetCommitRequestPartition {
                partition_index: id.partition,
                committed_offset: at.offset,
                committed_leader_epoch: at.leader_epoch,
                committed_metadata: Some(owned(self.queue[0].metadata.get(id).map_or("", |it| it))),
            };
            (id, it.topic_id, entry)
        });
        let member = group.offsets(cx.config.consumer.instance_id.as_deref(), Vec::new());
        let request = OffsetCommitRequest {
            group_id: owned(&member.group),
            generation_id_or_member_epoch: member.generation,
            member_id: member.member_id.into(),
            group_instance_id: member.instance_id.map(Into::into),
            topics: by_topic_and_id(partitions, |name, topic_id, partitions| {
                OffsetCommitRequestTopic {
                    name: name.into(),
                    topic_id,
                    partitions,
                }
            }),
            ..OffsetCommitRequest::default()
        };
        let timeout_ms = cx.config.request_timeout_ms.min(cx.config.api_timeout_ms);
        let oldest = match group.has_member_epoch() {
            true => FIRST_WITH_MEMBER_EPOCH,
            false => 7,
        };
        let newest = match self.queue[0].has_topic_ids() {
            true => FIRST_WITH_TOPIC_IDS,
            false => FIRST_WITH_TOPIC_IDS - 1,
        };
        let call = Call::new(request, timeout_ms).versions(oldest..=newest);
        cx.cluster.network.call(node, Lane::Coordinator, call);
        sometimes!(cx.fx, "a consumer sent OffsetCommit");
        self.is_in_flight = true;
        // A retry needs newer metadata.
        self.queue[0].confirmation = Confirmation::default();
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
        if (response.body.as_ref()).is_err_and(|it| it.outcome() == Outcome::Unknown) {
            self.unanswered = Some(group.identity().1.to_owned());
        }
        let commit = &mut self.queue[0];
        let Err(error) = result(response, commit) else {
            for read in &commit.offsets {
                let partition = assignment
                    .slots
                    .get(&read.id)
                    .map(|slot| &mut assignment.partitions[*slot]);
                if let Some(partition) = partition
                    && (partition.lease, partition.topic_id) == (read.lease, read.topic_id)
                {
                    partition.committed = Some(read.at.offset);
                }
            }
            return self.end(cx, assignment, Ok(()));
        };
        cx.cluster
            .on_coordinator_error(&group.key, response.node, &error);
        // The group is deleted if it has lost all members, including this one.
        let is_outdated = error.is_rebalance() || error.is(ErrorCode::GroupIdNotFound);
        if is_outdated && group.is_subscribed() {
            group.check_membership();
            cx.back_off(&mut self.backoff, error);
        } else if error.is_retriable() {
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
                // The response has either the topic's name or its id.
                let mut sent = commit.offsets.iter().filter(|_| topic.name.is_empty());
                let sent = sent.find(|it| it.topic_id == topic.topic_id);
                let name = sent.map_or(&*topic.name, |it| &it.id.topic);
                format!(
                    "cannot commit the offset of {name}-{}",
                    entry.partition_index
                )
            };
            let checked = Error::check(entry.error_code, None, what);
            commit.may_be_written |= checked.as_ref().err().is_none_or(Error::is_retriable);
            result = result.and(checked);
        }
    }
    result
}
