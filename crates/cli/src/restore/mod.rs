//! `ottla topic restore`: recreates topics from the manifests in an object store.
//!
//! It only reads the store. It creates each topic with `remote.log.restore.source`, and the
//! leaders then continue from the source's manifests and copy its objects. A topic is restored
//! completely, or is rejected with the reason.
//!
//! | file | job |
//! |---|---|
//! | `stored` | reads the topics in the store |
//! | `selection` | chooses among the topics of one name |
//! | `plan` | a topic's configs and offsets, and the records that it would lack |
//! | `progress` | waits for the leaders, and checks their result |

mod plan;
mod progress;
mod selection;
mod stored;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use clap::Args;
use ottla_client::admin::{AlterConfigs, CreateTopics, DescribeConfigs, ListTopics, Resource};
use ottla_formats::manifest::{RESTORE_COPY, RESTORE_SOURCE};
use ottla_machine::ObjectStore;
use ottla_operations::units::{bytes, time};

use crate::context::Context;
use crate::error::{Error, Failures, Result};
use crate::flags::parse_pair;
use crate::output::{Table, cell};
use plan::Plan;
use selection::Choice;
use stored::{Reader, Stored};

#[derive(Args, Debug)]
#[command(after_help = "Examples:
  ottla topic restore --from s3://bucket/prefix --dry-run
  ottla topic restore --from s3://bucket/prefix orders -r 3

The brokers' remote.log.storage.url must name the same store. They copy the objects, and the \
command waits for that. It can be repeated.")]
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
    /// For a drill: read the source's objects, and lose the records when the source deletes them
    #[arg(long)]
    no_copy: bool,
    /// Copy the objects, which is the default
    #[arg(long, hide = true, conflicts_with = "no_copy")]
    copy: bool,
    /// Restore a topic even if objects are missing, or its retention deletes records at once
    #[arg(long)]
    allow_loss: bool,
    /// Only list what the store has, without contacting the cluster
    #[arg(long)]
    dry_run: bool,
}

/// The directory that each topic of the cluster has in the store, by name.
fn existing_topics(cx: &Context) -> Result<BTreeMap<String, String>> {
    let cluster = &cx.cluster()?.description.cluster_id;
    let mut dirs = BTreeMap::new();
    for topic in cx.run(ListTopics { internal: true })? {
        dirs.insert(topic.name, format!("{cluster}/{}", topic.id));
    }
    Ok(dirs)
}

/// One run of the command.
struct Run<'a> {
    arguments: &'a Restore,
    cx: &'a Context,
    reader: Reader<'a>,
    /// See [`existing_topics`]. It is empty in a dry run.
    existing: BTreeMap<String, String>,
    failures: Failures,
}

fn open_store(arguments: &Restore) -> Result<Arc<dyn ObjectStore>> {
    let options =
        (arguments.store_options.clone()).or_else(|| std::env::var("OTTLA_STORE_OPTIONS").ok());
    let options = options.unwrap_or_default();
    let is_valid = ottla_store::open(&arguments.from, &options);
    is_valid.map_err(|why| Error::usage(format!("cannot use --from: {why}")))?;
    let store = ottla_store::open_existing(&arguments.from, &options);
    store.map_err(|why| Error::failed(format!("found no store: check --from: {why}")))
}

pub(crate) fn run(arguments: &Restore, cx: &Context) -> Result {
    let store = open_store(arguments)?;
    let mut run = Run {
        arguments,
        cx,
        reader: Reader::new(&*store, &cx.out),
        existing: BTreeMap::new(),
        failures: Failures::default(),
    };
    let mut target = None;
    if !arguments.dry_run {
        cx.check_writable()?;
        run.existing = existing_topics(cx)?;
        target = Some(cx.cluster()?.description.cluster_id.as_str());
    }
    let mut all = run.reader.read(arguments.source.as_deref())?;
    let own_dirs: BTreeSet<&String> = run.existing.values().collect();
    let own: Vec<Stored> = all
        .extract_if(.., |it| own_dirs.contains(&it.dir))
        .collect();
    let mut choices = selection::choose(&all, &arguments.topics, target)?;
    for name in own.iter().filter_map(Stored::name) {
        if arguments.topics.is_empty() || arguments.topics.iter().any(|it| it == name) {
            choices.entry(name).or_insert(Choice::Absent);
        }
    }
    for name in &arguments.topics {
        choices.entry(name).or_insert(Choice::Absent);
    }
    let is_restorable = |it: &Choice<'_>| !matches!(it, Choice::Deleted(_));
    let has_topics = choices.values().any(is_restorable);
    let mut plans = Vec::new();
    for (name, choice) in choices {
        let planned = run.plan(name, choice, &all);
        plans.extend(run.failures.check(planned).flatten());
    }
    run.check_losses(&mut plans)?;
    if arguments.dry_run {
        let if_empty = match has_topics {
            true => "No topic can be restored as it is.",
            false => "The store has no topics.",
        };
        print(&plans, if_empty, cx)?;
        return run.failures.finish();
    }
    if !has_topics {
        let why = "found no topic to restore in the store: check --from and --source";
        return Err(Error::failed(why));
    }
    run.restore(plans)
}

impl Run<'_> {
    /// Decides what to do about one name.
    fn plan<'s>(
        &self,
        name: &str,
        choice: Choice<'s>,
        all: &'s [Stored],
    ) -> Result<Option<Plan<'s>>> {
        let is_named = !self.arguments.topics.is_empty();
        if let Some(own) = self.existing.get(name) {
            return self.plan_repetition(name, own, choice, all);
        }
        match choice {
            Choice::One(topic, note) => {
                if let (Some(note), None) = (note, &self.arguments.source) {
                    self.cx.out.note(note);
                }
                Ok(Some(self.new_plan(topic)))
            }
            Choice::Rejected(error) => Err(error),
            Choice::Deleted(why) if is_named => Err(Error::failed(why)),
            Choice::Deleted(why) => {
                self.cx.out.warn(why);
                Ok(None)
            }
            Choice::Absent => Err(Error::failed(format!("the store has no topic {name}"))),
        }
    }

    fn new_plan<'s>(&self, topic: &'s Stored) -> Plan<'s> {
        let mut overrides = self.arguments.config.clone();
        if !self.arguments.no_copy {
            overrides.push((RESTORE_COPY.to_owned(), "true".to_owned()));
        }
        Plan::new(topic, &overrides)
    }

    /// Checks that an existing topic is the result of this restore. `own` is its directory.
    fn plan_repetition<'s>(
        &self,
        name: &str,
        own: &str,
        choice: Choice<'s>,
        all: &'s [Stored],
    ) -> Result<Option<Plan<'s>>> {
        let resource = Resource::Topic(name.to_owned());
        let configs = self.cx.run(DescribeConfigs { resource })?;
        let config = configs.into_iter().find(|it| it.name == RESTORE_SOURCE);
        let source = config.and_then(|it| it.value).unwrap_or_default();
        let source_dir = source.rsplit_once('/').map(|it| it.0);
        let remedy =
            "Name only the other topics. Or, if you do not need its records, delete it first.";
        let Some(topic) = all
            .iter()
            .find(|it| Some(&*it.dir) == source_dir && it.is_live())
        else {
            let is_named = !self.arguments.topics.is_empty();
            return match choice {
                Choice::One(..) | Choice::Rejected(_) if source_dir.is_none() => {
                    let why = format!("topic {name} exists, but was not restored from the store");
                    Err(Error::failed(why).hint(remedy))
                }
                Choice::One(other, _) if self.arguments.source.is_some() => {
                    let why = format!(
                        "topic {name} exists, but was not restored from {}",
                        other.dir
                    );
                    Err(Error::failed(why).hint(remedy))
                }
                _ if is_named && source_dir.is_none() => Err(Error::failed(format!(
                    "topic {name} exists, and the store has no other topic of that name"
                ))),
                _ => {
                    (self.cx.out).warn(format!("topic {name} exists, and was skipped"));
                    Ok(None)
                }
            };
        };
        let copy = self.reader.read_topics(vec![own.to_owned()])?;
        if copy.iter().any(|it| topic.has_records_beyond(it)) {
            let why = format!(
                "topic {name} exists, but lacks records that {} has",
                topic.dir
            );
            return Err(Error::failed(why).hint(remedy));
        }
        (self.cx.out).note(format!(
            "Topic {name} exists already, so it is only checked."
        ));
        Ok(Some(self.new_plan(topic).of_existing()))
    }

    /// Removes the plans that would lose records, unless that is allowed.
    fn check_losses(&mut self, plans: &mut Vec<Plan<'_>>) -> Result {
        let is_allowed = self.arguments.allow_loss || self.arguments.dry_run;
        let new: Vec<&Stored> = plans
            .iter()
            .filter(|it| it.is_new)
            .map(|it| it.topic)
            .collect();
        let mut missing = self.reader.find_missing(&new)?;
        plans.retain(|plan| {
            if !plan.is_new {
                return true;
            }
            plan.warnings().iter().for_each(|it| self.cx.out.warn(it));
            let losses = plan.losses(missing.remove(&*plan.topic.dir).unwrap_or_default());
            if is_allowed || losses.is_empty() {
                losses.iter().for_each(|it| self.cx.out.warn(it));
                return true;
            }
            let error = Error::failed(format!("topic {} would be incomplete", plan.name));
            let error = losses.into_iter().fold(error, Error::hint);
            let error = error.hint("To restore the other records, add --allow-loss.");
            self.failures.check::<()>(Err(error));
            false
        });
        Ok(())
    }

    fn restore(mut self, mut plans: Vec<Plan<'_>>) -> Result {
        let (cx, factor) = (self.cx, self.arguments.replication_factor);
        let new = plans.iter().filter(|it| it.is_new);
        let topics = new.map(|it| it.creation(factor)).collect();
        let created = self.failures.values(cx.run(CreateTopics { topics })?);
        plans.retain(|it| !it.is_new || created.contains_key(it.name));
        let is_started = !plans.is_empty();
        let mut errors = progress::await_leaders(&plans, cx)?;
        plans.retain(|it| {
            let result = errors.remove(it.name).map_or(Ok(()), Err);
            self.failures.check(result).is_some()
        });
        if !self.arguments.no_copy {
            for plan in plans.iter().filter(|it| !it.is_new) {
                cx.run(AlterConfigs {
                    resource: Resource::Topic(plan.name.to_owned()),
                    configs: [(RESTORE_COPY.to_owned(), Some("true".to_owned()))].into(),
                    validate_only: false,
                })?;
            }
            let mut dirs = existing_topics(cx)?;
            let dirs = plans.iter().filter_map(|it| dirs.remove(it.name)).collect();
            (self.failures).check(progress::await_copies(dirs, &self.reader, cx));
        }
        let if_empty = match is_started {
            true => "No topic is complete yet.",
            false => "No topic was restored.",
        };
        print(&plans, if_empty, cx)?;
        self.failures.finish()
    }
}

fn print(plans: &[Plan<'_>], if_empty: &str, cx: &Context) -> Result {
    let header = [
        "TOPIC",
        "PARTITION",
        "START",
        "END",
        "SIZE",
        "LAST RECORD",
        "SOURCE",
    ];
    let table = Table::of(plans.iter().flat_map(Plan::rows), header, |it| {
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
