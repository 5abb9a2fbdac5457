//! Reads a [`Layout`] from a cluster, with a few requests per broker.

use std::collections::{BTreeMap, BTreeSet};

use ottla_client::admin::{
    DescribeCluster, DescribeLogDirs, DescribeResourceConfigs, ListFencedBrokers,
    ListReassignments, ListTopics, LogDirDescription, Reassignment, Resource,
};
use ottla_client::{Admin, Blocking, Error, ErrorCode, TopicPartition};
use ottla_machine::CollectBTree;

use super::layout::{Broker, BrokerState, Disk, InFlight, Layout, Move, Partition};
use super::polling::{Session, from_broker};

impl Session<'_> {
    /// Like [`survey`], but it outlasts a broker that has stopped and is not fenced yet.
    pub fn survey(self) -> Result<Layout, Error> {
        self.retry_briefly(|| survey(self.admin).wait())
    }

    /// Like [`observe`], with the same retries.
    pub fn observe(self) -> Result<Layout, Error> {
        self.retry_briefly(|| observe(self.admin).wait())
    }
}

/// Reads the layout for a plan. Fails if a running broker does not report its disks.
pub async fn survey(admin: &Admin) -> Result<Layout, Error> {
    let mut layout = observe(admin).await?;
    let topics: BTreeSet<&str> = layout
        .partitions
        .keys()
        .map(|id| &*id.topic)
        .collect_btree();
    let resources = topics.into_iter().map(|it| Resource::Topic(it.into()));
    let configs = admin.run(DescribeResourceConfigs {
        resources: resources.collect(),
        names: Some(vec!["min.insync.replicas".into()]),
    });
    let mut min_isr = BTreeMap::new();
    for (resource, result) in configs.await? {
        match (resource, result) {
            (Resource::Topic(topic), Ok(entries)) => {
                let value = entries.first().and_then(|it| it.value.as_deref());
                min_isr.insert(topic, value.and_then(|it| it.parse().ok()).unwrap_or(1));
            }
            (_, Err(error)) if !error.is(ErrorCode::UnknownTopicOrPartition) => return Err(error),
            _ => {}
        }
    }
    for (id, partition) in &mut layout.partitions {
        partition.min_isr = min_isr.get(&*id.topic).copied().unwrap_or(1);
    }
    Ok(layout)
}

/// Like [`survey`], without the topics' configs.
pub async fn observe(admin: &Admin) -> Result<Layout, Error> {
    // This comes first: the metadata then shows the result of a reassignment that it omits.
    let reassignments = admin.run(ListReassignments {}).await?;
    let mut cluster = admin.run(DescribeCluster {}).await?;
    // Ottla lists a broker in its metadata for a few seconds after it has been fenced.
    let fenced = match admin.run(ListFencedBrokers {}).await {
        Err(error) if error.is(ErrorCode::UnsupportedVersion) => Vec::new(),
        result => result?,
    };
    let is_fenced = |id: i32| fenced.iter().any(|it| it.id == id);
    cluster.brokers.retain(|it| !is_fenced(it.id));
    let brokers = cluster.brokers.iter().map(|it| it.id).collect();
    let log_dirs = admin
        .run(DescribeLogDirs { brokers })
        .await?
        .all()
        .map_err(from_broker)?;
    let mut layout = Layout {
        cluster_id: cluster.cluster_id,
        ..Layout::default()
    };
    for topic in admin.run(ListTopics { internal: true }).await? {
        for it in topic.partitions {
            let partition = Partition {
                isr: it.leader.map(|_| it.isr).unwrap_or_default(),
                leader: it.leader,
                replicas: it.replicas,
                ..Partition::default()
            };
            let id = TopicPartition::new(topic.name.as_str(), it.partition);
            layout.partitions.insert(id, partition);
        }
    }
    for it in reassignments {
        add_reassignment(&mut layout, it);
    }
    for it in cluster.brokers {
        let dirs = log_dirs.get(&it.id).map_or(&[][..], Vec::as_slice);
        add_broker(&mut layout, it.id, it.rack, dirs);
    }
    account_for_reassignments(&mut layout);
    let old = layout.in_flight.values().flat_map(|it| &it.change.from);
    for id in old.chain(layout.partitions.values().flat_map(|it| &it.replicas)) {
        layout.brokers.entry(*id).or_default();
    }
    for it in fenced {
        let broker = layout.brokers.entry(it.id);
        broker.and_modify(|broker| broker.rack = it.rack);
    }
    Ok(layout)
}

fn add_reassignment(layout: &mut Layout, it: Reassignment) {
    let id = TopicPartition::new(it.topic.as_str(), it.partition);
    let without = |others: &[i32]| -> Vec<i32> {
        let replicas = it.replicas.iter().copied();
        replicas.filter(|id| !others.contains(id)).collect()
    };
    let Some(partition) = layout.partitions.get_mut(&id) else {
        return;
    };
    partition.replicas = without(&it.removing);
    let change = Move {
        id: id.clone(),
        from: without(&it.adding),
        to: partition.replicas.clone(),
        bytes: 0,
        log_dirs: BTreeMap::new(),
    };
    let fetched = BTreeMap::new();
    layout.in_flight.insert(id, InFlight { change, fetched });
}

fn add_broker(layout: &mut Layout, id: i32, rack: Option<String>, dirs: &[LogDirDescription]) {
    let mut broker = Broker {
        rack,
        state: BrokerState::Cordoned,
        ..Broker::default()
    };
    let mut volumes = BTreeSet::new();
    for dir in dirs.iter().filter(|it| it.error.is_none() && !it.cordoned) {
        broker.state = BrokerState::Up;
        broker.log_dirs.insert(dir.path.clone());
        // Directories that report the same space share a volume.
        if let (Some(total), Some(free)) = (dir.total_bytes, dir.usable_bytes)
            && volumes.insert((total, free))
        {
            let disk = broker.disk.get_or_insert(Disk::default());
            disk.total = disk.total.saturating_add(total.unsigned_abs());
            disk.free = disk.free.saturating_add(free.unsigned_abs());
        }
    }
    for replica in dirs.iter().flat_map(|it| &it.replicas) {
        let key = TopicPartition::new(replica.topic.as_str(), replica.partition);
        let bytes = u64::try_from(replica.bytes).unwrap_or(0);
        match layout.partitions.get_mut(&key) {
            Some(partition) => partition.bytes = partition.bytes.max(bytes),
            None if replica.topic == "__cluster_metadata" => {}
            None => _ = broker.unlisted_topics.insert(replica.topic.clone()),
        }
        if let Some(flight) = layout.in_flight.get_mut(&key)
            && flight.change.added().any(|it| it == id)
        {
            flight.fetched.insert(id, bytes);
        }
    }
    layout.brokers.insert(id, broker);
}

/// Sizes the reassignments, and reserves the disk space that they still need.
fn account_for_reassignments(layout: &mut Layout) {
    for (id, flight) in &mut layout.in_flight {
        flight.change.bytes = layout.partitions[id].bytes;
        for broker in flight.change.added() {
            let missing = flight.change.bytes - flight.fetched.get(&broker).unwrap_or(&0);
            let broker = layout.brokers.get_mut(&broker);
            if let Some(disk) = broker.and_then(|it| it.disk.as_mut()) {
                disk.free = disk.free.saturating_sub(missing);
            }
        }
    }
}
