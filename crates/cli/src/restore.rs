//! `ottla topic restore`: recreates topics from the manifests in an object store.
//!
//! It only reads the store. It creates each topic with `remote.log.restore.source`, and the
//! leaders then continue from the source's manifests.

use std::collections::BTreeMap;

use clap::Args;
use ottla_client::admin::{CreateTopic, CreateTopics, ListPartitionOffsets};
use ottla_client::{ErrorCode, Start, TopicPartition};
use ottla_formats::manifest::{Manifest, RESTORE_SOURCE, manifest_key};
use ottla_machine::{CollectBTree, ObjectStore, StoreOp, StoreOutput};
use ottla_operations::tiered::ENABLE;
use ottla_operations::units::{bytes, time};
use serde::Serialize;

use crate::context::Context;
use crate::error::{Error, Failures, Result};
use crate::flags::parse_pair;
use crate::output::{Table, cell};

/// How many threads read manifests.
const READERS: usize = 16;

#[derive(Args, Debug)]
#[command(after_help = "Examples:
  ottla topic restore --from s3://bucket/prefix --dry-run
  ottla topic restore --from s3://bucket/prefix orders -r 3

The brokers' remote.log.storage.url must name the same store.")]
pub(crate) struct Restore {
    /// The topics [default: all in the store]
    #[arg(value_name = "TOPIC")]
    topics: Vec<String>,
    /// The object store, as in remote.log.storage.url
    #[arg(long, value_name = "URL")]
    from: String,
    /// The store's options, as in remote.log.storage.options [env: OTTLA_STORE_OPTIONS]
    #[arg(long, value_name = "NAME=VALUE,..")]
    store_options: Option<String>,
    /// Only topics of this cluster, or only this topic id
    #[arg(long, value_name = "CLUSTER[/TOPIC_ID]")]
    source: Option<String>,
    /// The number of replicas [default: the cluster's]
    #[arg(short, long, value_name = "N", value_parser = clap::value_parser!(i16).range(1..))]
    replication_factor: Option<i16>,
    /// Override a config; repeatable
    #[arg(short, long, value_name = "KEY=VALUE", value_parser = parse_pair)]
    config: Vec<(String, String)>,
    /// Only list what the store has, without contacting the cluster
    #[arg(long)]
    dry_run: bool,
}

/// A topic in the store.
struct Stored {
    /// `CLUSTER/TOPIC_ID`.
    dir: String,
    /// The manifest that was written last, which has the topic's latest description.
    latest: Manifest,
    manifests: BTreeMap<i32, Manifest>,
}

#[derive(Serialize)]
struct Row<'a> {
    topic: &'a str,
    partition: i32,
    source: &'a str,
    start_offset: i64,
    end_offset: i64,
    bytes: u64,
    last_timestamp: Option<i64>,
}

impl Stored {
    fn name(&self) -> &str {
        &self.latest.topic.name
    }

    fn config(&self, name: &str) -> Option<&str> {
        let found = self.latest.topic.configs.iter().find(|it| it.0 == name);
        found.map(|it| it.1.as_str())
    }

    fn was_restored_from(&self, other: &Stored) -> bool {
        let source = self
            .config(RESTORE_SOURCE)
            .and_then(|it| it.rsplit_once('/'));
        source.is_some_and(|(dir, _)| dir == other.dir)
    }

    fn rows(&self) -> impl Iterator<Item = Row<'_>> {
        (0..self.latest.topic.partitions).map(|partition| {
            let manifest = self.manifests.get(&partition);
            let segments = manifest.iter().flat_map(|it| &it.segments);
            Row {
                topic: self.name(),
                partition,
                source: &self.dir,
                start_offset: manifest.map_or(0, |it| it.start.0),
                end_offset: manifest.map_or(0, |it| it.end().0),
                bytes: manifest.map_or(0, Manifest::size),
                last_timestamp: segments
                    .map(|it| it.max_timestamp)
                    .max()
                    .filter(|it| 0 <= *it),
            }
        })
    }

    fn creation(&self, arguments: &Restore) -> CreateTopic {
        let owners = self.manifests.values().map(|it| it.owner.0);
        let epoch = owners.max().unwrap_or(0).saturating_add(1);
        let stored = self.latest.topic.configs.iter();
        // Throttles name the brokers of the lost cluster.
        let stored = stored.filter(|it| !it.0.ends_with(".replication.throttled.replicas"));
        let mut configs = BTreeMap::new();
        configs.extend(stored.chain(&arguments.config).cloned());
        configs.insert(RESTORE_SOURCE.into(), format!("{}/{epoch}", self.dir));
        CreateTopic {
            topic: self.name().into(),
            partitions: Some(self.latest.topic.partitions),
            replication_factor: arguments.replication_factor,
            assignment: Vec::new(),
            configs,
            validate_only: false,
        }
    }
}

fn perform(store: &dyn ObjectStore, op: StoreOp) -> Result<StoreOutput, String> {
    let what = format!("cannot {} `{}` in the store", op.verb(), op.key());
    store.perform(op).map_err(|why| format!("{what}: {why}"))
}

/// The paths of the directories in `dir`.
fn list(store: &dyn ObjectStore, dir: &str) -> Result<Vec<String>, String> {
    let StoreOutput::Listed(names) = perform(store, StoreOp::List(dir.into()))? else {
        return Ok(Vec::new());
    };
    let path = |name| {
        if dir.is_empty() {
            name
        } else {
            format!("{dir}/{name}")
        }
    };
    Ok(names.into_iter().map(path).collect())
}

/// Reads a topic's manifests. A topic that was deleted, or is no longer tiered, yields `None`.
fn read_topic(store: &dyn ObjectStore, dir: &str) -> Result<Option<Stored>, String> {
    let mut manifests = BTreeMap::new();
    for path in list(store, dir)? {
        let Ok(partition) = path[dir.len() + 1..].parse::<i32>() else {
            continue;
        };
        let key = manifest_key(&path);
        if let StoreOutput::Object(object, _) = perform(store, StoreOp::Get(key.clone()))? {
            let invalid = |why| format!("cannot use `{key}` in the store: {why}");
            manifests.insert(partition, Manifest::parse(&object).map_err(invalid)?);
        }
    }
    let latest = manifests
        .values()
        .max_by_key(|it| (it.topic.partitions, it.written_ms));
    let stored = latest.cloned().map(|latest| Stored {
        dir: dir.into(),
        latest,
        manifests,
    });
    let is_deleted = |it: &Stored| it.manifests.values().any(Manifest::is_tombstone);
    let is_tiered = |it: &Stored| {
        it.config(ENABLE)
            .is_some_and(|it| it.trim().eq_ignore_ascii_case("true"))
    };
    Ok(stored.filter(|it| !is_deleted(it) && is_tiered(it)))
}

/// Reads the topics that `source` selects. An unreadable topic does not hide the others.
fn read_all(
    store: &dyn ObjectStore,
    source: Option<&str>,
) -> Result<Vec<Result<Stored, String>>, String> {
    let mut dirs = Vec::new();
    match source {
        Some(topic) if topic.contains('/') => dirs.push(topic.to_owned()),
        Some(cluster) => dirs = list(store, cluster)?,
        None => {
            for cluster in list(store, "")? {
                dirs.extend(list(store, &cluster)?);
            }
        }
    }
    let read = |dirs: &[String]| -> Vec<_> {
        dirs.iter()
            .filter_map(|it| read_topic(store, it).transpose())
            .collect()
    };
    Ok(std::thread::scope(|scope| {
        let shares = dirs.chunks(dirs.len().div_ceil(READERS).max(1));
        let readers: Vec<_> = shares.map(|it| scope.spawn(|| read(it))).collect();
        let results = readers
            .into_iter()
            .map(|it| it.join().expect("a reader does not panic"));
        results.flatten().collect()
    }))
}

/// The topics to restore, by name. A restored topic supersedes its source.
fn select<'a>(all: &'a [Stored], arguments: &Restore) -> Result<BTreeMap<&'a str, &'a Stored>> {
    let mut selected = BTreeMap::new();
    for it in all {
        let is_named =
            arguments.topics.is_empty() || arguments.topics.iter().any(|name| name == it.name());
        if !is_named || all.iter().any(|other| other.was_restored_from(it)) {
            continue;
        }
        if let Some(other) = selected.insert(it.name(), it) {
            let (name, a, b) = (it.name(), &other.dir, &it.dir);
            let why = format!("the store has topic {name} in {a} and in {b}: choose with --source");
            return Err(Error::usage(why));
        }
    }
    match arguments
        .topics
        .iter()
        .find(|it| !selected.contains_key(it.as_str()))
    {
        Some(name) => Err(Error::failed(format!("the store has no topic {name}"))),
        None => Ok(selected),
    }
}

fn print<'a>(topics: impl Iterator<Item = &'a Stored>, if_empty: &str, cx: &Context) -> Result {
    let header = [
        "TOPIC",
        "PARTITION",
        "START",
        "END",
        "SIZE",
        "LAST RECORD",
        "SOURCE",
    ];
    let table = Table::of(topics.flat_map(Stored::rows), header, |it| {
        [
            it.topic.into(),
            it.partition.to_string(),
            it.start_offset.to_string(),
            it.end_offset.to_string(),
            bytes(it.bytes),
            cell(it.last_timestamp.map(time)),
            it.source.into(),
        ]
    });
    cx.out.list(&table, if_empty)
}

/// Waits until the leaders have read the manifests, and checks that they found the same records.
fn verify(topic: &Stored, cx: &Context) -> Result {
    let id = |row: &Row<'_>| TopicPartition::new(row.topic, row.partition);
    let expected: BTreeMap<_, _> = topic
        .rows()
        .map(|it| (id(&it), it.end_offset))
        .collect_btree();
    let ends = cx.run(ListPartitionOffsets::new(
        expected.keys().cloned(),
        Start::Latest,
    ))?;
    let unready = |why| {
        let name = topic.name();
        Error::failed(format!(
            "topic {name} was created, but its leaders have not read the store: {why}"
        ))
    };
    for (id, end) in ends.all().map_err(unready)? {
        if end.offset < expected[&id] {
            return Err(Error::failed(format!(
                "{id} ends at offset {} instead of {}: delete the topic, and check that the \
                 brokers' remote.log.storage.url names this store",
                end.offset, expected[&id]
            )));
        }
    }
    Ok(())
}

pub(crate) fn run(arguments: &Restore, cx: &Context) -> Result {
    let options =
        (arguments.store_options.clone()).or_else(|| std::env::var("OTTLA_STORE_OPTIONS").ok());
    let store = ottla_store::open(&arguments.from, &options.unwrap_or_default());
    let store = store.map_err(|why| Error::usage(format!("cannot use --from: {why}")))?;
    let mut failures = Failures::default();
    let found = read_all(&*store, arguments.source.as_deref()).map_err(Error::failed)?;
    let found = found
        .into_iter()
        .filter_map(|it| failures.check(it.map_err(Error::failed)));
    let found: Vec<Stored> = found.collect();
    let selected = match select(&found, arguments) {
        Ok(selected) => selected,
        Err(error) => {
            failures.check::<()>(Err(error));
            return failures.finish();
        }
    };
    if arguments.dry_run {
        print(selected.into_values(), "The store has no topics.", cx)?;
        return failures.finish();
    }
    if selected.is_empty() {
        let why = "found no topic to restore in the store: check --from and --source";
        return Err(Error::failed(why));
    }
    cx.check_writable()?;
    let topics = selected.values().map(|it| it.creation(arguments)).collect();
    let mut restored = Vec::new();
    for (name, result) in cx.run(CreateTopics { topics })? {
        let topic = selected[name.as_str()];
        if result
            .as_ref()
            .is_err_and(|it| it.is(ErrorCode::TopicAlreadyExists))
            && arguments.topics.is_empty()
        {
            cx.out.warn(format!("topic {name} exists, and was skipped"));
        } else if failures.check(result).is_some() && failures.check(verify(topic, cx)).is_some() {
            restored.push(topic);
        }
    }
    print(restored.into_iter(), "No topic was restored.", cx)?;
    failures.finish()
}
