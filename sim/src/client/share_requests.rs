//! Sends the requests of a share consumer and of a share group's administrator, and handles their
//! responses as Kafka's Java client does. Acknowledgements are sent once, with a fetch or alone.

use std::collections::BTreeSet;
use std::sync::Arc;

use ottla_protocol::{ApiKey, ErrorCode};

use super::encode::Outgoing;
use super::sending::{Attempt, Unsent, wait_unless};
use super::share_consumer::{ShareConsumer, ShareMember};
use super::task::{INTERNAL, Task, TaskKind};
use super::topics::Found;
use super::{Client, is_retriable};
use crate::history::share::{
    self, CLOSE, Delivery, OPEN, SessionRequest, ShareFetch, ShareRequest, ShareResponse,
};
use crate::history::{Named, Partition, Reply, Request, SentRequest};
use crate::script::share::{ShareOperation, share_group_name};
use crate::script::{MS, Nanos, Operation, Place};

/// The backoff after an error, and the shortest interval between fetches that return nothing.
const BACKOFF: Nanos = 100 * MS;
/// How often a consumer checks its group's lag once the faults have ended.
const DESCRIBE_INTERVAL: Nanos = 300 * MS;
/// The first version of ShareFetch and ShareAcknowledge with acquire modes and renewal.
const RENEW_SINCE: i16 = 2;
/// The first version of DescribeShareGroupOffsets with the lag.
const LAG_SINCE: i16 = 1;

impl Client {
    /// Starts an operation. `index` is its position in the script.
    pub(super) fn begin_share_op(
        &mut self,
        (number, index, until): (u32, usize, Nanos),
        operation: &ShareOperation,
    ) {
        match operation {
            ShareOperation::Consume(script) => {
                let (script, stream) = (script.clone(), self.stream(number));
                let member = self.share.take().and_then(|it| it.member);
                let consumer = self.share.insert(ShareConsumer {
                    script,
                    stream,
                    member,
                    is_draining: false,
                });
                consumer.start();
            }
            ShareOperation::Close => self.share.iter_mut().for_each(|it| it.close(self.now)),
            ShareOperation::Crash => self.stop_share_consumer(),
            _ => self.enqueue_new(number, until, TaskKind::ShareAdmin(index)),
        }
    }

    fn stop_share_consumer(&mut self) {
        self.share.iter_mut().for_each(|it| it.member = None);
        for at in 0..self.connections.len() {
            if self.connections[at].link().is_some() {
                self.at = at;
                self.close_connection();
            }
        }
    }

    fn share_member(&mut self) -> Option<&mut ShareMember> {
        self.share.as_mut()?.member.as_mut()
    }

    /// Sends the share consumer's next request if possible. Returns whether it made progress.
    pub(super) fn send_share(&mut self) -> bool {
        let Some(consumer) = self.share.as_mut().filter(|it| !it.is_idle()) else {
            return false;
        };
        match consumer.member.as_ref().map(|it| it.closes_by) {
            None => consumer.start(),
            Some(Some(deadline)) if deadline <= self.now => self.stop_share_consumer(),
            Some(_) => {
                let mut connections = 0..self.connections.len();
                return self.send_to_share_group().is_some()
                    || connections.any(|at| self.send_in_share_session(at).is_some());
            }
        }
        true
    }

    /// Sends the consumer's next request to its group coordinator, if one is due.
    fn send_to_share_group(&mut self) -> Option<()> {
        let consumer = self.share.as_ref()?;
        let member = consumer.member.as_ref().filter(|it| !it.is_busy)?;
        let has_closed = |_| member.sessions.iter().all(|it| it.epoch == OPEN);
        let leaves = member.closes_by.is_some_and(has_closed);
        let beats = leaves || member.heartbeat_at <= self.now;
        if !(beats || consumer.is_draining && member.describe_at <= self.now) {
            return None;
        }
        let group = share_group_name(consumer.script.group);
        let mut topics = consumer.script.topics.clone();
        let request = if beats {
            let names = Some(self.topics.names(&topics));
            ShareRequest::Heartbeat {
                member: Arc::clone(&member.id),
                epoch: if leaves { CLOSE } else { member.epoch },
                topics: names.filter(|it| member.confirmed.as_ref() != Some(it)),
            }
        } else {
            // After an unclean election, a share partition may start beyond the end of its log.
            topics.retain(|topic| !self.script.allows_unclean_election(*topic));
            // Behind long polls, one missing topic would expire from the cache during each lookup.
            topics.retain(|topic| !self.topics.is_missing_since(*topic, self.script.horizon));
            let parts = self.partitions_of(&topics)?;
            if parts.is_empty() {
                return self.on_drained();
            }
            ShareRequest::DescribeOffsets(parts)
        };
        self.select_coordinator(&group).then_some(())?;
        self.share_member()?.is_busy = true;
        self.send_as_share_consumer(group, request);
        Some(())
    }

    fn on_drained(&mut self) -> Option<()> {
        let consumer = self.share.as_mut()?;
        consumer.is_draining = false;
        consumer.close(self.now);
        Some(())
    }

    /// The partitions of those topics that exist, or `None` while metadata is pending.
    fn partitions_of(&mut self, topics: &[u32]) -> Option<Vec<Named>> {
        let mut parts = Vec::new();
        for &topic in topics {
            let count = match self.topics.find(self.now, topic) {
                Found::Unknown => return None,
                Found::Missing => 0,
                Found::Known(partitions) => partitions,
            };
            let places = (0..count).map(|partition| Place { topic, partition });
            parts.extend(places.map(|place| self.topics.named(place, false)));
        }
        Some(parts)
    }

    /// The assigned partitions that the metadata has a leader for, each with its connection.
    fn routed_assignment(&self) -> impl Iterator<Item = (Partition, usize)> {
        let consumer = self.share.iter();
        let assigned = consumer.flat_map(|it| it.member.iter().flat_map(|it| &it.assignment));
        assigned.filter_map(|assigned| {
            let mut topics = self.share.as_ref()?.script.topics.iter().copied();
            let topic = topics.find(|it| self.topics.id(*it) == assigned.topic)?;
            let partition = assigned.index;
            let leader = self.leader(Place { topic, partition })?;
            let at = self.connection_to(leader)?;
            Some((*assigned, at))
        })
    }

    fn refresh_subscription(&mut self) {
        self.topics.wants_ids = true;
        for topic in self.share.iter().flat_map(|it| &it.script.topics) {
            self.topics.refresh(*topic);
        }
    }

    /// Sends the next request of the share session on a connection, if one is due.
    fn send_in_share_session(&mut self, at: usize) -> Option<()> {
        let (now, consumer) = (self.now, self.share.as_ref()?);
        let member = consumer.member.as_ref()?;
        let session = Some(&member.sessions[at]).filter(|it| !it.is_busy)?;
        let (is_open, closes) = (session.epoch != OPEN, member.closes_by.is_some());
        let routed = self.routed_assignment().filter(|it| it.1 == at && !closes);
        let needed: BTreeSet<Partition> = routed.map(|it| it.0).collect();
        let has_capacity = session.held.len() <= 2 * consumer.script.max_records as usize;
        let may_fetch = session.fetch_at <= now
            && (has_capacity || !is_open || consumer.is_draining)
            && !(needed.is_empty() && session.partitions.is_empty());
        let mut due = session.held.iter().filter(|it| is_open && it.1.0 <= now);
        let has_due = due.clone().next().is_some();
        // A fetch would add the partitions of its acknowledgements to the session.
        let may_fetch = may_fetch && !closes && due.all(|it| needed.contains(&it.0.0));
        (may_fetch || has_due || is_open && closes).then_some(())?;
        self.select(self.connections[at].node).then_some(())?;

        let lock = share::lock_duration(&self.script);
        let consumer = self.share.as_mut()?;
        let (script, member) = (&consumer.script, consumer.member.as_mut()?);
        let session = &mut member.sessions[at];
        let fetches = may_fetch && (!has_due || consumer.stream.coin());
        let mut parts = session.take_due(if is_open { now } else { 0 }, lock);
        let mut fetch = (closes && consumer.stream.one_in(4)).then(ShareFetch::default);
        if fetches {
            for added in needed.difference(&session.partitions) {
                parts.entry(*added).or_default();
            }
            fetch = Some(ShareFetch {
                max_wait_ms: script.max_wait_ms,
                min_bytes: script.min_bytes,
                max_bytes: script.max_bytes,
                max_records: script.max_records,
                record_limit: script.record_limit,
                forgotten: session.partitions.difference(&needed).copied().collect(),
            });
            session.partitions = needed;
        }
        session.is_busy = true;
        let mut request = SessionRequest {
            member: Arc::clone(&member.id),
            epoch: if closes { CLOSE } else { session.epoch },
            fetch,
            parts: parts.into_iter().collect(),
        };
        let only_updates = request.renews() || session.partitions.is_empty();
        if let Some(it) = request.fetch.as_mut().filter(|_| only_updates) {
            (it.max_wait_ms, it.min_bytes, it.max_bytes, it.max_records) = (0, 0, 0, 0);
        }
        let group = share_group_name(script.group);
        self.send_as_share_consumer(group, ShareRequest::Session(request));
        Some(())
    }

    fn send_as_share_consumer(&mut self, group: Arc<str>, body: ShareRequest) {
        let mut task = self.task(INTERNAL, Nanos::MAX, TaskKind::Share);
        let request = self.share_request(&mut task, group, body);
        self.send_request(task, request);
    }

    pub(super) fn share_admin_request(
        &mut self,
        task: &mut Task,
        operation: &Operation,
    ) -> Attempt {
        let (group, body) = self.share_admin_body(operation).ok_or(Unsent::Blocked)?;
        let group = share_group_name(group);
        if body == ShareRequest::AlterOffsets(Vec::new()) {
            return Err(Unsent::Dropped);
        }
        wait_unless(self.select_coordinator(&group))?;
        Ok(self.share_request(task, group, body))
    }

    /// The group and the request of an operation, or `None` while metadata is pending.
    fn share_admin_body(&mut self, operation: &Operation) -> Option<(u32, ShareRequest)> {
        let Operation::Share(operation) = operation else {
            return None;
        };
        Some(match *operation {
            ShareOperation::DescribeOffsets { group, ref topics } => (
                group,
                ShareRequest::DescribeOffsets(self.partitions_of(topics)?),
            ),
            ShareOperation::AlterOffsets { group, topic, back } => {
                let parts = self.partitions_of(&[topic])?.into_iter().map(|named| {
                    let end = self
                        .described_ends
                        .get(&Partition::new(named.id, named.index));
                    (named, end.map_or(0, |end| 0.max(end - i64::from(back))))
                });
                (group, ShareRequest::AlterOffsets(parts.collect()))
            }
            ShareOperation::DeleteOffsets { group, topic } => {
                (group, ShareRequest::DeleteOffsets(self.topics.name(topic)))
            }
            ShareOperation::DeleteGroup { group } => (group, ShareRequest::DeleteGroup),
            _ => return None,
        })
    }

    /// Builds the request, or FindCoordinator if it needs a coordinator that is unknown.
    fn share_request(
        &mut self,
        task: &mut Task,
        group: Arc<str>,
        request: ShareRequest,
    ) -> Outgoing {
        let needs_coordinator = !matches!(request, ShareRequest::Session(_));
        if needs_coordinator && !self.coordinators.contains_key(&group) {
            return self.find_request(task, group, false);
        }
        let (key, least, waits) = match &request {
            ShareRequest::Heartbeat { .. } => (ApiKey::ShareGroupHeartbeat, 0, 0),
            ShareRequest::Session(it) => {
                let is_new = it.renews() || it.fetch.as_ref().is_some_and(|it| it.record_limit);
                let least = if is_new { RENEW_SINCE } else { 0 };
                match &it.fetch {
                    Some(fetch) => (ApiKey::ShareFetch, least, fetch.max_wait_ms as u64 * MS),
                    None => (ApiKey::ShareAcknowledge, least, 0),
                }
            }
            ShareRequest::DescribeOffsets(_) => (ApiKey::DescribeShareGroupOffsets, LAG_SINCE, 0),
            ShareRequest::AlterOffsets(_) => (ApiKey::AlterShareGroupOffsets, 0, 0),
            ShareRequest::DeleteOffsets(_) => (ApiKey::DeleteShareGroupOffsets, 0, 0),
            ShareRequest::DeleteGroup => (ApiKey::DeleteGroups, 0, 0),
        };
        let frame = self.frame_since(key, least, task);
        let bytes = frame.share(&group, &request);
        let body = Request::Share(group, request);
        frame.with(body, bytes).held_for(waits)
    }

    /// Handles the response to a share task's request, or its loss.
    pub(super) fn on_share_result(
        &mut self,
        task: Task,
        sent: &SentRequest,
        reply: Option<&Reply>,
    ) {
        let response = match reply {
            Some(Reply::Share(response)) => Some(response),
            _ => None,
        };
        let error = response.map(ShareResponse::error);
        if let Request::Share(group, request) = &sent.body {
            if let ShareRequest::Session(request) = request {
                return self.on_share_session_result(sent.at, request, response);
            }
            let has_moved = [
                ErrorCode::NotCoordinator,
                ErrorCode::CoordinatorNotAvailable,
            ];
            if has_moved.iter().any(|it| error == Some(it.code())) {
                self.coordinators.remove(group);
            }
        }
        if let Some(ShareResponse::Offsets { parts, .. }) = response {
            let known = parts.iter().filter(|it| it.start >= 0 && it.lag >= 0);
            let ends = known.map(|it| (it.partition, it.start + it.lag));
            self.described_ends.extend(ends);
        }
        match task.kind {
            TaskKind::Share => _ = self.on_share_group_result(&sent.body, response),
            _ if error.is_none_or(is_retriable) => self.retry_limited(task),
            _ => {}
        }
    }

    fn on_share_group_result(
        &mut self,
        body: &Request,
        response: Option<&ShareResponse>,
    ) -> Option<()> {
        let now = self.now;
        let member = self.share_member()?;
        member.is_busy = false;
        match (body, response) {
            (Request::Share(_, ShareRequest::Heartbeat { epoch: CLOSE, .. }), _) => {
                member.closes_by = Some(now);
            }
            (
                Request::Share(_, ShareRequest::Heartbeat { topics, .. }),
                Some(ShareResponse::Heartbeat {
                    error: 0,
                    epoch,
                    interval_ms,
                    assignment,
                }),
            ) => {
                (member.epoch, member.heartbeat_at) = (*epoch, now + *interval_ms as u64 * MS);
                member.confirmed = topics.clone().or(member.confirmed.take());
                member.assignment = assignment.as_ref().unwrap_or(&member.assignment).clone();
                if member.assignment.len() != self.routed_assignment().count() {
                    self.refresh_subscription();
                }
            }
            (_, Some(ShareResponse::Offsets { error: 0, parts })) => {
                member.describe_at = now + DESCRIBE_INTERVAL;
                match parts.iter().all(|it| it.error == 0 && it.lag == 0) {
                    true => self.on_drained()?,
                    false => self.refresh_subscription(),
                }
            }
            // A lookup, a loss or an error. The next heartbeat repeats the subscription.
            _ => {
                let is_fenced = |it: &ShareResponse| !is_retriable(it.error());
                if matches!(response, Some(it @ ShareResponse::Heartbeat { .. }) if is_fenced(it)) {
                    member.epoch = OPEN;
                    member.assignment.clear();
                }
                member.confirmed = None;
                (member.heartbeat_at, member.describe_at) = (now + BACKOFF, now + 2 * BACKOFF);
                // A consumer that closes does not retry.
                let is_lookup = matches!(body, Request::Group(_));
                member.closes_by = member.closes_by.map(|it| if is_lookup { now } else { it });
            }
        }
        Some(())
    }

    fn on_share_session_result(
        &mut self,
        sent_at: Nanos,
        request: &SessionRequest,
        response: Option<&ShareResponse>,
    ) {
        let (now, at, lock) = (self.now, self.at, share::lock_duration(&self.script));
        let (error, parts): (_, &[Delivery]) = match response {
            Some(ShareResponse::Session { error, parts }) => (ErrorCode::from_code(*error), parts),
            _ => (Some(ErrorCode::ShareSessionNotFound), &[]),
        };
        let Some(consumer) = &mut self.share else {
            return;
        };
        for delivery in parts {
            consumer.on_delivery(now, at, lock, delivery);
        }
        let Some(session) = consumer.member.as_mut().map(|it| &mut it.sessions[at]) else {
            return;
        };
        session.is_busy = false;
        match error {
            _ if request.epoch == CLOSE => session.reset(),
            Some(
                ErrorCode::ShareSessionNotFound
                | ErrorCode::InvalidShareSessionEpoch
                | ErrorCode::ShareSessionLimitReached,
            ) => session.reset(),
            _ => session.epoch += 1,
        }
        if request.fetch.is_some() {
            let is_empty = parts.iter().all(|it| it.acquired.is_empty());
            let earliest = if is_empty { sent_at + BACKOFF } else { 0 };
            session.fetch_at = earliest.max(now + consumer.script.pause);
        }
        if error != Some(ErrorCode::None) || parts.iter().any(|it| it.error != 0) {
            self.refresh_subscription();
        }
    }
}
