//! Membership in a group of the classic protocol, in which one member computes the assignment.
//!
//! | state | event | next |
//! |---|---|---|
//! | Outside, Stable | a rebalance is needed; with an eager protocol, all partitions are released | Joining |
//! | Joining | the response, as a follower | Syncing |
//! | Joining | the response, as the leader | Assigning |
//! | Assigning | new metadata has arrived | Syncing |
//! | Syncing | the response | Stable |
//! | Joining, Syncing | an error | Outside; the member keeps its partitions |
//! | any | the member is unknown | Outside; its partitions are lost |
//! | any | its session has expired, or its generation is rejected | Expired; its partitions are lost |
//! | Expired | LeaveGroup has succeeded | Outside, without a member id |
//! | any | `leave` | Outside |
//!
//! Invariants:
//! - Claimed until released: a revoked partition is reported as owned until its offset is
//!   committed, so no other member gets it earlier.
//! - Unbroken ownership: the member keeps its partitions only if it has missed no generation.
//! - Fenced after a loss: the member rejoins with a new id. With the old one it may get its
//!   generation back, and a transaction could then commit offsets after it has fetched them again.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ottla_machine::{CollectBTree, Time, quoted, sometimes};
use ottla_protocol::messages::{
    HeartbeatResponse, JoinGroupResponse, LeaveGroupResponse, SyncGroupResponse,
};
use ottla_protocol::{ApiKey, ErrorCode, Uuid};

use super::assignment::Assignment;
use super::assignor::Member;
use super::classic_protocol::{Share, decode_share, hash};
use super::classic_requests as requests;
use super::membership::Membership;
use crate::cluster::{Body, Call, Cluster, Lane, Response};
use crate::config::Strategy;
use crate::context::Context;
use crate::error::{Error, ErrorKind};
use crate::limits::FOLLOW_UP_HEARTBEAT_MS;
use crate::offsets::{GroupOffsets, Start, TopicPartition, listed};

#[derive(Debug, PartialEq, Eq)]
enum State {
    Outside,
    /// The coordinator may still accept the member's last generation.
    Expired,
    Joining,
    /// The members, and the metadata version that the assignment waits for.
    Assigning(Vec<Member>, u64),
    Syncing,
    Stable,
}

/// A heartbeat in flight.
#[derive(Debug)]
struct Heartbeat {
    call: u64,
    sent_at: Time,
    /// Whether the member has been stable since it was sent.
    is_stable: bool,
}

#[derive(Debug)]
pub(super) struct Classic {
    pub(super) group: Membership,
    state: State,
    pub(super) member_id: String,
    pub(super) generation: i32,
    synced_generation: i32,
    strategy: Option<Strategy>,
    pub(super) needs_join: bool,
    /// The request in flight that changes the state, and its broker.
    call: Option<(u64, i32)>,
    heartbeat: Option<Heartbeat>,
    heartbeat_at: Time,
    /// When the coordinator last confirmed the session, at the latest.
    alive_at: Time,
    /// When to rejoin if no member has started the follow-up of a partial assignment.
    follow_up_at: Option<Time>,
    /// As the leader: the id and partition count of each topic when it was assigned.
    assigned_topics: BTreeMap<Arc<str>, (Uuid, usize)>,
    /// As a static follower: how many partitions its topics had when they were assigned, and the
    /// metadata version at the time. Before Kafka 3.2, a static leader that restarts is told that
    /// it is a follower, so no other member would notice new partitions (KIP-814).
    assigned_count: Option<(u32, u64)>,
}

impl Classic {
    pub(super) fn new(group: Membership) -> Classic {
        Classic {
            needs_join: group.is_subscribed(),
            group,
            state: State::Outside,
            member_id: String::new(),
            generation: -1,
            synced_generation: -1,
            strategy: None,
            call: None,
            heartbeat: None,
            heartbeat_at: Time::ZERO,
            alive_at: Time::ZERO,
            follow_up_at: None,
            assigned_topics: BTreeMap::new(),
            assigned_count: None,
        }
    }

    pub(super) fn is_stable(&self) -> bool {
        self.state == State::Stable && !self.needs_join && self.follow_up_at.is_none()
    }

    /// Whether the member is the leader, and another member subscribes to the topic.
    pub(super) fn assigns(&self, topic: &str) -> bool {
        self.assigned_topics.contains_key(topic)
    }

    /// Checks that the state waits only for requests that are in flight.
    pub(super) fn check(&self, cluster: &Cluster) {
        if let Some(heartbeat) = &self.heartbeat {
            cluster.network.check_pending(heartbeat.call, "Heartbeat");
        }
        let waits = matches!(self.state, State::Joining | State::Syncing);
        match self.call {
            Some((call, _)) => cluster.network.check_pending(call, "rebalance"),
            None => assert!(!waits, "{:?} has a request in flight", self.state),
        }
    }

    fn topics(&self) -> BTreeSet<Arc<str>> {
        self.group.topics().cloned().collect_btree()
    }

    /// The fields that identify the member in a request.
    fn identity(&self, cx: &Context<'_>) -> GroupOffsets {
        GroupOffsets {
            group: self.group.name.clone(),
            generation: self.generation,
            member_id: self.member_id.clone(),
            instance_id: cx.config.consumer.instance_id.clone(),
            offsets: Vec::new(),
            topic_ids: BTreeMap::new(),
        }
    }

    /// Sends a heartbeat now, to learn whether the group has moved on.
    pub(super) fn check_membership(&mut self) {
        self.heartbeat_at = Time::ZERO;
    }

    /// Leaves the group and stays out. A static member only stops sending heartbeats.
    pub(super) fn leave(
        &mut self,
        cx: &mut Context<'_>,
        assignment: &mut Assignment,
        reason: &str,
    ) {
        if let Ok(Some(node)) = cx.cluster.coordinator(&self.group.key)
            && !self.member_id.is_empty()
            && cx.config.consumer.instance_id.is_none()
        {
            let call = requests::leave(cx.config, &self.group.name, &self.member_id, reason);
            cx.cluster.network.call(node, Lane::Coordinator, call);
            self.group.is_leaving = true;
        }
        self.reset(cx, assignment, None);
        self.member_id.clear();
        self.group.is_suspended = true;
    }

    /// Gives up all partitions, and then the member id.
    pub(super) fn expire(
        &mut self,
        cx: &mut Context<'_>,
        assignment: &mut Assignment,
        reason: &str,
    ) {
        self.reset(cx, assignment, Some(reason));
        self.state = State::Expired;
    }

    /// Gives up the generation and all partitions.
    fn reset(&mut self, cx: &mut Context<'_>, assignment: &mut Assignment, reason: Option<&str>) {
        self.group.lose_partitions(cx, assignment, reason);
        if self.call.take().is_some() {
            cx.cluster
                .network
                .drop_where(|_, lane| lane == Lane::Rebalance);
        }
        (self.state, self.generation, self.needs_join) = (State::Outside, -1, true);
        (self.heartbeat, self.follow_up_at) = (None, None);
        // The commits of the lost partitions have to fail now.
        cx.request_turn();
    }

    pub(super) fn poll(&mut self, cx: &mut Context<'_>, assignment: &mut Assignment) {
        self.group.watch_topics(cx.cluster);
        (self.assigned_topics.keys()).for_each(|topic| cx.cluster.watch(topic));
        self.run_timers(cx, assignment);
        let node = match cx.cluster.coordinator(&self.group.key) {
            Ok(Some(node)) => node,
            Ok(None) => return,
            Err(error) => return self.on_error(cx, assignment, -1, error),
        };
        if self.call.is_some_and(|(_, sent_to)| sent_to != node) {
            cx.cluster
                .network
                .drop_where(|_, lane| lane == Lane::Rebalance);
        }
        match &self.state {
            State::Outside | State::Stable if self.needs_join => self.join(cx, assignment, node),
            State::Expired if self.call.is_none() && cx.is_due(self.group.backoff.until) => {
                let reason = "the consumer has lost its partitions";
                let call = requests::leave(cx.config, &self.group.name, &self.member_id, reason);
                self.send(cx, node, call);
            }
            State::Assigning(members, version) if *version <= cx.cluster.version => {
                let strategy = self.strategy.expect("a leader has joined");
                let shares = requests::shares(cx, strategy, members, &mut self.assigned_topics);
                self.sync(cx, node, shares);
            }
            _ => {}
        }
        if 0 <= self.generation && self.heartbeat.is_none() && cx.is_due(self.heartbeat_at) {
            let call = requests::heartbeat(cx.config, &self.identity(cx));
            self.heartbeat = Some(Heartbeat {
                call: cx.cluster.network.call(node, Lane::Coordinator, call),
                sent_at: cx.now,
                is_stable: self.state == State::Stable,
            });
        }
    }

    fn run_timers(&mut self, cx: &mut Context<'_>, assignment: &mut Assignment) {
        if 0 <= self.generation
            && cx.is_due(
                self.alive_at
                    .after_ms(cx.config.consumer.session_timeout_ms),
            )
        {
            let reason = "no heartbeat succeeded within session.timeout.ms";
            self.expire(cx, assignment, reason);
        }
        if self.state == State::Stable {
            let mut topics = self.assigned_topics.iter();
            let has_changed = topics.any(|(name, old)| requests::shape(cx.cluster, name) != *old);
            let subscribed = self.assigned_count.zip(self.group.subscription.as_ref());
            self.needs_join |= subscribed.is_some_and(|((count, version), it)| {
                version < cx.cluster.version
                    && count < requests::partition_count(cx.cluster, &it.topics)
            });
            self.needs_join |= has_changed || self.follow_up_at.is_some_and(|at| cx.is_due(at));
        }
    }

    fn join(&mut self, cx: &mut Context<'_>, assignment: &mut Assignment, node: i32) {
        if self.strategy != Some(Strategy::CooperativeSticky) && !assignment.slots.is_empty() {
            if assignment.partitions.iter().any(|(_, it)| !it.is_revoked) {
                assignment.revoke(|_| true);
                cx.notify();
                cx.request_turn();
            }
            return;
        }
        if self.group.awaits_matches()
            || !cx.is_due(self.group.backoff.until)
            || !self.group.may_join(cx, node)
        {
            return;
        }
        let owned = assignment.partitions.iter().map(|(_, it)| it.id.clone());
        let member = Member {
            id: self.member_id.clone(),
            instance_id: cx.config.consumer.instance_id.clone(),
            topics: self.topics(),
            owned: owned.collect(),
            generation: self.generation,
            synced_generation: self.synced_generation.min(self.generation),
        };
        let offered = self.group.strategies(&cx.config.consumer.strategies);
        let call = requests::join(cx.config, &self.group.name, &member, &offered);
        self.send(cx, node, call);
        (self.state, self.needs_join, self.follow_up_at) = (State::Joining, false, None);
        self.heartbeat
            .iter_mut()
            .for_each(|it| it.is_stable = false);
    }

    fn sync(&mut self, cx: &mut Context<'_>, node: i32, shares: Vec<(String, Share)>) {
        let member = self.identity(cx);
        let strategy = self.strategy.expect("a member that syncs has joined");
        self.send(
            cx,
            node,
            requests::sync(cx.config, &member, strategy, shares),
        );
        sometimes!(cx.fx, "a consumer sent SyncGroup");
        self.state = State::Syncing;
    }

    fn send(&mut self, cx: &mut Context<'_>, node: i32, call: Call) {
        self.call = Some((cx.cluster.network.call(node, Lane::Rebalance, call), node));
    }

    pub(super) fn on_response(
        &mut self,
        cx: &mut Context<'_>,
        assignment: &mut Assignment,
        response: &Response,
    ) {
        if self.state == State::Expired && self.call.take_if(|it| it.0 == response.id).is_some() {
            return self.on_expired_left(cx, assignment, response);
        }
        if response.key == ApiKey::LeaveGroup {
            // If it has failed, the coordinator removes the member when its session expires.
            self.group.is_leaving = false;
            return cx.notify();
        }
        if let Some(heartbeat) = self.heartbeat.take_if(|it| it.call == response.id) {
            return self.on_heartbeat(cx, assignment, &heartbeat, response);
        }
        if self.call.take_if(|(id, _)| *id == response.id).is_none() {
            return;
        }
        let result = response.body.clone().and_then(|body| match self.state {
            State::Joining => self.on_join(cx, assignment, &body),
            _ => self.on_sync(cx, assignment, &body),
        });
        if let Err(error) = result {
            (self.state, self.needs_join) = (State::Outside, true);
            self.on_error(cx, assignment, response.node, error);
        }
    }

    fn on_expired_left(
        &mut self,
        cx: &mut Context<'_>,
        assignment: &mut Assignment,
        response: &Response,
    ) {
        let what = || format!("cannot leave group {}", quoted(&self.group.name));
        let decoded = response.decode(LeaveGroupResponse::decode);
        let left = decoded.and_then(|it| {
            Error::check(it.error_code, None, what)?;
            Error::check(it.members.first().map_or(0, |it| it.error_code), None, what)
        });
        match left {
            Err(error)
                if !error.is_any(&[ErrorCode::GroupIdNotFound, ErrorCode::UnknownMemberId]) =>
            {
                self.on_error(cx, assignment, response.node, error)
            }
            _ => (self.state, self.member_id) = (State::Outside, String::new()),
        }
    }

    fn on_join(
        &mut self,
        cx: &mut Context<'_>,
        assignment: &mut Assignment,
        body: &Body,
    ) -> Result<(), Error> {
        let joined = body.decode(JoinGroupResponse::decode)?;
        if joined.error_code == ErrorCode::MemberIdRequired.code()
            && self.member_id != joined.member_id
        {
            self.member_id = joined.member_id.into();
            (self.state, self.needs_join) = (State::Outside, true);
            return Ok(());
        }
        let advice = requests::advice(joined.error_code);
        Error::check(joined.error_code, advice, || {
            format!("cannot join group {}", quoted(&self.group.name))
        })?;
        let offered = self.group.strategies(&cx.config.consumer.strategies);
        let strategy =
            (offered.iter()).find(|it| Some(it.name()) == joined.protocol_name.as_deref());
        let strategy = *strategy.ok_or_else(|| body.malformed("the protocol was not offered"))?;
        // A group of the consumer protocol has no leader. Its coordinator skips epochs, but never
        // moves a partition that the member still claims.
        let is_next = joined.leader.is_empty()
            || (0..=1).contains(&(i64::from(joined.generation_id) - i64::from(self.generation)));
        if !is_next || self.member_id != joined.member_id {
            // The leader may withhold the partitions that the request has claimed.
            self.needs_join |= !assignment.slots.is_empty();
            self.group.lose_partitions(
                cx,
                assignment,
                Some("the group has rebalanced without this member"),
            );
        } else if strategy != Strategy::CooperativeSticky {
            self.group.lose_partitions(
                cx,
                assignment,
                Some("a new member does not support cooperative-sticky"),
            );
        }
        (self.member_id, self.generation) = (joined.member_id.to_string(), joined.generation_id);
        (self.strategy, self.alive_at, self.heartbeat) = (Some(strategy), cx.now, None);
        self.heartbeat_at = cx.now.after_ms(cx.config.consumer.heartbeat_interval_ms);
        self.assigned_topics.clear();
        if joined.leader != joined.member_id {
            self.sync(cx, body.node, Vec::new());
            return Ok(());
        }
        // A restarted static leader also computes an assignment. The coordinator ignores it.
        let members = requests::members(cx, &joined);
        let topics = members.iter().flat_map(|it| &it.topics);
        self.assigned_topics = topics
            .map(|name| (name.clone(), (Uuid::ZERO, 0)))
            .collect_btree();
        self.assigned_topics
            .keys()
            .for_each(|topic| cx.cluster.watch(topic));
        self.state = State::Assigning(members, cx.cluster.refresh_now());
        Ok(())
    }

    fn on_sync(
        &mut self,
        cx: &mut Context<'_>,
        assignment: &mut Assignment,
        body: &Body,
    ) -> Result<(), Error> {
        let synced = body.decode(SyncGroupResponse::decode)?;
        let group = quoted(&self.group.name);
        Error::check(synced.error_code, None, || {
            format!("cannot get an assignment in group {group}")
        })?;
        let share = decode_share(&synced.assignment).map_err(|why| {
            let message = format!("the leader of group {group} sent a malformed assignment: {why}");
            Error::new(ErrorKind::Broken, message)
        })?;
        let topics = self.topics();
        let is_wanted = |id: &&TopicPartition| topics.contains(&id.topic) && 0 <= id.partition;
        let partitions: BTreeSet<_> = share.partitions.iter().filter(is_wanted).collect_btree();
        self.needs_join |= self.is_outdated(&share, &topics);
        let is_static = cx.config.consumer.instance_id.is_some();
        let basis = (share.basis).filter(|_| is_static && self.assigned_topics.is_empty());
        self.assigned_count = basis.map(|it| (it.subscribed, cx.cluster.version));
        assignment.revoke(|id| !partitions.contains(id));
        let added: Vec<_> = partitions
            .into_iter()
            .filter(|id| assignment.get(id).is_none())
            .cloned()
            .collect();
        added
            .iter()
            .for_each(|id| assignment.add(id.clone(), Start::Committed));
        let (generation, owned) = (self.generation, listed(share.partitions.iter()));
        cx.info(format!(
            "generation {generation} of group {group} assigns this consumer [{owned}]"
        ));
        assignment.announce_generation(added);
        let config = &cx.config.consumer;
        self.follow_up_at = share
            .is_partial
            .then(|| cx.now.after_ms(config.session_timeout_ms));
        (self.state, self.alive_at) = (State::Stable, cx.now);
        self.synced_generation = self.generation;
        self.heartbeat_at = cx.now.after_ms(self.heartbeat_interval_ms(cx));
        self.group.backoff.reset();
        cx.notify();
        Ok(())
    }

    /// Whether a share predates the subscription or the topics. A static member that restarts gets
    /// its old share without a rebalance.
    fn is_outdated(&self, share: &Share, topics: &BTreeSet<Arc<str>>) -> bool {
        let is_leader = !self.assigned_topics.is_empty();
        let partitions = requests::partition_total(&self.assigned_topics);
        share
            .partitions
            .iter()
            .any(|id| !topics.contains(&id.topic))
            || share.basis.is_some_and(|it| {
                it.subscription != hash(topics) || is_leader && it.partitions != partitions
            })
    }

    fn heartbeat_interval_ms(&self, cx: &Context<'_>) -> i64 {
        let interval_ms = cx.config.consumer.heartbeat_interval_ms;
        match self.follow_up_at {
            Some(_) => interval_ms.min(FOLLOW_UP_HEARTBEAT_MS),
            None => interval_ms,
        }
    }

    fn on_heartbeat(
        &mut self,
        cx: &mut Context<'_>,
        assignment: &mut Assignment,
        heartbeat: &Heartbeat,
        response: &Response,
    ) {
        self.heartbeat_at = cx.now.after_ms(self.heartbeat_interval_ms(cx));
        let what = || format!("a heartbeat in group {} failed", quoted(&self.group.name));
        let decoded = response.decode(HeartbeatResponse::decode);
        match decoded.and_then(|it| Error::check(it.error_code, None, what)) {
            Err(error) if error.is(ErrorCode::RebalanceInProgress) => {
                self.needs_join |= heartbeat.is_stable
            }
            // The JoinGroup response with the new generation is on its way.
            Err(error) if error.is(ErrorCode::IllegalGeneration) && !heartbeat.is_stable => return,
            Err(error) => {
                self.on_error(cx, assignment, response.node, error);
                self.heartbeat_at = self.heartbeat_at.min(self.group.backoff.until);
                return;
            }
            Ok(()) => {}
        }
        self.alive_at = self.alive_at.max(heartbeat.sent_at);
        if heartbeat.is_stable {
            self.group.backoff.reset();
        }
    }

    fn on_error(
        &mut self,
        cx: &mut Context<'_>,
        assignment: &mut Assignment,
        node: i32,
        error: Error,
    ) {
        self.group.back_off(cx, node, &error);
        if error.is(ErrorCode::FencedInstanceId) {
            self.reset(cx, assignment, Some(error.message()));
            self.member_id.clear();
            self.group.on_replaced(error);
        } else if error.is_any(&[ErrorCode::UnknownMemberId, ErrorCode::IllegalGeneration]) {
            self.reset(cx, assignment, Some(error.message()));
            match error.is(ErrorCode::UnknownMemberId) {
                true => self.member_id.clear(),
                false => self.state = State::Expired,
            }
        } else if !error.is_retriable() && !error.is(ErrorCode::RebalanceInProgress) {
            self.group.report(cx, &mut assignment.error, error);
        }
    }
}
