//! Generates the topics that all workloads share. Each topic's settings are independent of each
//! other and of the workloads, apart from the combinations in [`crate::history::pairs::EXCLUDED`].

use std::collections::BTreeMap;

use super::Profile;
use super::cluster::{Focus, add_client};
use crate::draw::Stream;
use crate::script::{FLUSH_ON_ACK, Nanos, Operation, Place, SECOND, Script};

pub(super) const ENABLE: &str = "remote.storage.enable";
pub(super) const LOCAL_LIMITS: [&str; 2] = ["local.retention.bytes", "local.retention.ms"];

/// The default `max.message.bytes`.
const MAX_BATCH_BYTES: u64 = 1_048_588;
/// The size range of batches that the broker sends from their file rather than from memory.
pub(super) const LARGE_BATCH_BYTES: (u64, u64) = (16 << 10, 30 << 10);
const SEGMENT_BYTES: &str = "internal.segment.bytes";

/// Settings that cause local disk work, with their ranges.
const CHORES: [(&str, u64, u64); 4] = [
    ("segment.ms", 100, 10_000),
    ("segment.index.bytes", 24, 10_000),
    ("flush.messages", 1, 100),
    ("flush.ms", 10, 5_000),
];
const NUMBERS: [(&str, u64, u64); 2] = [
    ("file.delete.delay.ms", 1, 10_000),
    ("segment.jitter.ms", 1, 1_000),
];
const CHOICES: [(&str, &[&str]); 3] = [
    ("message.timestamp.type", &["CreateTime", "LogAppendTime"]),
    (
        "compression.type",
        &["producer", "uncompressed", "gzip", "snappy", "lz4", "zstd"],
    ),
    ("preallocate", &["true", "false"]),
];

/// Configs of a topic or of the brokers, by name.
#[derive(Clone, Debug, Default)]
pub(super) struct Settings(pub(super) BTreeMap<String, String>);

impl Settings {
    pub(super) fn set(&mut self, name: &str, value: impl ToString) {
        self.0.insert(name.to_owned(), value.to_string());
    }

    /// The value of a config, if it is set and not negative.
    pub(super) fn number(&self, name: &str) -> Option<u64> {
        self.0.get(name)?.parse().ok()
    }
}

/// The facts about a seed that limit its topics.
#[derive(Clone, Copy, Debug)]
pub(super) struct Context {
    /// The requested profile, which may force a feature on or off.
    pub(super) profile: Profile,
    pub(super) focus: Focus,
    /// Whether the run is long and mostly idle.
    pub(super) is_idle: bool,
    /// Whether the run should be cheap (`ordinary.rs`).
    pub(super) is_ordinary: bool,
    /// Whether batches may have a megabyte (`sizes.rs`).
    pub(super) is_large: bool,
    pub(super) has_transactions: bool,
}

/// The features that a seed's topics choose from. Each seed enables a random subset.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Features {
    compaction: bool,
    retention: bool,
    pub(super) tiering: bool,
    pub(super) durability: bool,
    size_limits: bool,
    tuning: bool,
    /// Topics have their own replication factor and `min.insync.replicas`.
    replication: bool,
    unclean_elections: bool,
    wide: bool,
    auto_creation: bool,
    deletion: bool,
}

impl Features {
    fn draw(stream: &mut Stream, context: Context, script: &Script) -> Features {
        let is_cluster = script.is_cluster();
        let replication = stream.one_in(3) && is_cluster;
        let unclean_elections = stream.one_in(6) && is_cluster && !context.has_transactions;
        if !context.focus.writes_records() {
            return Features {
                replication,
                unclean_elections,
                ..Features::default()
            };
        }
        let has_own_oracles = matches!(context.profile, Profile::Client | Profile::Security);
        let may_tier = !has_own_oracles && !context.is_idle && !script.topology.exceeds_tolerance;
        let may_relax = !has_own_oracles && (is_cluster || context.focus != Focus::Share);
        let is_broad = context.focus == Focus::Everything;
        Features {
            compaction: !stream.one_in(3),
            retention: stream.coin(),
            tiering: may_tier && (stream.one_in(4) || context.profile == Profile::Tiered),
            // A relaxed topic rules out many disk faults.
            durability: may_relax && (stream.one_in(10) || context.profile == Profile::Durability),
            size_limits: stream.one_in(3),
            tuning: stream.coin(),
            replication,
            unclean_elections,
            wide: stream.coin() && is_broad,
            auto_creation: stream.coin() && is_broad,
            deletion: stream.one_in(if is_broad { 2 } else { 4 }),
        }
    }
}

/// A topic of the script.
#[derive(Clone, Debug)]
pub(super) struct Topic {
    pub(super) number: u32,
    pub(super) partitions: i32,
    /// The replication factor, or 0 for the brokers' default.
    replicas: i16,
    /// Whether a Metadata request creates it, with the brokers' defaults.
    is_auto_created: bool,
    /// Whether a client deletes it during the run.
    is_deleted: bool,
    pub(super) settings: Settings,
}

impl Topic {
    pub(super) fn places(&self) -> impl Iterator<Item = Place> {
        (0..self.partitions).map(|partition| Place::new(self.number, partition))
    }

    /// Its `max.message.bytes`, if it sets one.
    pub(super) fn own_batch_limit(&self) -> Option<u64> {
        self.settings.number("max.message.bytes")
    }

    pub(super) fn batch_limit(&self) -> u64 {
        self.own_batch_limit().unwrap_or(MAX_BATCH_BYTES)
    }

    /// Whether retention deletes segments that have room for large batches.
    pub(super) fn trims_large_segments(&self) -> bool {
        self.settings.number("retention.bytes").is_some()
            && self.settings.number(SEGMENT_BYTES) >= Some(LARGE_BATCH_BYTES.1)
    }

    fn create(&self) -> Operation {
        Operation::CreateTopic {
            topic: self.number,
            partitions: self.partitions,
            replicas: self.replicas,
            settings: self.settings.0.clone().into_iter().collect(),
        }
    }
}

/// The shared topics of a seed. They are numbered from 1, and the first one is never deleted.
#[derive(Clone, Debug)]
pub(super) struct Topics {
    pub(super) features: Features,
    pub(super) all: Vec<Topic>,
    context: Context,
    /// The brokers' default replication factor is at least this.
    usual_replicas: u64,
}

impl Topics {
    pub(super) fn draw(stream: &mut Stream, context: Context, script: &Script) -> Topics {
        let features = Features::draw(stream, context, script);
        let mut topics = Topics {
            features,
            all: Vec::new(),
            context,
            usual_replicas: script.topology.brokers().count().min(3) as u64,
        };
        let most = match context.focus {
            Focus::Metadata | Focus::Groups => 1,
            Focus::Everything => 4,
            _ => 2,
        };
        let count = stream.within(1 + u64::from(features.deletion), most) as u32;
        for number in 1..=count {
            let is_first = number == 1;
            let partitions = match context.focus {
                Focus::Metadata => 1,
                _ if !features.wide => stream.size(1, 3),
                _ if !stream.one_in(3) => stream.within(1, 6),
                // Each replica costs as much as a partition does on a single node.
                _ if script.is_cluster() => 12,
                _ => stream.within(12, 24),
            };
            let mut topic = Topic {
                number,
                partitions: partitions as i32,
                replicas: 0,
                is_auto_created: features.auto_creation && !is_first && stream.one_in(3),
                is_deleted: features.deletion && !is_first && (number == count || stream.coin()),
                settings: Settings::default(),
            };
            topics.configure(stream, &mut topic);
            topics.all.push(topic);
        }
        topics
    }

    /// The topics that exist, with their settings and partitions, for the whole run.
    pub(super) fn lasting(&self) -> impl Iterator<Item = &Topic> {
        let all = self.all.iter();
        all.filter(|it| !it.is_auto_created && !it.is_deleted)
    }

    /// Whether old records may be rewritten, deleted or moved to the object store.
    pub(super) fn maintain_old_records(&self) -> bool {
        self.features.compaction || self.features.retention || self.features.tiering
    }

    /// Chooses all settings of a topic again.
    fn configure(&self, stream: &mut Stream, topic: &mut Topic) {
        let features = self.features;
        let mut settings = Settings::default();
        let is_first = topic.number == 1;
        let must_tier = is_first && !features.compaction || self.context.profile == Profile::Tiered;
        let is_tiered = features.tiering && (stream.coin() || must_tier);
        let is_compacted = features.compaction && !is_tiered && !stream.one_in(4);
        let is_trimmed = features.retention && !stream.one_in(3);
        let is_maintained = is_tiered || is_compacted || is_trimmed;
        self.limit_sizes(stream, is_maintained, &mut settings);
        if is_trimmed {
            limit_retention(stream, !is_compacted, &mut settings);
        }
        if is_compacted {
            compact(stream, &mut settings);
        }
        if is_tiered {
            tier(stream, &mut settings);
        }
        if features.durability
            && let Some(value) = flush_on_ack(stream)
        {
            settings.set(FLUSH_ON_ACK, value);
        }
        if features.tuning {
            self.tune(stream, &mut settings);
        }
        if stream.one_in(3) {
            settings.set("index.interval.bytes", stream.size(1, 8_192));
        }
        topic.replicas = 0;
        if features.replication && stream.coin() {
            let usual = self.usual_replicas;
            topic.replicas = stream.within(usual.min(2), usual) as i16;
            let padding = if stream.one_in(4) { " " } else { "" };
            let min_isr = stream.within(1, usual);
            settings.set("min.insync.replicas", format!("{padding}{min_isr}"));
        }
        if features.unclean_elections && is_first {
            settings.set("unclean.leader.election.enable", true);
        }
        topic.settings = settings;
    }

    fn limit_sizes(&self, stream: &mut Stream, is_maintained: bool, settings: &mut Settings) {
        let context = self.context;
        let keeps_defaults = context.is_large && stream.one_in(if is_maintained { 4 } else { 2 });
        if keeps_defaults || !context.focus.writes_records() {
            return;
        }
        if self.features.size_limits && stream.coin() {
            settings.set("max.message.bytes", stream.size(500, 30_000));
        }
        // Without small segments, a run of seconds never rolls a log.
        let (least, most) = match stream.below(8) {
            0 if !context.is_ordinary => (200, 3_000),
            _ if is_maintained => (1_600, 8_000),
            1 | 2 => return,
            _ if context.is_ordinary => (20_000, 100_000),
            _ => (3_000, 100_000),
        };
        settings.set(SEGMENT_BYTES, stream.size(least, most));
    }

    fn tune(&self, stream: &mut Stream, settings: &mut Settings) {
        let chores: &[_] = if self.context.is_ordinary {
            &[]
        } else {
            &CHORES
        };
        for (name, least, most) in NUMBERS.iter().chain(chores) {
            if stream.one_in(3) {
                settings.set(name, stream.size(*least, *most));
            }
        }
        for (name, values) in CHOICES {
            if stream.one_in(4) {
                settings.set(name, stream.pick(values));
            }
        }
    }

    /// The operations that create the topics when the run starts.
    pub(super) fn creations(&self) -> Vec<(Nanos, Operation)> {
        let scripted = self.all.iter().filter(|it| !it.is_auto_created);
        scripted.map(|it| (0, it.create())).collect()
    }

    /// Adds a client that only creates the topics.
    pub(super) fn add_creator(&self, script: &mut Script) {
        add_client(script, false, self.creations());
    }

    /// The operations that delete a topic, if any may be deleted, and usually create it again.
    pub(super) fn deletions(&self, stream: &mut Stream, horizon: Nanos) -> Vec<(Nanos, Operation)> {
        let mut deleted = self.all.clone();
        deleted.retain(|it| it.is_deleted);
        let mut ops = Vec::new();
        if deleted.is_empty() {
            return ops;
        }
        let mut topic = stream.pick(&deleted).clone();
        for _ in 0..stream.within(1, 3) {
            let at = stream.within(horizon / 5, horizon - horizon / 10);
            let delete = Operation::DeleteTopic {
                topic: topic.number,
                by_id: stream.coin(),
            };
            ops.push((at, delete));
            if stream.one_in(8) {
                continue;
            }
            if stream.coin() {
                self.configure(stream, &mut topic);
            }
            if stream.one_in(4) {
                topic.partitions = stream.size(1, 6) as i32;
            }
            ops.push((at + stream.size(1, SECOND), topic.create()));
        }
        ops
    }

    /// Makes the brokers compact and delete often enough for a run of seconds.
    pub(super) fn configure_brokers(&self, stream: &mut Stream, script: &mut Script) {
        if self.context.is_idle || stream.one_in(8) {
            return;
        }
        if self.features.compaction {
            script.set("log.cleaner.backoff.ms", stream.size(100, 1_000));
            script.settings.remove("log.cleaner.enable");
        }
        if self.features.retention {
            script.set("log.retention.check.interval.ms", stream.size(200, 2_000));
        }
    }
}

fn limit_retention(stream: &mut Stream, may_grow_segments: bool, settings: &mut Settings) {
    let large = LARGE_BATCH_BYTES.1;
    let kind = stream.below(8);
    if kind == 0 && may_grow_segments {
        // Each segment holds a few batches that are too large to share a buffer.
        settings.set(SEGMENT_BYTES, stream.size(large, 4 * large));
        settings.set("retention.bytes", stream.size(large, 8 * large));
        return;
    }
    if kind <= 4 {
        settings.set("retention.bytes", stream.size(1_000, 30_000));
    }
    if kind >= 4 {
        settings.set("retention.ms", stream.size(500, 15_000));
    }
}

/// Enables compaction. Retention must not touch a compact-only topic, although it may have limits.
fn compact(stream: &mut Stream, settings: &mut Settings) {
    let policies = ["compact", "compact,delete"];
    settings.set("cleanup.policy", stream.pick(&policies));
    let ratios = ["0", "0", "0", "0.01", "0.3", "0.5"];
    settings.set("min.cleanable.dirty.ratio", stream.pick(&ratios));
    if !stream.one_in(4) {
        // A marker is removed by the third compaction that sees it, if this time has passed.
        let most = *stream.pick(&[500, 500, 10_000]);
        settings.set("delete.retention.ms", stream.size(1, most) - 1);
    }
    if stream.one_in(6) {
        settings.set("min.compaction.lag.ms", stream.size(1, 3_000));
    }
    if stream.one_in(6) {
        settings.set("max.compaction.lag.ms", stream.size(3_000, 20_000));
    }
}

/// Makes a topic tiered, from the start or later, with segments that are soon deleted locally.
pub(super) fn tier(stream: &mut Stream, settings: &mut Settings) {
    settings.set(ENABLE, !stream.one_in(6));
    settings.set("remote.log.upload.max.wait.ms", stream.size(300, 3_000));
    // A local limit must not exceed the total one, which the brokers may set too.
    for name in ["retention.bytes", "retention.ms"] {
        settings.0.entry(name.to_owned()).or_insert("-1".to_owned());
    }
    let (name, total) = match stream.one_in(4) {
        false => (LOCAL_LIMITS[0], settings.number("retention.bytes")),
        true => (LOCAL_LIMITS[1], settings.number("retention.ms")),
    };
    let local = stream.size(1, 3_000) * stream.below(2);
    settings.set(name, local.min(total.unwrap_or(local)));
}

/// A value of `flush.on.ack`, or `None` for that of the nodes.
pub(super) fn flush_on_ack(stream: &mut Stream) -> Option<String> {
    let values = [Some("false"), Some("false"), Some("true"), None];
    stream.pick(&values).map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use ottla_metadata::config::{Layers, StaticConfig, check_topic};

    use super::super::{Profile, script};
    use crate::script::{Operation, is_compacted};

    #[test]
    fn topic_configs_are_valid() {
        let statics = StaticConfig::new();
        let mut count = 0;
        for seed in 0..200 {
            for (_, settings) in script(seed, Profile::Mixed).created_topics() {
                let values = settings.iter().cloned().collect();
                let layers = Layers {
                    topic: Some(&values),
                    ..Layers::of(&statics)
                };
                check_topic(&layers).unwrap_or_else(|why| panic!("seed {seed}: {why}"));
                count += settings.len();
            }
        }
        assert!(count > 600, "{count}");
    }

    #[test]
    fn transactions_often_write_to_compacted_trimmed_and_tiered_topics() {
        let mut counts = [0; 3];
        for seed in 0..200 {
            let script = script(seed, Profile::Mixed);
            let writes_to = |topic: u32| {
                script.operations().any(|op| match op {
                    Operation::Transact { writes, .. } => {
                        writes.iter().flatten().any(|it| it.topic == topic)
                    }
                    _ => false,
                })
            };
            for (_, settings) in script.created_topics().filter(|it| writes_to(it.0)) {
                let sets = |name: &str| settings.iter().any(|it| it.0 == name && it.1 != "-1");
                counts[0] += usize::from(is_compacted(settings));
                counts[1] += usize::from(sets("retention.bytes") || sets("retention.ms"));
                counts[2] += usize::from(sets("remote.storage.enable"));
            }
        }
        assert!(counts.iter().all(|count| *count >= 5), "{counts:?}");
    }
}
