//! `ottla cluster describe`, `disks` and `elect`.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use clap::Args;
use ottla_client::admin::{
    BrokerDescription, DescribeLogDirs, DescribeQuorum, ElectPartitionLeaders, ListTopics,
    LogDirDescription, PartitionDescription,
};
use ottla_client::{Blocking, TopicPartition};
use ottla_machine::CollectBTree;
use ottla_operations::selection::Selection;
use ottla_operations::units::{bytes, count};
use serde::Serialize;

use crate::context::Context;
use crate::error::{Failures, Result};
use crate::flags::Confirm;
use crate::output::{Table, cell, joined};

/// Without a quorum the request never completes, and the rest of the description matters most then.
const QUORUM_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Serialize)]
struct Description<'a> {
    cluster_id: &'a str,
    controller: Option<i32>,
    voters: Vec<i32>,
    topics: usize,
    partitions: usize,
    offline: usize,
    under_replicated: usize,
    brokers: Vec<Broker<'a>>,
}

#[derive(Serialize)]
struct Broker<'a> {
    id: i32,
    /// `None` for a broker that has replicas but is not running.
    address: Option<String>,
    rack: Option<&'a str>,
    leaders: usize,
    replicas: usize,
}

fn all_partitions(cx: &Context) -> Result<BTreeMap<TopicPartition, PartitionDescription>> {
    let mut all = BTreeMap::new();
    for topic in cx.run(ListTopics { internal: true })? {
        let id = |it: &PartitionDescription| TopicPartition::new(topic.name.as_str(), it.partition);
        all.extend(topic.partitions.iter().map(|it| (id(it), it.clone())));
    }
    Ok(all)
}

fn address(broker: &BrokerDescription) -> String {
    match broker.host.contains(':') {
        true => format!("[{}]:{}", broker.host, broker.port),
        false => format!("{}:{}", broker.host, broker.port),
    }
}

pub(crate) fn describe(cx: &Context) -> Result {
    let (cluster, all) = (&cx.cluster()?.description, all_partitions(cx)?);
    let quorum = cx
        .admin()?
        .with_timeout(QUORUM_TIMEOUT)
        .run(DescribeQuorum {})
        .wait();
    let quorum = quorum.inspect_err(|why| {
        // A cluster with ZooKeeper has no quorum.
        if !why.is_denial() && !why.is(ottla_client::ErrorCode::UnsupportedVersion) {
            cx.out.warn(why);
        }
    });
    let quorum = quorum.ok();
    let count_if =
        |test: &dyn Fn(&PartitionDescription) -> bool| all.values().filter(|it| test(it)).count();
    let ids = all.values().flat_map(|it| it.replicas.iter().copied());
    let ids: BTreeSet<i32> = ids
        .chain(cluster.brokers.iter().map(|it| it.id))
        .collect_btree();
    let brokers = ids.into_iter().map(|id| {
        let running = cluster.brokers.iter().find(|it| it.id == id);
        Broker {
            id,
            address: running.map(address),
            rack: running.and_then(|it| it.rack.as_deref()),
            leaders: count_if(&|it| it.leader == Some(id)),
            replicas: count_if(&|it| it.replicas.contains(&id)),
        }
    });
    let it = Description {
        cluster_id: &cluster.cluster_id,
        controller: quorum.as_ref().map(|it| it.leader),
        voters: quorum
            .iter()
            .flat_map(|it| &it.voters)
            .map(|it| it.id)
            .collect(),
        topics: all.keys().filter(|it| it.partition == 0).count(),
        partitions: all.len(),
        offline: count_if(&|it| it.leader.is_none()),
        under_replicated: count_if(&|it| it.leader.is_some() && it.isr.len() < it.replicas.len()),
        brokers: brokers.collect(),
    };
    print(&it, cx)
}

fn print(it: &Description<'_>, cx: &Context) -> Result {
    cx.out.object(it)?;
    let (offline, under) = (it.offline, it.under_replicated);
    cx.out.fields(&[
        ("Cluster", it.cluster_id.into()),
        ("Controller", cell(it.controller)),
        ("Voters", joined(&it.voters)),
        ("Topics", it.topics.to_string()),
        (
            "Partitions",
            format!(
                "{} ({offline} offline, {under} under-replicated)",
                it.partitions
            ),
        ),
    ])?;
    let table = Table::of(
        &it.brokers,
        ["BROKER", "ADDRESS", "RACK", "LEADERS", "REPLICAS"],
        |it| {
            let address = it.address.clone().unwrap_or_else(|| "(down)".into());
            [
                it.id.to_string(),
                address,
                cell(it.rack),
                it.leaders.to_string(),
                it.replicas.to_string(),
            ]
        },
    );
    cx.out.section(&table.optional(&["RACK"]))
}

#[derive(Serialize)]
struct OnBroker<'a, T> {
    broker: i32,
    #[serde(skip_serializing_if = "Option::is_none")]
    directory: Option<&'a str>,
    #[serde(flatten)]
    item: &'a T,
}

/// Shows all brokers if `brokers` is empty.
pub(crate) fn disks(mut brokers: Vec<i32>, with_replicas: bool, cx: &Context) -> Result {
    if brokers.is_empty() {
        brokers.extend(cx.cluster()?.description.brokers.iter().map(|it| it.id));
    }
    let mut failures = Failures::default();
    let found = failures.values(cx.run(DescribeLogDirs { brokers })?);
    let dirs = found.iter().flat_map(|(&broker, all)| {
        all.iter().map(move |item| OnBroker {
            broker,
            directory: None,
            item,
        })
    });
    let table = match with_replicas {
        true => replica_table(dirs),
        false => directory_table(dirs),
    };
    cx.out
        .list(&table.optional(&["STATE"]), "Nothing to show.")?;
    failures.finish()
}

fn size(count: i64) -> String {
    bytes(count.max(0) as u64)
}

fn replica_table<'a>(dirs: impl Iterator<Item = OnBroker<'a, LogDirDescription>>) -> Table {
    let replicas = dirs.flat_map(
        |OnBroker {
             broker, item: dir, ..
         }| {
            dir.replicas.iter().map(move |item| OnBroker {
                broker,
                directory: Some(&dir.path),
                item,
            })
        },
    );
    Table::of(
        replicas,
        ["BROKER", "DIRECTORY", "TOPIC", "PARTITION", "SIZE", "STATE"],
        |it| {
            let (broker, replica) = (it.broker.to_string(), it.item);
            let (partition, state) = (
                replica.partition.to_string(),
                cell(replica.future.then_some("moving here")),
            );
            [
                broker,
                cell(it.directory),
                replica.topic.clone(),
                partition,
                size(replica.bytes),
                state,
            ]
        },
    )
}

fn directory_table<'a>(dirs: impl Iterator<Item = OnBroker<'a, LogDirDescription>>) -> Table {
    let header = [
        "BROKER",
        "DIRECTORY",
        "REPLICAS",
        "USED",
        "FREE",
        "CAPACITY",
        "STATE",
    ];
    Table::of(
        dirs,
        header,
        |OnBroker {
             broker, item: dir, ..
         }| {
            [
                broker.to_string(),
                dir.path.clone(),
                dir.replicas.len().to_string(),
                size(dir.replicas.iter().map(|it| it.bytes).sum()),
                cell(dir.usable_bytes.map(size)),
                cell(dir.total_bytes.map(size)),
                cell(dir.error.as_deref().or(dir.cordoned.then_some("cordoned"))),
            ]
        },
    )
}

#[derive(Args, Debug)]
#[command(after_help = "Examples:
  ottla cluster elect
  ottla cluster elect --unclean --topic orders:3

--unclean needs confirmation.")]
pub(crate) struct Elect {
    /// A topic or some of its partitions; repeatable [default: all]
    #[arg(long, value_name = "TOPIC[:N,..]")]
    topic: Vec<Selection>,
    /// Elect an out-of-sync replica where there is no leader; this can lose acknowledged records
    #[arg(long)]
    unclean: bool,
    #[command(flatten)]
    confirm: Confirm,
}

#[derive(Serialize)]
struct Election<'a> {
    #[serde(flatten)]
    id: &'a TopicPartition,
    old_leader: Option<i32>,
    replicas: &'a [i32],
}

pub(crate) fn elect(arguments: &Elect, cx: &Context) -> Result {
    let unclean = arguments.unclean;
    let mut all = match arguments.topic.is_empty() {
        true => all_partitions(cx)?,
        false => cx.partitions(&arguments.topic)?,
    };
    all.retain(|_, it| {
        if unclean {
            it.leader.is_none()
        } else {
            it.leader.as_ref() != it.replicas.first()
        }
    });
    if all.is_empty() {
        cx.out.note("No partition needs an election.");
        return Ok(());
    }
    let table = |all: &BTreeMap<TopicPartition, PartitionDescription>| {
        let rows = all.iter().map(|(id, it)| Election {
            id,
            old_leader: it.leader,
            replicas: &it.replicas,
        });
        Table::of(
            rows,
            ["TOPIC", "PARTITION", "OLD-LEADER", "REPLICAS"],
            |it| {
                [
                    it.id.topic.to_string(),
                    it.id.partition.to_string(),
                    cell(it.old_leader),
                    joined(it.replicas),
                ]
            },
        )
    };
    let partitions = count(all.len(), "partition");
    let action = match unclean {
        true => format!("elect out-of-sync leaders, and may lose records, in {partitions}"),
        false => format!("elect the preferred leaders of {partitions}"),
    };
    if !cx.confirm(arguments.confirm.ask_if(unclean), &action, &table(&all))? {
        return Ok(());
    }
    let mut failures = Failures::default();
    let partitions = all.keys().cloned().collect();
    let elected = failures.values(cx.run(ElectPartitionLeaders {
        partitions,
        unclean,
    })?);
    all.retain(|id, _| elected.get(id) == Some(&true));
    cx.out.table(&table(&all))?;
    cx.out
        .note(format!("Elected {}.", count(all.len(), "leader")));
    failures.finish()
}
