//! Sends each task once its metadata is known and no task that must precede it is waiting.

use std::ops::RangeInclusive;
use std::sync::Arc;

use ottla_protocol::ApiKey;

use super::connection::{InFlight, State};
use super::encode::{Frame, Outgoing};
use super::task::{INTERNAL, Intent, List, Task, TaskKind};
use super::topics::{Found, NO_ID};
use super::{Act, Client};
use crate::draw::{Domain, Stream};
use crate::history::{Request, SentRequest};
use crate::script::{MS, NEVER, Nanos, Operation, Place, Versions};

/// The maximum timeout in a request.
const LONGEST_MS: u64 = 30_000;

/// How often a task retries while its topic does not exist.
const TOPIC_RETRIES: u32 = 4;

/// Why a task has no request to send now.
pub(super) enum Unsent {
    /// It waits for metadata, a connection or another task.
    Blocked,
    /// None of its topics exists.
    NoTopic,
    /// Its partition has no known leader.
    NoLeader,
    /// It has nothing left to send.
    Dropped,
}

/// The result of building a task's request, or of a step toward that.
pub(super) type Attempt<T = Outgoing> = Result<T, Unsent>;

pub(super) fn wait_unless(is_ready: bool) -> Attempt<()> {
    is_ready.then_some(()).ok_or(Unsent::Blocked)
}

impl Client {
    /// Sends the next request if possible. Returns whether it made progress.
    pub(super) fn send(&mut self) -> bool {
        if self.member.frozen > self.now {
            return false;
        }
        self.send_internal()
            || self.send_sweep()
            || self.send_member()
            || self.send_modern()
            || self.send_transaction()
            || self.send_share()
            || self.send_tasks()
            || self.send_internal()
    }

    /// Requests the metadata or the producer id that other tasks wait for.
    fn send_internal(&mut self) -> bool {
        if self.topics.needs_refresh() && self.topics.not_before <= self.now && self.select_any() {
            let (topics, creates) = self.topics.next();
            let mut task = self.task(INTERNAL, Nanos::MAX, TaskKind::Refresh);
            self.topics.pending = true;
            let least = match (self.topics.wants_ids, creates) {
                (true, _) => 10,
                (false, true) => 0,
                (false, false) => 4,
            };
            let request = self.metadata_request_since(least, &mut task, Some(&topics), creates);
            self.send_request(task, request);
            return true;
        }
        let waits = |task: &Task| match &task.kind {
            TaskKind::Produce(produce) => produce.intent != Intent::Duplicate,
            _ => false,
        };
        let needs_id = self.me().idempotent && self.producer.id.is_none() && !self.producer.pending;
        if needs_id && self.tasks.iter().any(waits) {
            self.producer.pending = true;
            let until = self.now.saturating_add(self.me().patience);
            self.enqueue_new(INTERNAL, until, TaskKind::ProducerId { renew: false });
            return true;
        }
        false
    }

    fn send_tasks(&mut self) -> bool {
        let mut at = 0;
        while at < self.tasks.len() {
            if self.tasks[at].not_before <= self.now {
                // It may queue other tasks behind itself.
                let task = self.tasks.remove(at);
                let Some(blocked) = self.send_task(task) else {
                    return true;
                };
                self.tasks.insert(at, blocked);
            }
            at += 1;
        }
        false
    }

    /// Sends, reschedules or drops a task. Returns it if it must wait.
    fn send_task(&mut self, mut task: Task) -> Option<Task> {
        match self.task_request(&mut task) {
            Ok(request) => self.send_request(task, request),
            Err(Unsent::Blocked) => return Some(task),
            Err(Unsent::NoTopic) => self.wait_for_topic(task),
            Err(Unsent::NoLeader) => self.retry(task),
            Err(Unsent::Dropped) => {}
        }
        None
    }

    /// Chooses the connection for a queued task, and builds its request.
    fn task_request(&mut self, task: &mut Task) -> Attempt {
        let script = Arc::clone(&self.script);
        let ops = &script.clients[self.place].ops;
        let operation = |index: usize| &ops[index].what;
        match task.kind {
            TaskKind::Admin(index) => self.admin_request(task, operation(index)),
            TaskKind::ProducerId { renew } => {
                wait_unless(self.select_any() && (!renew || self.producer.is_idle()))?;
                Ok(self.producer_id_request(task))
            }
            TaskKind::Create(index) | TaskKind::Request(index) => {
                self.topic_request(task, operation(index))
            }
            TaskKind::List(ref list) => self.seek_request(list.clone(), task),
            TaskKind::Fetch { index, ref places } => {
                let places = self.resolve(task.raw, places)?;
                self.fetch_request(task, index, places)
            }
            TaskKind::Produce(_) => self.produce_request(task),
            TaskKind::Commit(ref pending) => self.commit_request(pending.clone(), task),
            TaskKind::Group(index) => self.group_request(task, operation(index)),
            TaskKind::ShareAdmin(index) => self.share_admin_request(task, operation(index)),
            TaskKind::Find(ref group) => {
                let group = Arc::clone(group);
                wait_unless(self.select_any())?;
                Ok(self.find_request(task, group, false))
            }
            _ => unreachable!("{:?} is never queued", task.kind),
        }
    }

    fn topic_request(&mut self, task: &mut Task, operation: &Operation) -> Attempt {
        match *operation {
            Operation::EpochEnd { place, epoch } => self.epoch_end_request(task, place, epoch),
            Operation::DeleteRecords { place, back } => self.trim_request(task, place, back),
            _ if !self.select_any() => Err(Unsent::Blocked),
            Operation::CreateTopic {
                topic,
                partitions,
                replicas,
                ref settings,
            } => Ok(self.create_request(task, topic, partitions, replicas, settings)),
            Operation::DeleteTopic { topic, by_id } => self.delete_request(task, topic, by_id),
            Operation::Metadata { ref topics } => {
                let creates = topics.is_some() && task.stream.one_in(16);
                Ok(self.metadata_request(task, topics.as_deref(), creates))
            }
            Operation::DescribeConfigs { topic } => Ok(self.configs_request(task, topic)),
            _ => unreachable!("{operation:?} has another kind of task"),
        }
    }

    /// Maps the script's partitions to existing ones, unless `raw` is set.
    pub(super) fn resolve(&mut self, raw: bool, places: &[Place]) -> Attempt<Vec<Place>> {
        let mut at = Vec::with_capacity(places.len());
        for place in places {
            match self.topics.find(self.now, place.topic) {
                _ if raw => at.push(*place),
                Found::Unknown => return Err(Unsent::Blocked),
                Found::Missing => {}
                Found::Known(partitions) => {
                    at.push(Place::new(place.topic, place.partition % partitions.max(1)))
                }
            }
        }
        if at.is_empty() && !places.is_empty() {
            // Another client may be creating the topics.
            self.topics.invalidate_all(places);
            return Err(Unsent::NoTopic);
        }
        at.sort_unstable();
        at.dedup();
        Ok(at)
    }

    /// Resolves the one partition of a task, and chooses its leader.
    fn reach_partition(&mut self, task: &Task, place: Place) -> Attempt<Place> {
        let place = self.resolve(task.raw, &[place])?[0];
        self.reach_leader(task.raw, Some(place))?;
        Ok(place)
    }

    /// Retries or abandons a task whose topic does not exist.
    fn wait_for_topic(&mut self, task: Task) {
        // A batch that was already sent keeps the script's retry budget.
        let was_sent = matches!(&task.kind, TaskKind::Produce(produce) if produce.first.is_some());
        let retries = self.me().retries;
        self.retry_at_most(task, if was_sent { retries } else { TOPIC_RETRIES });
    }

    pub(super) fn frame(&mut self, key: ApiKey, version: i16) -> Frame {
        self.correlation = self.correlation.wrapping_add(1);
        Frame {
            key,
            version,
            correlation: self.correlation,
        }
    }

    /// Chooses a version that both sides support, within `least..=most` if possible.
    pub(super) fn version(&self, key: ApiKey, stream: &mut Stream, least: i16, most: i16) -> i16 {
        let own = ottla_protocol::versions(key);
        let served = self.connections[self.at].ranges.as_deref().unwrap_or(&[]);
        let served = served.iter().find(|range| range.0 == key.code());
        let (low, high) = served.map_or((*own.start(), *own.end()), |range| (range.1, range.2));
        let (low, high) = (low.max(*own.start()), high.min(*own.end()));
        let (low, high) = (low.max(least).min(high), high.min(most).max(low));
        match self.me().versions {
            Versions::Newest => high,
            Versions::Drawn => stream.within(low as u64, high.max(low) as u64) as i16,
        }
    }

    /// The header of a task's request, in one of these versions if possible.
    pub(super) fn frame_within(
        &mut self,
        key: ApiKey,
        versions: RangeInclusive<i16>,
        task: &mut Task,
    ) -> Frame {
        let version = self.version(key, &mut task.stream, *versions.start(), *versions.end());
        self.frame(key, version)
    }

    pub(super) fn frame_since(&mut self, key: ApiKey, least: i16, task: &mut Task) -> Frame {
        self.frame_within(key, least..=i16::MAX, task)
    }

    /// Reports a request to the oracles, sends it, and queues it as in flight.
    pub(super) fn send_request(&mut self, task: Task, request: Outgoing) {
        let frame = request.frame;
        let State::Up { link } = self.connections[self.at].state else {
            unreachable!("a request needs an open connection");
        };
        let sent = Arc::new(SentRequest {
            number: self.number(frame),
            client: self.id(),
            node: self.connections[self.at].node,
            link: link.0,
            at: self.now,
            version: frame.version,
            body: request.body,
        });
        self.acts.push(Act::SentRequest(Arc::clone(&sent)));
        self.acts.push(Act::Send(link, request.bytes));
        if matches!(sent.body, Request::Produce { acks: 0, .. }) {
            self.acts.push(Act::Lost(sent));
            return;
        }
        let timeout = self.request_timeout();
        let in_flight = &mut self.connections[self.at].in_flight;
        let before = in_flight.back().map_or(0, |it| it.expected);
        let expected = before.max(self.now) + request.waits;
        in_flight.push_back(InFlight {
            frame,
            sent,
            task,
            expected,
            deadline: expected.saturating_add(timeout),
        });
    }

    pub(super) fn number(&self, frame: Frame) -> u64 {
        u64::from(self.id()) << 32 | u64::from(frame.correlation as u32)
    }

    /// Sends ApiVersions on a new connection. Sometimes skips it, or uses an unknown version.
    pub(super) fn negotiate_versions(&mut self) {
        let entity =
            u64::from(self.id()) << 32 | (self.at as u64) << 24 | self.connections[self.at].opened;
        let mut stream = self.draw.stream(Domain::ClientVersion, entity);
        // Brokers of a cluster may offer different versions, and a login needs a timeout.
        if stream.one_in(8) && !self.script.is_cluster() && self.script.security.is_none() {
            self.connections[self.at].negotiated = true;
            return;
        }
        let version = if stream.one_in(8) {
            *stream.pick(&[5, 6, 77, i16::MAX])
        } else {
            self.version(ApiKey::ApiVersions, &mut stream, 0, i16::MAX)
        };
        self.send_versions(version);
    }

    pub(super) fn send_versions(&mut self, version: i16) {
        let task = self.task(INTERNAL, Nanos::MAX, TaskKind::Versions);
        let known = ottla_protocol::versions(ApiKey::ApiVersions);
        let frame = self.frame(ApiKey::ApiVersions, version);
        let bytes = frame.api_versions(version.min(*known.end()));
        self.send_request(task, frame.with(Request::ApiVersions, bytes));
    }

    pub(super) fn metadata_request(
        &mut self,
        task: &mut Task,
        topics: Option<&[u32]>,
        creates: bool,
    ) -> Outgoing {
        let least = match topics {
            None => 0,
            // In version 0, an empty list means all topics. Versions up to 3 always auto-create.
            Some([]) => 1,
            Some(_) if creates => 0,
            Some(_) => 4,
        };
        self.metadata_request_since(least, task, topics, creates)
    }

    fn metadata_request_since(
        &mut self,
        least: i16,
        task: &mut Task,
        topics: Option<&[u32]>,
        creates: bool,
    ) -> Outgoing {
        let topics = topics.map(|numbers| self.topics.names(numbers));
        let frame = self.frame_since(ApiKey::Metadata, least, task);
        let bytes = frame.metadata(topics.as_deref(), creates);
        frame.with(Request::Metadata { topics, creates }, bytes)
    }

    pub(super) fn producer_id_request(&mut self, task: &mut Task) -> Outgoing {
        let frame = self.frame_since(ApiKey::InitProducerId, 0, task);
        let bytes = frame.init_producer(None, 60_000, None);
        frame.with(Request::InitProducerId, bytes)
    }

    /// A request's `timeout_ms`: usually the client's timeout, sometimes as short as a disk write.
    pub(super) fn timeout_ms(&self, stream: &mut Stream) -> i32 {
        let longest = (self.me().patience / MS).clamp(1, LONGEST_MS);
        let timeout = if stream.one_in(16) {
            stream.size(1, longest)
        } else {
            longest
        };
        timeout as i32
    }

    fn create_request(
        &mut self,
        task: &mut Task,
        topic: u32,
        partitions: i32,
        replicas: i16,
        settings: &[(String, String)],
    ) -> Outgoing {
        let frame = self.frame_since(ApiKey::CreateTopics, 0, task);
        let replicas = match replicas {
            0 if frame.version >= 4 && task.stream.coin() => -1,
            0 => self.script.default_replicas() as i16,
            replicas => replicas,
        };
        let timeout = self.timeout_ms(&mut task.stream);
        let name = self.topics.name(topic);
        let bytes = frame.create_topic(&name, partitions, replicas, settings, timeout);
        let body = Request::CreateTopic {
            name,
            partitions,
            settings: settings.to_vec(),
        };
        frame.with(body, bytes)
    }

    fn delete_request(&mut self, task: &mut Task, topic: u32, by_id: bool) -> Attempt {
        wait_unless(!by_id || self.topics.find(self.now, topic) != Found::Unknown)?;
        let id = self.topics.id(topic);
        let by_id = by_id && id != NO_ID;
        let least = if by_id { 6 } else { 0 };
        let frame = self.frame_since(ApiKey::DeleteTopics, least, task);
        let timeout = self.timeout_ms(&mut task.stream);
        let name = self.topics.name(topic);
        let bytes = frame.delete_topic(&name, by_id.then_some(id), timeout);
        let body = Request::DeleteTopic { name, id, by_id };
        Ok(frame.with(body, bytes))
    }

    fn configs_request(&mut self, task: &mut Task, topic: u32) -> Outgoing {
        let frame = self.frame_since(ApiKey::DescribeConfigs, 0, task);
        let name = self.topics.name(topic);
        let synonyms = task.stream.coin();
        let documentation = frame.version >= 3 && task.stream.coin();
        let bytes = frame.describe_configs(&name, synonyms, documentation);
        let body = Request::DescribeConfigs {
            name,
            documentation,
        };
        frame.with(body, bytes)
    }

    fn epoch_end_request(&mut self, task: &mut Task, place: Place, epoch: i32) -> Attempt {
        let place = self.reach_partition(task, place)?;
        let frame = self.frame_since(ApiKey::OffsetForLeaderEpoch, 0, task);
        let named = self.topics.named(place, false);
        let leader_epoch = match frame.version {
            2.. => self.leader_epoch(&mut task.stream, place),
            _ => -1,
        };
        let bytes = frame.epoch_end(&named, epoch, leader_epoch);
        let body = Request::EpochEnd {
            parts: vec![(named, epoch)],
            epochs: vec![leader_epoch],
        };
        Ok(frame.with(body, bytes))
    }

    fn trim_request(&mut self, task: &mut Task, place: Place, back: Option<u32>) -> Attempt {
        let place = self.reach_partition(task, place)?;
        let read = self.reader.position(place).map_or(0, |it| it.offset);
        // Sometimes use an offset far beyond the end of the log.
        let beyond = i64::from(task.stream.one_in(16)) * NEVER;
        let before = back.map_or(-1, |back| (read - i64::from(back)).max(beyond));
        let frame = self.frame_since(ApiKey::DeleteRecords, 0, task);
        let timeout = self.timeout_ms(&mut task.stream);
        let named = self.topics.named(place, false);
        let bytes = frame.delete_records(&named, before, timeout);
        let body = Request::DeleteRecords {
            parts: vec![(named, before)],
        };
        Ok(frame.with(body, bytes))
    }

    /// The current leader epoch to send: -1 half of the time, and rarely a stale or future one.
    pub(super) fn leader_epoch(&self, stream: &mut Stream, place: Place) -> i32 {
        let known = self.topics.leader_epoch(place);
        match stream.below(32) {
            0..16 => -1,
            16 if known > 0 => stream.below(known.unsigned_abs().into()) as i32,
            17 if known >= 0 => known + 1 + stream.below(3) as i32,
            _ => known,
        }
    }

    fn seek_request(&mut self, mut list: List, task: &mut Task) -> Attempt {
        list.places = self.resolve(task.raw, &list.places)?;
        let places = self.split_by_leader(&mut list.places, |place| *place);
        if !places.is_empty() {
            let kind = TaskKind::List(List { places, ..list });
            self.enqueue(Task { kind, ..*task });
        }
        task.kind = TaskKind::List(list.clone());
        self.reach_leader(task.raw, list.places.first().copied())?;
        if list.seek {
            self.reader.start_reset(&list.places);
        }
        Ok(self.list_request(task, &list.places, list.timestamp))
    }

    pub(super) fn list_request(
        &mut self,
        task: &mut Task,
        places: &[Place],
        timestamp: i64,
    ) -> Outgoing {
        let committed = self.me().committed;
        let least = if committed { 2 } else { 0 };
        let frame = self.frame_since(ApiKey::ListOffsets, least, task);
        let mut parts = Vec::with_capacity(places.len());
        let mut epochs = Vec::with_capacity(places.len());
        for place in places {
            parts.push((self.topics.named(*place, false), timestamp));
            epochs.push(match frame.version {
                4.. => self.leader_epoch(&mut task.stream, *place),
                _ => -1,
            });
        }
        let entries = parts.iter().zip(&epochs);
        let entries = entries.map(|((named, timestamp), epoch)| (named, *timestamp, *epoch));
        let bytes = frame.list_offsets(committed, entries);
        let body = Request::ListOffsets {
            committed,
            parts,
            epochs,
        };
        frame.with(body, bytes)
    }
}
