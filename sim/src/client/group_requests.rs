//! Sends the group requests of members and non-members, and handles their responses.
//!
//! A response affects the member only if its identity is still the one in the request.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use ottla_protocol::ApiKey;

use super::encode::{Frame, Outgoing};
use super::member::{
    COORDINATOR_NOT_AVAILABLE, JoinConfig, NOT_COORDINATOR, State, Step, takes_id,
};
use super::operations::sorted;
use super::sending::{Attempt, Unsent, wait_unless};
use super::task::{INTERNAL, PendingCommit, Task, TaskKind};
use super::topics::{self, Found};
use super::{Client, is_retriable};
use crate::history::consumer_and_streams;
use crate::history::groups::{
    Assignment, Commit, GroupRequest, GroupResponse, NO_GENERATION, Subscription, Who,
};
use crate::history::{Named, Request};
use crate::script::{Assignor, MS, Nanos, Operation, Place};

/// The first OffsetFetch version with `require_stable`.
const STABLE_SINCE: i16 = 7;
/// The first OffsetCommit and OffsetFetch version with a member epoch.
const MEMBER_EPOCH_SINCE: i16 = 9;
const UNSTABLE_OFFSET_COMMIT: i16 = 88;

/// Exceeds the default `offset.metadata.max.bytes`.
const TOO_LONG: u32 = 5_000;
/// The longest commit metadata that the protocol can encode, less the request's number.
const MAX_METADATA: u64 = 32_000;

/// How far a JoinGroup response may overrun the rebalance timeout.
const JOIN_SLACK: Nanos = 5_000 * MS;

impl Client {
    /// Starts a group operation.
    pub(super) fn begin_group_op(
        &mut self,
        number: u32,
        index: usize,
        until: Nanos,
        operation: &Operation,
    ) {
        let now = self.now;
        match operation {
            Operation::JoinGroup {
                group,
                topics,
                instance,
                session_ms,
                rebalance_ms,
                assignors,
                dawdle,
            } => {
                let config = JoinConfig {
                    group: group_name(*group),
                    instance: instance.map(|number| format!("i{number}").into()),
                    topics: self.topics.names(topics),
                    session_ms: *session_ms,
                    rebalance_ms: *rebalance_ms,
                    assignors: assignors.clone(),
                    dawdle: *dawdle,
                };
                self.member.join(now, config);
            }
            Operation::Subscribe { topics } => self.member.subscribe(self.topics.names(topics)),
            Operation::Freeze { lasts } => self.member.frozen = now + lasts,
            Operation::LeaveGroup => self.member.leave(),
            Operation::Vanish { closes } => {
                self.member.vanish();
                if *closes {
                    self.close_connection();
                }
            }
            Operation::CommitOffsets { ahead, late } => {
                let Some(mut pending) = self.member_commit(*ahead) else {
                    return;
                };
                let mut stream = self.stream(number);
                pending.padding = stream.one_in(32).then_some(TOO_LONG);
                let mut task = self.task(number, until, TaskKind::Commit(pending));
                task.not_before = now + late;
                self.enqueue(task);
            }
            Operation::CommitAlone {
                group,
                places,
                ahead,
                padding,
            } => {
                let mut pending = self.standalone_commit(*group, places, *ahead);
                pending.padding = *padding;
                self.enqueue_new(number, until, TaskKind::Commit(pending));
            }
            Operation::KnockAtGroup { .. }
            | Operation::FetchOffsets { .. }
            | Operation::DeleteOffsets { .. }
            | Operation::DescribeGroup { .. }
            | Operation::ListGroups
            | Operation::DescribeModern { .. }
            | Operation::DeleteGroup { .. } => {
                self.enqueue_new(number, until, TaskKind::Group(index));
            }
            // Other operations get here only if they have nothing to do.
            _ => {}
        }
    }

    /// Builds a commit for the member's assigned partitions.
    fn member_commit(&mut self, ahead: Option<i64>) -> Option<PendingCommit> {
        let (who, places) = self.committer()?;
        let mut offsets = Vec::new();
        for place in places {
            let offset = match ahead {
                Some(ahead) => {
                    let position = self.member.positions.entry(place).or_insert(0);
                    *position = (*position + ahead).max(0);
                    *position
                }
                None => match self.reader.position(place) {
                    Some(position) => position.offset,
                    None => continue,
                },
            };
            offsets.push((place, offset));
        }
        (!offsets.is_empty()).then_some(PendingCommit {
            who,
            offsets,
            padding: None,
        })
    }

    /// The member's assigned partitions.
    pub(super) fn owned(&self) -> Vec<Place> {
        let owned = self.member.owned.iter();
        let owned =
            owned.filter_map(|(topic, at)| Some(Place::new(Place::topic_number(topic)?, *at)));
        owned.collect()
    }

    fn standalone_commit(&mut self, group: u32, places: &[Place], ahead: i64) -> PendingCommit {
        let offsets = sorted(places).into_iter().map(|place| {
            let position = self.member.standalone.entry((group, place)).or_insert(0);
            *position = (*position + ahead).max(0);
            (place, *position)
        });
        PendingCommit {
            offsets: offsets.collect(),
            who: non_member(group_name(group)),
            padding: None,
        }
    }

    /// Sends the member's next request if possible. Returns whether it did.
    pub(super) fn send_member(&mut self) -> bool {
        let Some(step) = self.member.next(self.now) else {
            return false;
        };
        let (Some(who), Some(config)) = (self.member.who(), self.member.config.clone()) else {
            return false;
        };
        let partitions = match step {
            Step::Sync => match self.led_partitions() {
                Some(partitions) => partitions,
                None => return false,
            },
            _ => BTreeMap::new(),
        };
        let is_ready = match step {
            Step::FindCoordinator => self.select_any(),
            _ => self.select_coordinator(&who.group),
        };
        if !is_ready {
            return false;
        }
        self.member.busy = true;
        let mut task = self.task(INTERNAL, Nanos::MAX, TaskKind::Member);
        let request = match step {
            Step::FindCoordinator => self.find_request(&mut task, who.group, false),
            Step::Join => self.join_request(&mut task, who, &config),
            Step::Sync => self.sync_request(&mut task, who, &config, &partitions),
            Step::Fetch => {
                let owned = self.owned();
                self.offset_fetch_request(&mut task, who.group.clone(), Some(&owned), Some(who))
            }
            Step::Heartbeat => {
                let frame = self.member_frame(ApiKey::Heartbeat, &who, &mut task);
                let bytes = frame.heartbeat(&who);
                frame.with(Request::Group(GroupRequest::Heartbeat { who }), bytes)
            }
            Step::Leave => {
                let frame = self.member_frame(ApiKey::LeaveGroup, &who, &mut task);
                let bytes = frame.leave_group(&who);
                frame.with(Request::Group(GroupRequest::Leave { who }), bytes)
            }
        };
        self.send_request(task, request);
        true
    }

    /// The header of a member's request, in a version that has its instance id.
    fn member_frame(&mut self, key: ApiKey, who: &Who, task: &mut Task) -> Frame {
        let least = match key {
            _ if who.instance.is_none() => 0,
            ApiKey::JoinGroup => 5,
            _ => 3,
        };
        self.frame_since(key, least, task)
    }

    /// The partition counts of the group's topics, or `None` while metadata is pending.
    fn led_partitions(&mut self) -> Option<BTreeMap<Arc<str>, i32>> {
        let mut partitions = BTreeMap::new();
        let mut known = true;
        for topic in self.member.led_topics() {
            let Some(number) = Place::topic_number(&topic) else {
                continue;
            };
            match self.topics.find(self.now, number) {
                Found::Unknown => known = false,
                Found::Missing => {}
                Found::Known(many) => {
                    partitions.insert(topic, many);
                }
            }
        }
        known.then_some(partitions)
    }

    pub(super) fn find_request(
        &mut self,
        task: &mut Task,
        group: Arc<str>,
        transactional: bool,
    ) -> Outgoing {
        let least = i16::from(transactional);
        let frame = self.frame_since(ApiKey::FindCoordinator, least, task);
        let bytes = frame.find_coordinator(&group, transactional);
        let body = Request::Group(GroupRequest::FindCoordinator { group });
        frame.with(body, bytes)
    }

    fn join_request(&mut self, task: &mut Task, mut who: Who, config: &JoinConfig) -> Outgoing {
        who.generation = NO_GENERATION;
        let frame = self.member_frame(ApiKey::JoinGroup, &who, task);
        let padding = self.me().padding as usize;
        let protocols = config.assignors.iter().map(|assignor| {
            let subscription = self.member.subscription(*assignor);
            (Arc::from(assignor.name()), subscription.padded(padding))
        });
        let protocols: Vec<(Arc<str>, Bytes)> = protocols.collect();
        let bytes = frame.join_group(&who, config.session_ms, config.rebalance_ms, &protocols);
        let body = Request::Group(GroupRequest::Join {
            who,
            session_ms: config.session_ms,
            // Version 0 uses the session timeout as the rebalance timeout.
            rebalance_ms: match frame.version {
                0 => config.session_ms,
                _ => config.rebalance_ms,
            },
            topics: config.topics.clone(),
            protocols,
        });
        let waits = u64::from(config.rebalance_ms.unsigned_abs()) * MS + JOIN_SLACK;
        frame.with(body, bytes).held_for(waits)
    }

    /// Requests a member id without joining, which works from version 4 on (KIP-394).
    fn member_id_request(
        &mut self,
        task: &mut Task,
        group: Arc<str>,
        session_ms: i32,
        assignors: &[Assignor],
    ) -> Outgoing {
        let who = non_member(group);
        let frame = self.frame_since(ApiKey::JoinGroup, 4, task);
        let empty = Subscription::default().bytes();
        let protocols = assignors.iter().map(|it| (it.name().into(), empty.clone()));
        let protocols: Vec<(Arc<str>, Bytes)> = protocols.collect();
        let bytes = frame.join_group(&who, session_ms, session_ms, &protocols);
        let body = Request::Group(GroupRequest::Join {
            who,
            session_ms,
            rebalance_ms: session_ms,
            topics: Vec::new(),
            protocols,
        });
        frame.with(body, bytes)
    }

    fn sync_request(
        &mut self,
        task: &mut Task,
        who: Who,
        config: &JoinConfig,
        partitions: &BTreeMap<Arc<str>, i32>,
    ) -> Outgoing {
        let frame = self.member_frame(ApiKey::SyncGroup, &who, task);
        // A group whose assignments have user data cannot be upgraded.
        let mark = match consumer_and_streams::group_number(&who.group) {
            Some(_) => Bytes::new(),
            None => Bytes::from(format!("{}.{}", self.id(), task.order)),
        };
        let assignments = self.member.assign(partitions, &mark);
        let protocol = self.member.assignor.map(|assignor| assignor.name());
        let bytes = frame.sync_group(&who, protocol, &assignments);
        let waits = u64::from(config.rebalance_ms.unsigned_abs()) * MS;
        let body = Request::Group(GroupRequest::Sync { who, assignments });
        frame.with(body, bytes).held_for(waits)
    }

    /// Builds OffsetCommit. The commit metadata identifies the request.
    pub(super) fn commit_request(&mut self, pending: PendingCommit, task: &mut Task) -> Attempt {
        let who = pending.who;
        let places: Vec<Place> = pending.offsets.iter().map(|(place, _)| *place).collect();
        if !task.raw {
            self.resolve(false, &places)?;
        }
        wait_unless(self.select_coordinator(&who.group))?;
        let least = match consumer_and_streams::group_number(&who.group) {
            _ if self.is_modern(&who) => MEMBER_EPOCH_SINCE,
            _ if who.instance.is_some() => 7,
            // Version 0 names no member.
            number => i16::from(number.is_some()),
        };
        let ids = places.iter().all(|it| self.topics.named(*it, true).by_id);
        let most = if ids { i16::MAX } else { 9 };
        let frame = self.frame_within(ApiKey::OffsetCommit, least..=most, task);
        let mut metadata = format!("{:x}", self.number(frame));
        let padding = pending.padding.unwrap_or_else(|| self.commit_padding(task));
        metadata.extend(std::iter::repeat_n('.', padding as usize));
        let metadata: Arc<str> = metadata.into();
        let named = self.topics.all_named(&places, frame.version >= 10);
        let parts = named.into_iter().zip(pending.offsets);
        let parts = parts.map(|(named, (_, offset))| {
            let metadata = Arc::clone(&metadata);
            (named, Commit { offset, metadata })
        });
        let parts: Vec<(Named, Commit)> = parts.collect();
        let bytes = frame.offset_commit(&who, &parts);
        let body = Request::Group(GroupRequest::Commit { who, parts });
        Ok(frame.with(body, bytes))
    }

    /// A random length for the padding of a commit's metadata.
    pub(super) fn commit_padding(&self, task: &mut Task) -> u32 {
        match self.me().padding {
            0 => 0,
            most => task.stream.size(1, u64::from(most).min(MAX_METADATA)) as u32,
        }
    }

    /// Builds a group request that needs no membership.
    pub(super) fn group_request(&mut self, task: &mut Task, operation: &Operation) -> Attempt {
        let (Operation::KnockAtGroup { group, .. }
        | Operation::FetchOffsets { group, .. }
        | Operation::DeleteOffsets { group, .. }
        | Operation::DescribeGroup { group }
        | Operation::DescribeModern { group, .. }
        | Operation::DeleteGroup { group }) = operation
        else {
            wait_unless(self.select_any())?;
            let frame = self.frame_since(ApiKey::ListGroups, 0, task);
            return Ok(frame.with(Request::Group(GroupRequest::List), frame.list_groups()));
        };
        let group = group_name(*group);
        wait_unless(self.select_coordinator(&group))?;
        Ok(match operation {
            Operation::KnockAtGroup {
                session_ms,
                assignors,
                ..
            } => self.member_id_request(task, group, *session_ms, assignors),
            Operation::DescribeModern { streams, .. } => {
                self.modern_describe(task, group, *streams)
            }
            Operation::FetchOffsets { places, .. } => {
                if let Some(places) = places
                    && let Err(Unsent::Blocked) = self.resolve(task.raw, places)
                {
                    return Err(Unsent::Blocked);
                }
                let who = self.modern.as_ref().map(|it| it.live.who.clone());
                let who = who.or(self.member.who()).filter(|who| who.group == group);
                self.offset_fetch_request(task, group, places.as_deref(), who)
            }
            Operation::DeleteOffsets { places, .. } => {
                let parts = self.topics.all_named(&sorted(places), false);
                let frame = self.frame_since(ApiKey::OffsetDelete, 0, task);
                let bytes = frame.offset_delete(&group, &parts);
                let body = GroupRequest::DeleteOffsets { group, parts };
                frame.with(Request::Group(body), bytes)
            }
            Operation::DescribeGroup { .. } => {
                let frame = self.frame_since(ApiKey::DescribeGroups, 0, task);
                let bytes = frame.describe_group(&group);
                frame.with(Request::Group(GroupRequest::Describe { group }), bytes)
            }
            _ => {
                let frame = self.frame_since(ApiKey::DeleteGroups, 0, task);
                let bytes = frame.delete_group(&group);
                frame.with(Request::Group(GroupRequest::Delete { group }), bytes)
            }
        })
    }

    fn offset_fetch_request(
        &mut self,
        task: &mut Task,
        group: Arc<str>,
        places: Option<&[Place]>,
        who: Option<Who>,
    ) -> Outgoing {
        let places = places.map(sorted);
        let mut known = places.iter().flatten();
        let ids = known.all(|place| self.topics.named(*place, true).by_id);
        // From version 10 on, a request for all offsets may return topic ids unknown to the client.
        let (least, most) = match places {
            None => (2, 9),
            Some(_) if ids => (1, i16::MAX),
            Some(_) => (1, 9),
        };
        let frame = self.frame_within(ApiKey::OffsetFetch, least..=most, task);
        let parts = places.map(|places| self.topics.all_named(&places, frame.version >= 10));
        let stable = (task.stream.coin() || self.me().committed) && frame.version >= STABLE_SINCE;
        let is_named = |who: &&Who| frame.version >= MEMBER_EPOCH_SINCE && self.is_modern(who);
        let member = who.as_ref().filter(is_named);
        let bytes = frame.offset_fetch(&group, parts.as_deref(), member, stable);
        let body = Request::Group(GroupRequest::Fetch {
            group,
            parts,
            who,
            stable,
        });
        frame.with(body, bytes)
    }

    pub(super) fn on_group(
        &mut self,
        task: Task,
        body: &Request,
        reply: &GroupResponse,
        sent_at: Nanos,
    ) {
        let Request::Group(body) = body else {
            return;
        };
        match &task.kind {
            TaskKind::Member => {
                self.member.busy = false;
                if self.on_member(body, reply, sent_at) {
                    self.member_failed();
                }
            }
            TaskKind::Commit(pending) => {
                let GroupResponse::Commit { parts } = reply else {
                    return;
                };
                let who = pending.who.clone();
                let of_topics = |error: i16| matches!(error, 3 | 100);
                self.invalidate_metadata(parts.iter().map(|(named, error)| (named, *error)));
                let error = parts.iter().map(|(_, error)| *error);
                let error = error.filter(|error| !of_topics(*error) && *error != 12);
                let error = error.max().unwrap_or(0);
                if error != 0 && self.member.is(&who) {
                    self.member.on_error(error);
                }
                self.retry_group_request(task, &who.group, error);
            }
            _ => {
                let error = match reply {
                    GroupResponse::Fetch { parts, .. } if is_unstable(parts) => {
                        UNSTABLE_OFFSET_COMMIT
                    }
                    GroupResponse::FindCoordinator { error, .. }
                    | GroupResponse::Join { error, .. }
                    | GroupResponse::Fetch { error, .. }
                    | GroupResponse::DeleteOffsets { error, .. }
                    | GroupResponse::Describe { error, .. }
                    | GroupResponse::List { error, .. }
                    | GroupResponse::Delete { error } => *error,
                    _ => 0,
                };
                let group = body.group().cloned().unwrap_or_default();
                self.retry_group_request(task, &group, error);
            }
        }
    }

    /// Retries after a retriable error. Looks up the coordinator first if it has moved.
    fn retry_group_request(&mut self, task: Task, group: &Arc<str>, error: i16) {
        if error == 0 || !is_retriable(error) {
            return;
        }
        let is_lookup = |task: &Task| matches!(task.kind, TaskKind::Find(_));
        let elsewhere = matches!(error, COORDINATOR_NOT_AVAILABLE | NOT_COORDINATOR);
        if elsewhere && !group.is_empty() && !is_lookup(&task) && !self.tasks.iter().any(is_lookup)
        {
            self.enqueue_new(INTERNAL, task.until, TaskKind::Find(Arc::clone(group)));
        }
        self.retry_limited(task);
    }

    /// Applies a response to the member. Returns whether to retry after a backoff.
    fn on_member(&mut self, body: &GroupRequest, reply: &GroupResponse, sent_at: Nanos) -> bool {
        let now = self.now;
        match (body, reply) {
            (_, GroupResponse::FindCoordinator { error: 0, .. }) => self.member.on_found(),
            (_, GroupResponse::FindCoordinator { error, .. }) => {
                return is_retriable(*error) || self.member.on_error(*error);
            }
            (GroupRequest::Join { who, .. }, GroupResponse::Join { error, .. }) => {
                let pending = self.member.who().map(|now| Who {
                    generation: NO_GENERATION,
                    ..now
                });
                if pending.as_ref() != Some(who) || self.member.state != State::Joining {
                    return false;
                }
                if !takes_id(*error) {
                    return self.member.on_error(*error);
                }
                self.member.on_joined(now, reply);
            }
            _ if body.who().is_some_and(|who| !self.member.is(who)) => {}
            (_, GroupResponse::Sync { error, assignment })
                if self.member.state == State::Syncing =>
            {
                if *error != 0 {
                    return self.member.on_error(*error);
                }
                let assignment = Assignment::read(assignment).unwrap_or_default();
                self.member.on_synced(now, assignment);
            }
            (_, GroupResponse::Heartbeat { error: 0 }) => self.member.on_heartbeat(sent_at, now),
            (_, GroupResponse::Leave { error: 0 }) => self.member.vanish(),
            (_, GroupResponse::Heartbeat { error } | GroupResponse::Leave { error }) => {
                return self.member.on_error(*error);
            }
            (GroupRequest::Fetch { who: Some(who), .. }, GroupResponse::Fetch { error, parts }) => {
                if !self.member.is(who) || self.member.state != State::In {
                    return false;
                }
                return self.on_committed(*error, parts);
            }
            _ => {}
        }
        false
    }

    /// Moves the member's positions to its committed offsets. Returns whether to retry.
    fn on_committed(&mut self, error: i16, parts: &[(Named, Commit, i16)]) -> bool {
        if error != 0 {
            return self.member.on_error(error);
        }
        if let Some((.., error)) = parts.iter().find(|(.., error)| is_retriable(*error)) {
            let errors = parts.iter().map(|(named, _, error)| (named, *error));
            self.invalidate_metadata(errors);
            // A deleted topic has no offset.
            if !matches!(error, 3 | 100) {
                return self.member.on_error(*error);
            }
        }
        let known = parts.iter().filter(|(.., error)| *error == 0);
        let known = known.filter_map(|(named, commit, _)| {
            let place = topics::place(named)?;
            Some((place, commit.offset.max(0)))
        });
        let known: Vec<(Place, i64)> = known.collect();
        for (place, offset) in &known {
            self.reader.seek(*place, *offset);
        }
        self.member.on_fetched(known.into_iter());
        false
    }

    /// Backs off after a lost request or a retriable error.
    pub(super) fn member_failed(&mut self) {
        self.member.busy = false;
        let backoff = self.backoff(self.member.failures, self.orders);
        self.member.failed(self.now + backoff);
    }
}

/// Whether an open transaction has committed one of these offsets.
fn is_unstable(parts: &[(Named, Commit, i16)]) -> bool {
    let mut parts = parts.iter();
    parts.any(|(.., error)| *error == UNSTABLE_OFFSET_COMMIT)
}

/// The identity of a non-member.
fn non_member(group: Arc<str>) -> Who {
    Who {
        group,
        generation: NO_GENERATION,
        member: Arc::from(""),
        instance: None,
    }
}

pub(super) fn group_name(number: u32) -> Arc<str> {
    format!("g{number}").into()
}
