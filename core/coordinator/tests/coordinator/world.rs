//! The test harness: a group coordinator on an in-memory log, and its members' requests.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use ottla_coordinator::share::StateCall;
use ottla_coordinator::{
    ClassicGroupState, CommitOffsets, FetchedOffset, GroupCoordinatorConfig, GroupView, Groups,
    JoinGroup, JoinGroupResult, MemberIdentity, NewCommit, Record, Request, Response, SyncGroup,
    SyncGroupResult,
};
use ottla_machine::{
    Cause, Entry, LeaderEpoch, Now, NullEmit, Offset, ProducerId, Rng, Switch, Ticket, Time, WallMs,
};
use ottla_metadata::ImageBuilder;
use ottla_metadata::config::StaticConfig;
use ottla_protocol::messages::{MetadataRecord, PartitionRecord, TopicRecord};
use ottla_protocol::{ErrorCode, Uuid};
use ottla_replicated::{AppendRejection, Runtime, StepOutcome, Tail};

/// An encoded key and value.
type Pair = (Bytes, Option<Bytes>);

/// The log of encoded records.
#[derive(Clone, Default)]
pub struct Log {
    pub records: Vec<Pair>,
    pub appends: usize,
    pub refuse: Option<AppendRejection>,
    /// The batch limit, as a number of records.
    pub max_records: Option<usize>,
}

impl Tail<Record> for Log {
    fn append(
        &mut self,
        records: &[Record],
        _: bool,
        _: Option<(ProducerId, i16)>,
    ) -> Result<Offset, AppendRejection> {
        if let Some(refused) = self.refuse {
            return Err(refused);
        }
        if self.max_records.is_some_and(|max| max < records.len()) {
            return Err(AppendRejection::TooLarge);
        }
        let base = Offset(self.records.len() as i64);
        let encoded = records.iter().map(|it| it.encode().expect("it fits"));
        self.records.extend(encoded);
        self.appends += 1;
        Ok(base)
    }
}

pub struct World {
    pub runtime: Runtime<Groups>,
    pub log: Log,
    pub view: GroupView,
    pub now: Now,
    /// The calls to the share coordinators that commits have released.
    pub calls: Vec<StateCall>,
    /// Whether each step is compared with a replay of the log, which takes quadratic time.
    pub checks_replay: bool,
    tickets: u32,
    responses: BTreeMap<u32, Response>,
}

/// A topic's id.
pub fn topic_id(name: &str) -> Uuid {
    let mut id = [7; 16];
    id[..name.len()].copy_from_slice(name.as_bytes());
    Uuid(id)
}

pub fn topic_records(name: &str, topic_id: Uuid, partitions: i32) -> Vec<MetadataRecord<'_>> {
    let name = name.into();
    let topic = MetadataRecord::Topic(TopicRecord { name, topic_id });
    let partitions = (0..partitions).map(|partition_id| {
        MetadataRecord::Partition(PartitionRecord {
            partition_id,
            topic_id,
            replicas: vec![1],
            isr: vec![1],
            leader: 1,
            ..PartitionRecord::default()
        })
    });
    [topic].into_iter().chain(partitions).collect()
}

/// An encoded consumer subscription.
pub fn subscription(topics: &[&str]) -> Bytes {
    let mut bytes = vec![0, 1];
    bytes.extend_from_slice(&(topics.len() as i32).to_be_bytes());
    for topic in topics {
        bytes.extend_from_slice(&(topic.len() as i16).to_be_bytes());
        bytes.extend_from_slice(topic.as_bytes());
    }
    bytes.extend_from_slice(&(-1_i32).to_be_bytes());
    bytes.extend_from_slice(&0_i32.to_be_bytes());
    bytes.into()
}

/// A consumer that joins group g.
pub fn consumer(member: &str) -> JoinGroup {
    JoinGroup {
        group: "g".into(),
        member: member.into(),
        instance: None,
        client_id: "c".into(),
        client_host: "/127.0.0.1".into(),
        session_timeout_ms: 10_000,
        rebalance_timeout_ms: 60_000,
        protocol_type: "consumer".into(),
        protocols: vec![("range".into(), subscription(&["t"]))],
        requires_member_id: true,
        can_skip_assignment: true,
    }
}

/// A consumer with a group instance id.
pub fn static_consumer(instance: &str) -> JoinGroup {
    JoinGroup {
        instance: Some(instance.into()),
        ..consumer("")
    }
}

pub fn identity_of(member: &str, generation: i32) -> MemberIdentity {
    MemberIdentity {
        group: "g".into(),
        generation,
        member: member.into(),
        instance: None,
    }
}

impl World {
    pub fn new(settings: &[(&str, &str)]) -> World {
        World::over(Log::default(), settings)
    }

    /// Starts a leader term on a loaded log.
    pub fn over(log: Log, settings: &[(&str, &str)]) -> World {
        World::with_rng(log, settings, Rng::new([3; 32]))
    }

    fn with_rng(log: Log, settings: &[(&str, &str)], rng: Rng) -> World {
        let mut statics = StaticConfig::new();
        for (name, value) in settings {
            statics.set(name, value).unwrap();
        }
        let mut world = World {
            runtime: Runtime::new(Groups::new(), Offset(0)),
            log: Log::default(),
            view: GroupView {
                image: Arc::default(),
                settings: Arc::new(GroupCoordinatorConfig::new(&statics)),
                rng,
                switch: Switch::default(),
            },
            now: Now::new(Time::ZERO.after_ms(1_000), WallMs(1_700_000_000_000)),
            calls: Vec::new(),
            checks_replay: true,
            tickets: 0,
            responses: BTreeMap::new(),
        };
        world.topics(&[("t", 4), ("u", 2)]);
        world.runtime = loaded(&log);
        world.log = log;
        let end = world.runtime.end_offset();
        assert!(world.runtime.on_high_watermark(end).replies.is_empty());
        let passed = world.runtime.begin(world.now, &world.view);
        assert!(passed.calls.is_empty());
        world.pass(0);
        world
    }

    /// Restarts from the committed records, or from the whole log.
    pub fn crash(&self, settings: &[(&str, &str)]) -> World {
        World::with_rng(self.log.clone(), settings, self.view.rng.child(1))
    }

    /// Sets the topics and their partition counts.
    pub fn topics(&mut self, topics: &[(&str, i32)]) {
        self.metadata(topics, Vec::new());
    }

    /// Replaces all topics with one that has a new id.
    pub fn recreate(&mut self, name: &str, partitions: i32) {
        let topic_id = Uuid([255; 16]);
        self.metadata(&[], topic_records(name, topic_id, partitions));
    }

    /// Sets the topics, and applies other metadata records such as configs or ACLs.
    pub fn metadata(&mut self, topics: &[(&str, i32)], others: Vec<MetadataRecord<'_>>) {
        let mut fold = ImageBuilder::new();
        let mut offset = self.view.image.offset.0 + 1;
        let mut apply = |record: MetadataRecord<'_>| {
            let bytes = record.encode(record.write_version()).unwrap();
            fold.apply(Offset(offset), LeaderEpoch(0), &bytes).unwrap();
            offset += 1;
        };
        for (name, partitions) in topics {
            let records = topic_records(name, topic_id(name), *partitions);
            records.into_iter().for_each(&mut apply);
        }
        others.into_iter().for_each(apply);
        self.view.image = Arc::new(fold.image().clone());
    }

    pub fn send(&mut self, request: Request) -> u32 {
        self.tickets += 1;
        let ticket = Ticket {
            request: 0,
            generation: 0,
            slot: self.tickets,
        };
        let cause = Cause::Request(ticket, request);
        let outcome = self
            .runtime
            .step(self.now, &self.view, cause, &mut self.log, &mut NullEmit);
        self.take(outcome);
        self.tickets
    }

    fn take(&mut self, outcome: StepOutcome<Groups>) {
        for (ticket, response) in outcome.replies {
            self.respond(ticket, response);
        }
        for (ticket, _) in outcome.refused {
            self.respond(
                ticket,
                Response::Refused(ErrorCode::CoordinatorNotAvailable),
            );
        }
        self.check();
    }

    fn respond(&mut self, ticket: Ticket, response: Response) {
        let before = self.responses.insert(ticket.slot, response);
        assert!(before.is_none(), "a second response after {before:?}");
    }

    /// Checks that hard state equals the replay of the log.
    pub fn check(&self) {
        self.runtime.check();
        if self.checks_replay {
            assert_eq!(self.runtime.state(), loaded(&self.log).state());
        }
    }

    /// Commits the whole log.
    pub fn commit(&mut self) {
        let end = Offset(self.log.records.len() as i64);
        let outcome = self.runtime.on_high_watermark(end);
        self.calls.extend(outcome.calls);
        for (ticket, response) in outcome.replies {
            self.respond(ticket, response);
        }
    }

    /// Completes a call to the share coordinators.
    pub fn returned(&mut self, call: StateCall) {
        let cause = Cause::Returned(call);
        let outcome = self
            .runtime
            .step(self.now, &self.view, cause, &mut self.log, &mut NullEmit);
        self.take(outcome);
    }

    /// Advances the clock, and fires each timer at its deadline.
    pub fn pass(&mut self, ms: i64) {
        let until = self.now.mono.after_ms(ms);
        let wall = self.now.wall.0 + ms;
        loop {
            let due = self.runtime.deadline().filter(|due| *due <= until);
            let Some(due) = due else { break };
            let at = due.max(self.now.mono);
            self.now.mono = at;
            self.now.wall = WallMs(wall - until.since(at).as_millis() as i64);
            let outcome = self
                .runtime
                .on_time(self.now, &self.view, &mut self.log, &mut NullEmit);
            self.take(outcome);
        }
        self.now.mono = until;
        self.now.wall = WallMs(wall);
    }

    /// Fires the expired timers once.
    pub fn on_time(&mut self) {
        let outcome = self
            .runtime
            .on_time(self.now, &self.view, &mut self.log, &mut NullEmit);
        self.take(outcome);
    }

    /// A topic was deleted.
    pub fn view_changed(&mut self) {
        let cause = Cause::ViewChanged;
        let outcome = self
            .runtime
            .step(self.now, &self.view, cause, &mut self.log, &mut NullEmit);
        self.take(outcome);
    }

    /// Whether the request has no response yet.
    pub fn waits(&self, ticket: u32) -> bool {
        !self.responses.contains_key(&ticket)
    }

    pub fn response(&mut self, ticket: u32) -> Response {
        let response = self.responses.remove(&ticket);
        response.unwrap_or_else(|| panic!("{ticket} waits still"))
    }

    pub fn joined(&mut self, ticket: u32) -> JoinGroupResult {
        match self.response(ticket) {
            Response::Joined(joined) => *joined,
            other => panic!("{other:?}"),
        }
    }

    pub fn synced(&mut self, ticket: u32) -> Result<SyncGroupResult, ErrorCode> {
        match self.response(ticket) {
            Response::Synced(synced) => synced,
            other => panic!("{other:?}"),
        }
    }

    pub fn join(&mut self, join: JoinGroup) -> u32 {
        self.send(Request::Join(Box::new(join)))
    }

    /// Gets a member id for a new member.
    pub fn new_id(&mut self) -> String {
        let ticket = self.join(consumer(""));
        self.commit();
        let joined = self.joined(ticket);
        assert_eq!(joined.error, Some(ErrorCode::MemberIdRequired));
        joined.member.to_string()
    }

    pub fn sync(&mut self, member: &str, generation: i32, assignments: &[(&str, &str)]) -> u32 {
        let assignments = assignments
            .iter()
            .map(|(id, it)| ((*id).into(), Bytes::copy_from_slice(it.as_bytes())));
        self.send(Request::Sync(Box::new(SyncGroup {
            identity: identity_of(member, generation),
            protocol_type: None,
            protocol: None,
            assignments: assignments.collect(),
        })))
    }

    pub fn heartbeat(&mut self, member: &str, generation: i32) -> Result<(), ErrorCode> {
        let written = self.log.records.len();
        let ticket = self.send(Request::Heartbeat(identity_of(member, generation)));
        // In a consumer group, the heartbeat may compute the next target assignment.
        if written < self.log.records.len() {
            self.commit();
        }
        match self.response(ticket) {
            Response::Heartbeat(result) => result,
            other => panic!("{other:?}"),
        }
    }

    pub fn leave(&mut self, member: &str) -> u32 {
        self.send(Request::Leave {
            group: "g".into(),
            members: vec![(member.into(), None)],
        })
    }

    pub fn commit_offset(&mut self, identity: MemberIdentity, topic: &str, offset: i64) -> u32 {
        let current = self.view.image.topic_named(topic).map(|it| it.id);
        self.send(Request::Commit(Box::new(CommitOffsets {
            identity,
            knows_group_not_found: true,
            retention_ms: -1,
            commits: vec![NewCommit {
                topic: topic.into(),
                topic_id: current.unwrap_or_else(|| topic_id(topic)),
                partition: 0,
                offset,
                leader_epoch: -1,
                metadata: "".into(),
            }],
            transaction: None,
        })))
    }

    /// Commits an offset and makes it durable.
    pub fn committed(&mut self, identity: MemberIdentity, topic: &str, offset: i64) -> ErrorCode {
        let ticket = self.commit_offset(identity, topic, offset);
        self.commit();
        match self.response(ticket) {
            Response::Committed(Ok(said)) => said[0].error,
            Response::Committed(Err(error)) | Response::Refused(error) => error,
            other => panic!("{other:?}"),
        }
    }

    /// The committed offset of a topic's partition 0, or -1.
    pub fn offset(&mut self, topic: &str) -> i64 {
        self.fetched(topic, false).map_or(-2, |it| it.offset)
    }

    pub fn fetched(
        &mut self,
        topic: &str,
        require_stable: bool,
    ) -> Result<FetchedOffset, ErrorCode> {
        let ticket = self.send(Request::FetchOffsets {
            group: "g".into(),
            member: None,
            topics: Some(vec![(topic.into(), vec![0])]),
            require_stable,
        });
        self.commit();
        match self.response(ticket) {
            Response::Offsets(topics) => topics[0].1[0].1.clone(),
            other => panic!("{other:?}"),
        }
    }

    /// The group's state; `None` if it does not exist.
    pub fn state(&mut self) -> Option<ClassicGroupState> {
        let ticket = self.send(Request::Describe("g".into()));
        self.commit();
        match self.response(ticket) {
            Response::Described(described) => described.ok().map(|it| it.state),
            other => panic!("{other:?}"),
        }
    }

    /// Creates a stable group of `count` members, each with its id as its assignment. Returns the
    /// ids, the leader's first.
    pub fn stable(&mut self, count: usize) -> (Vec<String>, i32) {
        let ids: Vec<String> = (0..count).map(|_| self.new_id()).collect();
        let tickets: Vec<u32> = ids.iter().map(|id| self.join(consumer(id))).collect();
        self.pass(3_000);
        self.assign(&ids, &tickets)
    }

    /// The leader assigns each joined member its own id.
    pub fn assign(&mut self, ids: &[String], tickets: &[u32]) -> (Vec<String>, i32) {
        let answers: Vec<JoinGroupResult> = tickets.iter().map(|it| self.joined(*it)).collect();
        let generation = answers[0].generation;
        let leader = answers[0].leader.to_string();
        let assignments: Vec<(&str, &str)> = ids.iter().map(|it| (&**it, &**it)).collect();
        let others = ids.iter().filter(|id| **id != leader);
        let mut waiting: Vec<(String, u32)> = others
            .map(|id| (id.clone(), self.sync(id, generation, &[])))
            .collect();
        waiting.push((leader.clone(), self.sync(&leader, generation, &assignments)));
        assert!(
            waiting.iter().all(|(_, ticket)| self.waits(*ticket)),
            "not stored yet"
        );
        self.commit();
        for (id, ticket) in waiting {
            let synced = self.synced(ticket).expect("an assignment");
            assert_eq!(synced.assignment, id.as_bytes());
        }
        (ids.to_vec(), generation)
    }
}

/// Loads the groups from a log.
pub fn loaded(log: &Log) -> Runtime<Groups> {
    let mut runtime = Runtime::new(Groups::new(), Offset(0));
    for (at, (key, value)) in log.records.iter().enumerate() {
        let record = Record::decode(key, value.as_deref()).expect("our own record");
        let entry = Entry::Record {
            producer: None,
            record: &record,
        };
        runtime.load(Offset(at as i64), entry);
    }
    runtime
}

/// A transactional commit, as another broker wrote it.
pub fn pending(producer: i64, offset: i64) -> (Record, Option<(ProducerId, i16)>) {
    let record = Record::Commit {
        group: "g".into(),
        topic: "t".into(),
        partition: 0,
        commit: Some(ottla_coordinator::CommittedOffset {
            offset,
            leader_epoch: -1,
            metadata: "".into(),
            commit_timestamp: 0,
            expire_timestamp: -1,
            topic_id: Uuid::ZERO,
            known_partitions: None,
            at: Offset(-1),
        }),
    };
    (record, Some((ProducerId(producer), 0)))
}

/// The error codes of a response, in order.
pub fn errors(response: Response) -> Vec<ErrorCode> {
    match response {
        Response::Committed(Ok(said)) | Response::OffsetsDeleted(Ok(said)) => {
            said.iter().map(|it| it.error).collect()
        }
        other => panic!("{other:?}"),
    }
}
