//! Membership in a group of the consumer protocol (KIP-848). The coordinator computes the
//! assignment, and the member reconciles its partitions with it.
//!
//! | state | event | next |
//! |---|---|---|
//! | outside (epoch 0) | a heartbeat succeeds | member |
//! | outside | the broker or the group lacks the protocol | the classic protocol, if it is allowed |
//! | outside | an earlier instance holds the `group.instance.id` | outside; that instance is made to leave |
//! | member | an assignment | member; it revokes and adds partitions |
//! | member | it is fenced, or its session has expired | outside; its partitions are lost |
//! | any | `leave` | outside |
//!
//! Invariants:
//! - Claimed until released: every full heartbeat lists the partitions of the last assignment and
//!   the revoked ones whose offsets are not committed yet. The coordinator therefore gives no other
//!   member a partition that this one reads or may still start.
//! - Unbroken ownership: a member joins without partitions.
//! - Fenced after a loss: the member rejoins with a new id. With the old one it may get its epoch
//!   back, and a transaction could then commit offsets after the member has fetched them again.

use std::collections::{BTreeMap, BTreeSet};

use ottla_machine::{CollectBTree, Rng, quoted, sometimes};
use ottla_protocol::messages::consumer_group_describe_response::DescribedGroup;
use ottla_protocol::messages::consumer_group_heartbeat_request::TopicPartitions;
use ottla_protocol::messages::metadata_request::MetadataRequestTopic;
use ottla_protocol::messages::{
    ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse, ConsumerGroupHeartbeatRequest,
    ConsumerGroupHeartbeatResponse, MetadataRequest, MetadataResponse,
};
use ottla_protocol::{ErrorCode, Uuid};

use super::assignment::{Assignment, Rebalance};
use super::heartbeats::{
    Confirmation, FENCED, Heartbeats, LEAVE_EPOCH, Partitions, by_topic_id, partitions,
};
use super::membership::Membership;
use super::survey::Survey;
use crate::cluster::{Call, Cluster, Lane, Request, Response, owned};
use crate::config::{ConsumerConfig, Protocol};
use crate::context::Context;
use crate::error::Error;
use crate::limits::{FOLLOW_UP_HEARTBEAT_MS, PATTERN_RESOLUTION_MS};
use crate::offsets::{Start, TopicPartition, check_topic, listed};

/// The epoch of a static member that leaves but keeps its partitions for its successor.
const STATIC_LEAVE_EPOCH: i32 = -2;

/// A request for something that heartbeats do not tell.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Lookup {
    /// The names of assigned topics that match the pattern.
    Names,
    /// Whether the member has reached its target assignment.
    Progress,
    /// The member that holds this one's `group.instance.id`.
    Predecessor,
}

/// Whether the coordinator has no further partitions in store for this epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Completion {
    Unknown,
    /// It is unknown, and the application waits for it.
    Awaited,
    Complete,
}

#[derive(Debug)]
pub(super) struct Modern {
    pub(super) group: Membership,
    pub(super) heartbeats: Heartbeats,
    /// The topic id under which each partition of the [`Assignment`] was assigned.
    topic_ids: BTreeMap<TopicPartition, Uuid>,
    /// The metadata version with which the partitions were last reconciled, unless they or the
    /// assignment have changed since.
    reconciled: Option<u64>,
    /// Whether the metadata lacks a topic of the assignment.
    lacks_topics: bool,
    lookup: Option<(u64, Lookup)>,
    /// Limits the lookups to one per heartbeat.
    may_look_up: bool,
    completion: Completion,
    has_joined: bool,
    /// The reason to continue with the classic protocol.
    pub(super) fallback: Option<Error>,
}

impl Modern {
    pub(super) fn new(group: Membership, rng: Rng) -> Modern {
        Modern {
            group,
            heartbeats: Heartbeats::new(rng),
            topic_ids: BTreeMap::new(),
            reconciled: None,
            lacks_topics: false,
            lookup: None,
            may_look_up: false,
            completion: Completion::Unknown,
            has_joined: false,
            fallback: None,
        }
    }

    pub(super) fn is_stable(&self) -> bool {
        self.heartbeats.is_settled() && self.reconciled.is_some() && !self.lacks_topics
    }

    /// Whether the member has all partitions that it is going to get. A heartbeat does not reveal
    /// those that another member has yet to release, so the first call starts lookups and sets
    /// `wants_turn`.
    pub(super) fn is_ready(&mut self, wants_turn: &mut bool) -> bool {
        if self.completion == Completion::Unknown {
            self.completion = Completion::Awaited;
            *wants_turn = true;
        }
        self.completion == Completion::Complete && self.is_stable()
    }

    /// Compares the partitions with the coordinator's assignment.
    pub(super) fn check(&self, assignment: &Assignment, cluster: &Cluster) {
        if let Some((call, _)) = self.lookup {
            cluster.network.check_pending(call, "lookup");
        }
        for (_, it) in assignment.partitions.iter() {
            let key = (self.topic_ids[&it.id], it.id.partition);
            let is_assigned = self.heartbeats.target.contains(&key);
            let may_keep = is_assigned || it.is_revoked || self.reconciled.is_none();
            assert!(may_keep, "{} is not assigned to this member", it.id);
        }
    }

    pub(super) fn on_subscribed(&mut self) {
        self.heartbeats.on_change();
        self.on_outdated();
    }

    pub(super) fn on_released(&mut self) {
        self.heartbeats.on_change();
        self.reconciled = None;
    }

    fn on_outdated(&mut self) {
        self.reconciled = None;
        if self.completion == Completion::Complete {
            self.completion = Completion::Unknown;
        }
        self.lookup.take_if(|(_, it)| *it == Lookup::Progress);
    }

    pub(super) fn leave(&mut self, cx: &mut Context<'_>, assignment: &mut Assignment) {
        let request = self.leave_request(&cx.config.consumer, &self.heartbeats.member_id);
        self.heartbeats.leave(cx, &mut self.group, request);
        self.heartbeats.renew_id();
        self.reset(cx, assignment, None);
    }

    fn leave_request(
        &self,
        config: &ConsumerConfig,
        member_id: &str,
    ) -> ConsumerGroupHeartbeatRequest<'static> {
        ConsumerGroupHeartbeatRequest {
            group_id: owned(&self.group.name),
            member_id: owned(member_id),
            member_epoch: match config.instance_id {
                Some(_) => STATIC_LEAVE_EPOCH,
                None => LEAVE_EPOCH,
            },
            instance_id: config.instance_id.as_deref().map(owned),
            ..ConsumerGroupHeartbeatRequest::default()
        }
    }

    /// Gives up the epoch and all partitions.
    pub(super) fn reset(
        &mut self,
        cx: &mut Context<'_>,
        assignment: &mut Assignment,
        reason: Option<&str>,
    ) {
        self.group.lose_partitions(cx, assignment, reason);
        if 0 < self.heartbeats.epoch {
            self.heartbeats.renew_id();
        }
        self.heartbeats.reset();
        self.on_outdated();
        self.lookup = None;
        if cx.config.consumer.follows_group {
            // Without this member, the group may become a classic one.
            self.group.survey = Survey::Due;
        }
        // The commits of the lost partitions have to fail now.
        cx.request_turn();
    }

    pub(super) fn poll(&mut self, cx: &mut Context<'_>, assignment: &mut Assignment) {
        self.group.watch_topics(cx.cluster);
        let config = &cx.config.consumer;
        let expires_at = self.heartbeats.alive_at.after_ms(config.session_timeout_ms);
        if 0 < self.heartbeats.epoch && cx.is_due(expires_at) {
            let reason = "no heartbeat succeeded within session.timeout.ms";
            self.reset(cx, assignment, Some(reason));
        }
        if self.reconciled.replace(cx.cluster.version) != Some(cx.cluster.version) {
            self.reconcile(cx, assignment);
        }
        if self.lacks_topics {
            cx.cluster.keep_refreshing();
        }
        let node = match cx.cluster.coordinator(&self.group.key) {
            Ok(Some(node)) => node,
            Ok(None) => return,
            Err(error) => return self.on_error(cx, assignment, -1, error),
        };
        if !self.group.may_join(cx, node) {
            return;
        }
        self.look_up(cx, node);
        self.remove_former_ids(cx, node);
        let limit_ms = match self.completion == Completion::Awaited {
            true => config.heartbeat_interval_ms.min(FOLLOW_UP_HEARTBEAT_MS),
            false => config.heartbeat_interval_ms,
        };
        let group = &self.group;
        let held = self.topic_ids.iter();
        let held = held.map(|(id, topic_id)| (*topic_id, id.partition));
        let request = |member: &Heartbeats, is_full: bool| {
            let claimed = || member.target.iter().copied().chain(held).collect_btree();
            heartbeat(config, group, member, is_full.then(claimed))
        };
        self.heartbeats.poll(cx, (group, node), limit_ms, request);
    }

    /// Precedes each attempt to join, so that the partitions need not wait for a session to expire.
    fn remove_former_ids(&mut self, cx: &mut Context<'_>, node: i32) {
        if self.heartbeats.is_in_flight() || !cx.is_due(self.group.backoff.until) {
            return;
        }
        for id in &self.heartbeats.former_ids {
            self.send_leave(cx, node, id);
        }
    }

    fn send_leave(&self, cx: &mut Context<'_>, node: i32, member_id: &str) {
        let request = self.leave_request(&cx.config.consumer, member_id);
        let call = Call::new(request, cx.config.request_timeout_ms);
        cx.cluster.network.call(node, Lane::Coordinator, call);
    }

    /// Revokes the partitions that the assignment lacks, and adds those whose topics are known.
    fn reconcile(&mut self, cx: &mut Context<'_>, assignment: &mut Assignment) {
        self.topic_ids.retain(|id, _| assignment.get(id).is_some());
        let (target, ids) = (&self.heartbeats.target, &self.topic_ids);
        let is_removed = |id: &TopicPartition| !target.contains(&(ids[id], id.partition));
        let mut partitions = assignment.partitions.iter();
        if partitions.any(|(_, it)| !it.is_revoked && is_removed(&it.id)) {
            sometimes!(cx.fx, "a heartbeat revoked a consumer's partitions");
            assignment.revoke(is_removed);
            cx.request_turn();
        }
        let mut added = self.heartbeats.resolved(cx.cluster);
        self.lacks_topics = added.len() < target.len();
        let subscription = self.group.subscription.as_ref();
        added.retain(|id, _| {
            assignment.get(id).is_none() && subscription.is_some_and(|it| it.may_include(&id.topic))
        });
        if !added.is_empty() {
            let (epoch, group) = (self.heartbeats.epoch, quoted(&self.group.name));
            let partitions = listed(added.keys());
            cx.info(format!(
                "epoch {epoch} of group {group} adds [{partitions}] to this consumer"
            ));
        }
        for id in added.keys() {
            assignment.add(id.clone(), Start::Committed);
        }
        assignment.announce(added.keys().cloned().collect(), Rebalance::Assigned);
        self.topic_ids.append(&mut added);
        cx.notify();
    }

    fn look_up(&mut self, cx: &mut Context<'_>, node: i32) {
        if !self.may_look_up || self.lookup.is_some() {
            return;
        }
        if self.lacks_topics && self.group.pattern().is_some() {
            let ids: BTreeSet<Uuid> = self.heartbeats.target.iter().map(|it| it.0).collect_btree();
            let topic = |topic_id| MetadataRequestTopic {
                topic_id,
                name: None,
            };
            let request = MetadataRequest {
                topics: Some(ids.into_iter().map(topic).collect()),
                allow_auto_topic_creation: false,
                ..MetadataRequest::default()
            };
            self.send_lookup(cx, node, Lookup::Names, request);
        } else if self.completion == Completion::Awaited
            && self.is_stable()
            && !self.heartbeats.is_in_flight()
        {
            self.send_lookup(cx, node, Lookup::Progress, self.describe_request());
        }
    }

    fn describe_request(&self) -> ConsumerGroupDescribeRequest<'static> {
        ConsumerGroupDescribeRequest {
            group_ids: vec![owned(&self.group.name)],
            include_authorized_operations: false,
        }
    }

    fn send_lookup(&mut self, cx: &mut Context<'_>, node: i32, kind: Lookup, it: impl Request) {
        let call = Call::new(it, cx.config.request_timeout_ms);
        let id = cx.cluster.network.call(node, Lane::Coordinator, call);
        (self.lookup, self.may_look_up) = (Some((id, kind)), false);
    }

    pub(super) fn on_response(
        &mut self,
        cx: &mut Context<'_>,
        assignment: &mut Assignment,
        response: &Response,
    ) {
        if let Some((_, kind)) = self.lookup.take_if(|(id, _)| *id == response.id) {
            return self.on_lookup(cx, kind, response);
        }
        let (epoch, version) = (self.heartbeats.epoch, self.heartbeats.version);
        let decode = |group: &Membership| confirmation(group, response);
        match (self.heartbeats).on_response(cx, &mut self.group, response, decode) {
            None => {}
            Some(Err(error)) => self.on_error(cx, assignment, response.node, error),
            Some(Ok(())) => {
                (self.has_joined, self.may_look_up) = (true, true);
                let has_changed = version != self.heartbeats.version;
                if has_changed {
                    // The coordinator may be waiting for a partition that was never started.
                    self.heartbeats.send_full();
                }
                if has_changed || epoch != self.heartbeats.epoch {
                    self.on_outdated();
                }
            }
        }
    }

    /// A lookup that fails is repeated after the next heartbeat.
    fn on_lookup(&mut self, cx: &mut Context<'_>, kind: Lookup, response: &Response) {
        if kind == Lookup::Names {
            let decoded = response.decode(MetadataResponse::decode);
            let names = decoded.iter().flat_map(|it| &it.topics);
            let names = names.filter_map(|it| it.name.as_deref());
            for name in names.filter(|it| check_topic(it).is_ok()) {
                cx.cluster.watch(&name.into());
            }
            return;
        }
        let described = response.decode(ConsumerGroupDescribeResponse::decode);
        let described = described.and_then(|it| {
            let group = it.groups.into_iter().next().unwrap_or_default();
            Error::check(group.error_code, None, String::new).map(|()| group)
        });
        match (kind, described) {
            (Lookup::Predecessor, Ok(group)) => self.replace(cx, response.node, &group),
            (Lookup::Progress, Ok(group)) if !self.has_target(cx, &group) => {}
            (Lookup::Progress, Err(error)) if error.is_retriable() => {}
            // A member that may not describe its group has to go by its heartbeats.
            (Lookup::Progress, _) => {
                self.completion = Completion::Complete;
                cx.notify();
            }
            _ => {}
        }
    }

    /// Whether the member has received the target assignment of the group's current epoch.
    fn has_target(&self, cx: &Context<'_>, group: &DescribedGroup<'_>) -> bool {
        let member = &self.heartbeats;
        // Nothing shows whether the coordinator has resolved a pattern.
        let may_be_resolving = self.group.pattern().is_some()
            && member.target.is_empty()
            && member.age_ms(cx.now) < PATTERN_RESOLUTION_MS;
        let mut described = group.members.iter();
        let described = described.find(|it| it.member_id == member.member_id);
        described.is_some_and(|it| {
            let topics = it.target_assignment.topic_partitions.iter();
            partitions(topics.map(|it| (it.topic_id, &it.partitions))) == member.target
        }) && group.group_epoch == member.epoch
            && !may_be_resolving
    }

    /// Frees the `group.instance.id` by leaving in the name of its holder, which is an instance
    /// that has crashed, or this one. As in a classic group, the newest instance wins.
    fn replace(&mut self, cx: &mut Context<'_>, node: i32, group: &DescribedGroup<'_>) {
        let config = &cx.config.consumer;
        let mut members = group.members.iter();
        let holder = members.find(|it| it.instance_id.as_deref() == config.instance_id.as_deref());
        let Some(holder) = holder.filter(|it| it.member_epoch != STATIC_LEAVE_EPOCH) else {
            return;
        };
        if 0 < self.heartbeats.epoch {
            return;
        }
        let member = &self.heartbeats;
        let mut own_ids = member.former_ids.iter().chain([&member.member_id]);
        if self.has_joined && own_ids.all(|it| *it != holder.member_id) {
            let code = ErrorCode::FencedInstanceId.code();
            self.group
                .on_replaced(Error::kafka("cannot rejoin the group", code, None));
            return cx.notify();
        }
        self.send_leave(cx, node, &holder.member_id);
    }

    fn on_error(
        &mut self,
        cx: &mut Context<'_>,
        assignment: &mut Assignment,
        node: i32,
        error: Error,
    ) {
        self.group.back_off(cx, node, &error);
        let is_member = 0 < self.heartbeats.epoch;
        let lacks_protocol = error.is(ErrorCode::UnsupportedVersion)
            || error.is(ErrorCode::GroupIdNotFound) && !is_member;
        if lacks_protocol {
            self.reset(cx, assignment, Some(error.message()));
            let requirement = match cx.config.consumer.protocol {
                _ if cx.config.consumer.remote_assignor.is_some() => "group.remote.assignor",
                Protocol::Consumer => "group.protocol=consumer",
                _ => return self.fallback = Some(error),
            };
            let error = error.within(&format!(
                "{requirement} needs Kafka 4.0 or later with the feature group.version, and a \
                 group that can use the consumer protocol"
            ));
            self.group.report(cx, &mut assignment.error, error);
        } else if error.is(ErrorCode::FencedInstanceId) {
            self.reset(cx, assignment, Some(error.message()));
            self.group.on_replaced(error);
        } else if error.is(ErrorCode::UnreleasedInstanceId) {
            if self.lookup.is_none() {
                self.send_lookup(cx, node, Lookup::Predecessor, self.describe_request());
            }
        } else if error.is_any(&FENCED) {
            self.reset(cx, assignment, Some(error.message()));
        } else if !error.is_retriable() {
            self.group.report(cx, &mut assignment.error, error);
        }
    }
}

/// Builds a heartbeat. One with the `claimed` partitions has all fields.
fn heartbeat(
    config: &ConsumerConfig,
    group: &Membership,
    member: &Heartbeats,
    claimed: Option<Partitions>,
) -> ConsumerGroupHeartbeatRequest<'static> {
    let request = ConsumerGroupHeartbeatRequest {
        group_id: owned(&group.name),
        member_id: owned(&member.member_id),
        member_epoch: member.epoch,
        instance_id: config.instance_id.as_deref().map(owned),
        ..ConsumerGroupHeartbeatRequest::default()
    };
    let Some(claimed) = claimed else {
        return request;
    };
    let claimed = claimed.into_iter().filter(|_| 0 < member.epoch);
    ConsumerGroupHeartbeatRequest {
        rack_id: config.rack.as_deref().map(owned),
        rebalance_timeout_ms: config.max_poll_interval_ms as i32,
        subscribed_topic_names: Some(group.topics().map(|it| owned(it)).collect()),
        subscribed_topic_regex: Some(owned(group.pattern().unwrap_or_default())),
        server_assignor: config.remote_assignor.as_deref().map(owned),
        topic_partitions: Some(by_topic_id(claimed, |topic_id, partitions| {
            TopicPartitions {
                topic_id,
                partitions,
            }
        })),
        ..request
    }
}

fn confirmation(group: &Membership, response: &Response) -> Result<Confirmation, Error> {
    let it = response.decode(ConsumerGroupHeartbeatResponse::decode)?;
    Error::check(it.error_code, it.error_message.as_deref(), || {
        format!("a heartbeat in group {} failed", quoted(&group.name))
    })?;
    Ok(Confirmation {
        epoch: it.member_epoch,
        interval_ms: it.heartbeat_interval_ms,
        assignment: it.assignment.map(|it| {
            let topics = it.topic_partitions.iter();
            partitions(topics.map(|it| (it.topic_id, &it.partitions)))
        }),
    })
}
