//! Adds share groups to a script: their consumers and settings, a producer, an operator who adds
//! and moves partitions, and an administrator who changes their offsets.

use super::cluster::{STARTUP, add_client};
use super::operator::reassign;
use super::topics::Topics;
use crate::draw::Stream;
use crate::script::share::{RecordOutcome, ShareConsumerScript, ShareOperation};
use crate::script::{
    ConfigResource, Fault, MS, Nanos, Operation, Place, SECOND, Script, Target, Versions,
};

/// The topic that every consumer subscribes to. It is never deleted.
const FIRST_TOPIC: u32 = 1;

/// Settings and their ranges.
const SETTINGS: [(&str, u64, u64); 14] = [
    ("group.share.min.record.lock.duration.ms", 1_000, 1_000),
    ("group.share.record.lock.duration.ms", 1_000, 5_000),
    ("group.share.min.heartbeat.interval.ms", 100, 100),
    ("group.share.heartbeat.interval.ms", 300, 1_000),
    ("group.share.min.session.timeout.ms", 1_000, 1_000),
    ("group.share.session.timeout.ms", 1_500, 6_000),
    ("group.share.assignment.interval.ms", 0, 1_000),
    ("group.share.delivery.count.limit", 2, 6),
    ("group.share.retry.backoff.ms", 0, 10),
    ("group.share.partition.max.record.locks", 100, 400),
    ("share.coordinator.state.topic.num.partitions", 1, 3),
    (
        "share.coordinator.snapshot.update.records.per.snapshot",
        1,
        100,
    ),
    (
        "share.coordinator.cold.partition.snapshot.interval.ms",
        200,
        4_000,
    ),
    (
        "share.coordinator.state.topic.prune.interval.ms",
        200,
        4_000,
    ),
];

type Ops = Vec<(Nanos, Operation)>;

struct Generator<'a> {
    stream: &'a mut Stream,
    /// When topics are created, when the workload starts, and when it ends.
    setup: Nanos,
    start: Nanos,
    end: Nanos,
    /// The operations of the client that sets up the groups and changes the topics.
    operator: Ops,
}

pub(super) fn add(stream: &mut Stream, topics: &Topics, script: &mut Script) {
    configure(stream, script);
    let (setup, start) = match script.is_cluster() {
        true => (STARTUP / 2, STARTUP),
        false => (0, 300 * MS),
    };
    let mut generator = Generator {
        stream,
        setup,
        start,
        end: script.horizon,
        operator: Vec::new(),
    };
    let mut places = generator.grow(topics);
    let topics: Vec<u32> = topics.all.iter().map(|it| it.number).collect();
    let load = generator.load(&places);
    add_client(script, generator.stream.coin(), load);
    let first = generator.stream.below(2) as u32;
    for group in first..first + generator.stream.within(1, 2) as u32 {
        generator.group(script, group, &topics);
    }
    if script.is_cluster() && !generator.stream.one_in(4) {
        for topic in [Place::SHARE_STATE, Place::SHARE_STATE, Place::OFFSETS] {
            places.push(Place::new(topic, 0));
        }
        for at in generator.times(2, 30) {
            let fixed = usize::from(generator.stream.coin());
            let moves = reassign(generator.stream, script, &places, fixed);
            generator
                .operator
                .extend([(at, moves), (at + 200 * MS, Operation::ElectLeaders)]);
        }
    }
    add_client(script, false, generator.operator);
}

/// Makes the brokers' timers and limits for share groups small enough for a run.
pub(super) fn set_timers_and_limits(stream: &mut Stream, script: &mut Script) {
    for (name, least, most) in SETTINGS {
        script.set(name, stream.size(least, most));
    }
}

fn configure(stream: &mut Stream, script: &mut Script) {
    set_timers_and_limits(stream, script);
    script.set("offsets.topic.num.partitions", stream.within(1, 2));
    let interval = stream.size(500, 8_000);
    script.set("group.share.initialize.retry.interval.ms", interval);
    if stream.one_in(4) {
        let codec = stream.within(1, 4);
        script.set("share.coordinator.state.topic.compression.codec", codec);
    }
    // A fault may keep the operator from creating the topic, and its group would then never finish.
    script.set("errors.deadletterqueue.auto.create.topics.enable", true);
    for name in ["max.connections", "message.max.bytes"] {
        script.settings.remove(name);
    }
    if !script.is_cluster() {
        // A share partition would be ahead of a log that has lost records, and never have no lag.
        script.set("log.flush.on.ack", true);
        script.faults.retain(|fault| match &fault.what {
            Fault::Damage(it) => !matches!(it.target, Target::Segment | Target::LeaderEpochs),
            what => !matches!(what, Fault::Visit { .. } | Fault::Wipe),
        });
    }
}

impl Generator<'_> {
    fn time(&mut self) -> Nanos {
        self.stream.within(self.start, self.end)
    }

    fn times(&mut self, least: u64, most: u64) -> Vec<Nanos> {
        (0..self.stream.size(least, most))
            .map(|_| self.time())
            .collect()
    }

    /// Adds a partition to some topics later, and returns all partitions.
    fn grow(&mut self, topics: &Topics) -> Vec<Place> {
        let mut places = Vec::new();
        for topic in &topics.all {
            places.extend(topic.places());
            if self.stream.one_in(3) {
                places.push(Place::new(topic.number, topic.partitions));
                let grow = Operation::CreatePartitions {
                    topic: topic.number,
                    count: topic.partitions + 1,
                };
                let at = self.time();
                self.operator.push((at, grow));
            }
        }
        places
    }

    fn load(&mut self, places: &[Place]) -> Ops {
        let most = *self.stream.pick(&[2, 8, 8, 30, 150]);
        let codecs = self.stream.within(1, 5);
        let times = self.times(30, (3_000 / most).clamp(30, 150));
        let produce = |at| {
            let records = self.stream.size(1, most) as u32;
            let produce = Operation::Produce {
                places: vec![*self.stream.pick(places)],
                acks: -1,
                records,
                bytes: 100 + 30 * records,
                codec: self.stream.below(codecs) as u8,
                skew: 0,
            };
            (at, produce)
        };
        times.into_iter().map(produce).collect()
    }

    fn group(&mut self, script: &mut Script, group: u32, topics: &[u32]) {
        self.configure_group(script, group);
        // The group is empty during these periods, unless a fault keeps a member from leaving.
        let count = *self.stream.pick(&[0, 0, 1, 2]);
        let pause = |_| (self.time(), self.stream.size(300 * MS, 2 * SECOND));
        let pauses: Vec<(Nanos, Nanos)> = (0..count).map(pause).collect();
        // A frozen member is removed from its group, but keeps its share sessions.
        let session_ms = script.setting("group.share.session.timeout.ms");
        let freezes_for = session_ms.filter(|_| self.stream.coin()).map(|ms| ms * MS);
        let (poison, shares_topics) = (*self.stream.pick(&[0, 30, 100]), self.stream.coin());
        for _ in 0..self.stream.within(1, 3) {
            let consume = |this: &mut Self| {
                let mut consumer = this.consumer(group, poison);
                let mut is_subscribed =
                    |it: &u32| shares_topics || *it == FIRST_TOPIC || this.stream.coin();
                consumer.topics = topics.iter().copied().filter(&mut is_subscribed).collect();
                Operation::Share(ShareOperation::Consume(consumer))
            };
            let mut ops = vec![(self.start + self.stream.size(MS, SECOND), consume(self))];
            for at in self.times(1, 12) {
                let lasts = self.stream.size(10 * MS, 4 * SECOND);
                let stop = match self.stream.below(6) {
                    0 | 1 => Operation::Share(ShareOperation::Close),
                    2 => Operation::Share(ShareOperation::Crash),
                    3 => Operation::Freeze { lasts },
                    _ => Operation::Reconnect,
                };
                ops.extend([(at, stop), (at + lasts / 2 + 100 * MS, consume(self))]);
            }
            for &(at, lasts) in &pauses {
                let (from, stop) = match freezes_for.filter(|it| self.start + it < at) {
                    Some(timeout) => {
                        let lasts = timeout + lasts;
                        (at - timeout, Operation::Freeze { lasts })
                    }
                    None => (at, Operation::Share(ShareOperation::Close)),
                };
                ops.retain(|it| !(from..at + lasts).contains(&it.0));
                ops.extend([(from, stop), (at + lasts, consume(self))]);
            }
            let client = add_client(script, false, ops);
            (client.in_flight, client.patience) = (5, self.stream.size(SECOND, 15 * SECOND));
            client.versions = *self.stream.pick(&[Versions::Newest, Versions::Drawn]);
        }
        let ops = self.administrator(group, topics, &pauses);
        add_client(script, false, ops);
    }

    fn configure_group(&mut self, script: &Script, group: u32) {
        let limit = script.setting("group.share.delivery.count.limit");
        let (limit, topic) = (limit.unwrap_or(5) + 2, Place::DEAD_LETTERS + group);
        let names_topic = self.stream.one_in(3);
        let configs = self.group_configs(limit, names_topic.then_some(topic));
        if names_topic && !self.stream.one_in(4) {
            let settings = vec![
                ("errors.deadletterqueue.group.enable".into(), "true".into()),
                ("max.message.bytes".into(), (2 << 20).to_string()),
            ];
            let create = Operation::CreateTopic {
                topic,
                partitions: self.stream.within(1, 2) as i32,
                replicas: 0,
                settings,
            };
            self.operator.push((self.setup, create));
        }
        let at = (self.setup + self.start) / 2;
        for (name, value) in configs {
            let resource = ConfigResource::ShareGroup(group);
            let alter = Operation::alter_config(resource, name, Some(value));
            self.operator.push((at, alter));
        }
    }

    /// The configs that the operator sets for a group, in order.
    fn group_configs(
        &mut self,
        limit: u64,
        dead_letters: Option<u32>,
    ) -> Vec<(&'static str, String)> {
        let mut configs = Vec::new();
        let mut set = |name, value: &dyn ToString| configs.push((name, value.to_string()));
        if self.stream.one_in(4) {
            set("share.auto.offset.reset", &"latest");
        }
        if self.stream.one_in(3) {
            set("share.isolation.level", &"read_uncommitted");
        }
        if self.stream.one_in(6) {
            set("share.delivery.count.limit", &limit);
        }
        if let Some(topic) = dead_letters.map(Place::topic_name) {
            set("errors.deadletterqueue.topic.name", &topic);
        } else if self.stream.one_in(4) {
            set("errors.deadletterqueue.topic.name", &"");
        }
        if self.stream.coin() {
            let copies = !self.stream.one_in(3);
            set("errors.deadletterqueue.copy.record.enable", &copies);
        }
        let has_backoff = self.stream.coin();
        let first_ms = self.stream.size(10, 300);
        let max_ms = self.stream.size(10, 600);
        if has_backoff {
            // The maximum comes first, because its default would outlast the run.
            set("share.retry.backoff.max.ms", &max_ms);
            set("share.retry.backoff.ms", &first_ms);
        }
        configs
    }

    fn consumer(&mut self, group: u32, poison: u32) -> ShareConsumerScript {
        use RecordOutcome::{Accept, AcceptLate, Ignore, Reject, Release, Renew};
        let stream = &mut *self.stream;
        let mut outcomes = vec![Accept; stream.size(1, 12) as usize];
        let others = [Release, Release, Reject, Renew, AcceptLate, Ignore];
        outcomes.extend(others.into_iter().filter(|_| stream.coin()));
        ShareConsumerScript {
            group,
            topics: Vec::new(),
            record_limit: stream.coin(),
            max_records: stream.size(2, 500) as i32 - 1,
            min_bytes: *stream.pick(&[1, 1, 1, 1_000]),
            max_bytes: *stream.pick(&[100, 2_000, 1 << 20, 1 << 20]),
            max_wait_ms: stream.size(50, 500) as i32,
            pause: stream.size(10 * MS, 300 * MS),
            processing: stream.size(MS, 800 * MS),
            run: stream.size(1, 50) as u32,
            outcomes,
            poison,
        }
    }

    fn administrator(&mut self, group: u32, topics: &[u32], pauses: &[(Nanos, Nanos)]) -> Ops {
        let mut ops = Vec::new();
        for at in self.times(4, 20) {
            let topics = if self.stream.coin() {
                topics.to_vec()
            } else {
                Vec::new()
            };
            ops.push((at, ShareOperation::DescribeOffsets { group, topics }));
        }
        let mut times = Vec::new();
        if self.stream.coin() {
            times = self.times(1, 3);
        }
        for (at, lasts) in pauses {
            times.push(at + self.stream.within(lasts / 4, *lasts));
        }
        for at in times {
            let topic = *self.stream.pick(topics);
            let back = self.stream.size(1, 200) as u32 - 1;
            let change = match self.stream.below(4) {
                0 => ShareOperation::DeleteGroup { group },
                1 => ShareOperation::DeleteOffsets { group, topic },
                // A new topic with an old name may end before the described offsets.
                _ => ShareOperation::AlterOffsets {
                    group,
                    topic: FIRST_TOPIC,
                    back,
                },
            };
            ops.push((at, change));
        }
        let ops = ops.into_iter();
        ops.map(|(at, it)| (at, Operation::Share(it))).collect()
    }
}
