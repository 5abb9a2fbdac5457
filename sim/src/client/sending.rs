//! Sends each task once its metadata is known and no task that must precede it is waiting.

use std::sync::Arc;

use bytes::Bytes;
use ottla_protocol::ApiKey;

use super::connection::{InFlight, State};
use super::encode::Frame;
use super::task::{INTERNAL, Intent, List, Task, TaskKind};
use super::topics::{Found, NO_ID};
use super::{Act, Client, Sent};
use crate::draw::{Domain, Stream};
use crate::history::{Request, SentRequest};
use crate::script::{MS, NEVER, Nanos, Operation, Place};

/// The maximum timeout in a request.
const LONGEST_MS: u64 = 30_000;

/// How often a task retries while its topic does not exist.
const TOPIC_RETRIES: u32 = 4;

/// The result of resolving a task's partitions.
pub(super) enum Places {
    /// The existing partitions.
    At(Vec<Place>),
    /// Metadata is pending.
    Later,
    /// None of the topics exists.
    NoTopic,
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
            let task = self.task(INTERNAL, Nanos::MAX, TaskKind::Refresh);
            self.topics.pending = true;
            let least = match (self.topics.wants_ids, creates) {
                (true, _) => 10,
                (false, true) => 0,
                (false, false) => 4,
            };
            self.send_metadata_since(least, task, Some(&topics), creates);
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
                let task = self.tasks.remove(at);
                // It may have queued other tasks behind itself.
                match self.send_task(task) {
                    Sent::Done => return true,
                    Sent::Blocked(task) => self.tasks.insert(at, task),
                }
            }
            at += 1;
        }
        false
    }

    fn send_task(&mut self, mut task: Task) -> Sent {
        let script = Arc::clone(&self.script);
        let ops = &script.clients[self.place].ops;
        let operation = |index: usize| &ops[index].what;
        let goes_to_any_broker = matches!(
            task.kind,
            TaskKind::ProducerId { .. } | TaskKind::Create(_) | TaskKind::Find(_)
        );
        if goes_to_any_broker && !self.select_any() {
            return Sent::Blocked(task);
        }
        match &mut task.kind {
            &mut TaskKind::Admin(index) => return self.send_admin(task, operation(index)),
            TaskKind::ProducerId { renew } => {
                if *renew && !self.producer.is_idle() {
                    return Sent::Blocked(task);
                }
                self.send_producer_id(task);
            }
            &mut TaskKind::Create(index) => self.send_create(task, operation(index)),
            &mut TaskKind::Request(index) => return self.send_operation(task, operation(index)),
            TaskKind::List(list) => {
                let list = list.clone();
                return self.send_seek(task, list);
            }
            TaskKind::Fetch { .. } => return self.send_fetch(task),
            TaskKind::Produce(_) => return self.send_produce(task),
            TaskKind::Commit(_) => return self.send_commit(task),
            &mut TaskKind::Group(index) => return self.send_group(task, operation(index)),
            &mut TaskKind::ShareAdmin(index) => {
                return self.send_share_admin(task, operation(index));
            }
            TaskKind::Find(group) => {
                let group = Arc::clone(group);
                self.send_find(task, group, false);
            }
            TaskKind::Versions
            | TaskKind::Refresh
            | TaskKind::Sweep(_)
            | TaskKind::Member
            | TaskKind::Modern(_)
            | TaskKind::Share
            | TaskKind::Transact(_) => {
                unreachable!("these tasks are never queued")
            }
        }
        Sent::Done
    }

    fn send_operation(&mut self, mut task: Task, operation: &Operation) -> Sent {
        match *operation {
            Operation::EpochEnd { place, epoch } => return self.send_epoch_end(task, place, epoch),
            Operation::DeleteRecords { place, back } => {
                return self.send_delete_records(task, place, back);
            }
            _ if !self.select_any() => return Sent::Blocked(task),
            Operation::DeleteTopic { topic, by_id } => return self.send_delete(task, topic, by_id),
            Operation::Metadata { ref topics } => {
                let creates = topics.is_some() && task.stream.one_in(16);
                self.send_metadata(task, topics.as_deref(), creates);
            }
            Operation::DescribeConfigs { topic } => self.send_configs(task, topic),
            _ => unreachable!("{operation:?} has another kind of task"),
        }
        Sent::Done
    }

    /// Maps the script's partitions to existing ones, unless `raw` is set.
    pub(super) fn resolve(&mut self, raw: bool, places: &[Place]) -> Places {
        let mut at = Vec::with_capacity(places.len());
        for place in places {
            match self.topics.find(self.now, place.topic) {
                _ if raw => at.push(*place),
                Found::Unknown => return Places::Later,
                Found::Missing => {}
                Found::Known { partitions } => {
                    at.push(Place::new(place.topic, place.partition % partitions.max(1)))
                }
            }
        }
        if at.is_empty() && !places.is_empty() {
            // Another client may be creating the topics.
            self.topics.invalidate_all(places);
            return Places::NoTopic;
        }
        at.sort_unstable();
        at.dedup();
        Places::At(at)
    }

    /// Resolves the one partition of a task, and chooses its leader.
    fn reach_partition(&mut self, task: Task, place: Place) -> Result<(Task, Place), Box<Sent>> {
        match self.resolve(task.raw, &[place]) {
            Places::At(places) => Ok((self.reach_leader(task, Some(places[0]))?, places[0])),
            Places::Later => Err(Box::new(Sent::Blocked(task))),
            Places::NoTopic => Err(Box::new(self.wait_for_topic(task))),
        }
    }

    /// Retries or abandons a task whose topic does not exist.
    pub(super) fn wait_for_topic(&mut self, task: Task) -> Sent {
        // A batch that was already sent keeps the script's retry budget.
        let sent = matches!(&task.kind, TaskKind::Produce(produce) if produce.first.is_some());
        let retries = self.me().retries;
        self.retry_at_most(task, if sent { retries } else { TOPIC_RETRIES });
        Sent::Done
    }

    pub(super) fn frame(&mut self, key: ApiKey, version: i16) -> Frame {
        self.correlation = self.correlation.wrapping_add(1);
        Frame {
            key,
            version,
            correlation: self.correlation,
        }
    }

    /// The header of a task's request, in version `least` or a later one if possible.
    pub(super) fn frame_since(&mut self, key: ApiKey, least: i16, task: &mut Task) -> Frame {
        let version = self.version(key, &mut task.stream, least, i16::MAX);
        self.frame(key, version)
    }

    /// Reports a request to the oracles, sends it, and queues it as in flight.
    pub(super) fn send_request(
        &mut self,
        task: Task,
        frame: Frame,
        body: Request,
        bytes: Bytes,
        waits: Nanos,
    ) {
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
            body,
        });
        self.acts.push(Act::SentRequest(Arc::clone(&sent)));
        self.acts.push(Act::Send(link, bytes));
        if matches!(sent.body, Request::Produce { acks: 0, .. }) {
            self.acts.push(Act::Lost(sent));
            return;
        }
        let patience = self.request_timeout();
        let request = InFlight {
            frame,
            sent,
            task,
            expected: 0,
            deadline: 0,
        };
        self.connections[self.at].push(self.now, waits, patience, request);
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
        self.send_request(task, frame, Request::ApiVersions, bytes, 0);
    }

    pub(super) fn send_metadata(&mut self, task: Task, topics: Option<&[u32]>, creates: bool) {
        let least = match topics {
            None => 0,
            // In version 0, an empty list means all topics. Versions up to 3 always auto-create.
            Some([]) => 1,
            Some(_) if creates => 0,
            Some(_) => 4,
        };
        self.send_metadata_since(least, task, topics, creates);
    }

    fn send_metadata_since(
        &mut self,
        least: i16,
        mut task: Task,
        topics: Option<&[u32]>,
        creates: bool,
    ) {
        let topics = topics.map(|numbers| self.topics.names(numbers));
        let frame = self.frame_since(ApiKey::Metadata, least, &mut task);
        let bytes = frame.metadata(topics.as_deref(), creates);
        let body = Request::Metadata { topics, creates };
        self.send_request(task, frame, body, bytes, 0);
    }

    pub(super) fn send_producer_id(&mut self, mut task: Task) {
        let frame = self.frame_since(ApiKey::InitProducerId, 0, &mut task);
        let bytes = frame.init_producer(None, 60_000, None);
        let body = Request::InitProducerId;
        self.send_request(task, frame, body, bytes, 0);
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

    fn send_create(&mut self, mut task: Task, operation: &Operation) {
        let &Operation::CreateTopic {
            topic,
            partitions,
            replicas,
            ref settings,
        } = operation
        else {
            return;
        };
        let version = self.version(ApiKey::CreateTopics, &mut task.stream, 0, i16::MAX);
        let replicas = match replicas {
            0 if version >= 4 && task.stream.coin() => -1,
            0 => self
                .script
                .setting("default.replication.factor")
                .unwrap_or(1) as i16,
            replicas => replicas,
        };
        let timeout = self.timeout_ms(&mut task.stream);
        let name = self.topics.name(topic);
        let frame = self.frame(ApiKey::CreateTopics, version);
        let bytes = frame.create_topic(&name, partitions, replicas, settings, timeout);
        let body = Request::CreateTopic {
            name,
            partitions,
            settings: settings.to_vec(),
        };
        self.send_request(task, frame, body, bytes, 0);
    }

    fn send_delete(&mut self, mut task: Task, topic: u32, by_id: bool) -> Sent {
        if by_id && self.topics.find(self.now, topic) == Found::Unknown {
            return Sent::Blocked(task);
        }
        let id = self.topics.id(topic);
        let by_id = by_id && id != NO_ID;
        let least = if by_id { 6 } else { 0 };
        let frame = self.frame_since(ApiKey::DeleteTopics, least, &mut task);
        let timeout = self.timeout_ms(&mut task.stream);
        let name = self.topics.name(topic);
        let bytes = frame.delete_topic(&name, by_id.then_some(id), timeout);
        let body = Request::DeleteTopic { name, id, by_id };
        self.send_request(task, frame, body, bytes, 0);
        Sent::Done
    }

    fn send_configs(&mut self, mut task: Task, topic: u32) {
        let version = self.version(ApiKey::DescribeConfigs, &mut task.stream, 0, i16::MAX);
        let name = self.topics.name(topic);
        let frame = self.frame(ApiKey::DescribeConfigs, version);
        let (synonyms, documentation) = (task.stream.coin(), version >= 3 && task.stream.coin());
        let bytes = frame.describe_configs(&name, synonyms, documentation);
        let body = Request::DescribeConfigs {
            name,
            documentation,
        };
        self.send_request(task, frame, body, bytes, 0);
    }

    fn send_epoch_end(&mut self, task: Task, place: Place, epoch: i32) -> Sent {
        let (mut task, place) = match self.reach_partition(task, place) {
            Ok(reached) => reached,
            Err(sent) => return *sent,
        };
        let version = self.version(ApiKey::OffsetForLeaderEpoch, &mut task.stream, 0, i16::MAX);
        let named = self.topics.named(place, false);
        let leader_epoch = match version {
            2.. => self.leader_epoch(&mut task.stream, place),
            _ => -1,
        };
        let frame = self.frame(ApiKey::OffsetForLeaderEpoch, version);
        let bytes = frame.epoch_end(&named, epoch, leader_epoch);
        let body = Request::EpochEnd {
            parts: vec![(named, epoch)],
            epochs: vec![leader_epoch],
        };
        self.send_request(task, frame, body, bytes, 0);
        Sent::Done
    }

    fn send_delete_records(&mut self, task: Task, place: Place, back: Option<u32>) -> Sent {
        let (mut task, place) = match self.reach_partition(task, place) {
            Ok(reached) => reached,
            Err(sent) => return *sent,
        };
        let read = self.reader.position(place).map_or(0, |it| it.offset);
        // Sometimes use an offset far beyond the end of the log.
        let beyond = i64::from(task.stream.one_in(16)) * NEVER;
        let before = back.map_or(-1, |back| (read - i64::from(back)).max(beyond));
        let frame = self.frame_since(ApiKey::DeleteRecords, 0, &mut task);
        let timeout = self.timeout_ms(&mut task.stream);
        let named = self.topics.named(place, false);
        let bytes = frame.delete_records(&named, before, timeout);
        let body = Request::DeleteRecords {
            parts: vec![(named, before)],
        };
        self.send_request(task, frame, body, bytes, 0);
        Sent::Done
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

    fn send_seek(&mut self, mut task: Task, mut list: List) -> Sent {
        match self.resolve(task.raw, &list.places) {
            Places::At(places) => list.places = places,
            Places::Later => return Sent::Blocked(task),
            Places::NoTopic => return self.wait_for_topic(task),
        }
        let rest = self.split_by_leader(&mut list.places, |place| *place);
        if !rest.is_empty() {
            self.enqueue(Task {
                kind: TaskKind::List(List {
                    places: rest,
                    ..list
                }),
                ..task
            });
        }
        let (places, timestamp, seek) = (list.places.clone(), list.timestamp, list.seek);
        task.kind = TaskKind::List(list);
        let task = match self.reach_leader(task, places.first().copied()) {
            Ok(task) => task,
            Err(sent) => return *sent,
        };
        if seek {
            self.reader.start_reset(&places);
        }
        self.send_list(task, &places, timestamp);
        Sent::Done
    }

    pub(super) fn send_list(&mut self, mut task: Task, places: &[Place], timestamp: i64) {
        let committed = self.me().committed;
        let least = if committed { 2 } else { 0 };
        let version = self.version(ApiKey::ListOffsets, &mut task.stream, least, i16::MAX);
        let mut parts = Vec::with_capacity(places.len());
        let mut epochs = Vec::with_capacity(places.len());
        for place in places {
            parts.push((self.topics.named(*place, false), timestamp));
            epochs.push(match version {
                4.. => self.leader_epoch(&mut task.stream, *place),
                _ => -1,
            });
        }
        let frame = self.frame(ApiKey::ListOffsets, version);
        let entries = parts.iter().zip(&epochs);
        let entries = entries.map(|((named, timestamp), epoch)| (named, *timestamp, *epoch));
        let bytes = frame.list_offsets(committed, entries);
        let body = Request::ListOffsets {
            committed,
            parts,
            epochs,
        };
        self.send_request(task, frame, body, bytes, 0);
    }
}
