//! Queries every replica of some partitions for its holes. It changes nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use ottla_client::admin::{
    DescribeHoles, DescribeTransactions, ListReplicaOffsets, ListTopics, ListTransactions,
    ReplicaId, TransactionDescription,
};
use ottla_client::{Admin, Error, TopicPartition};
use ottla_machine::CollectBTree;

use super::offsets::Offsets;
use super::state::{Partition, Replica, ReplicaState};
use crate::selection::{self, Selection};

/// A replica that is not a leader or follower yet may not report its log's offsets. They only
/// refine the result, so the client's full retry time is not worth the wait.
const LOG_TIMEOUT: Duration = Duration::from_secs(2);

/// The state of partitions.
pub type Survey = BTreeMap<TopicPartition, Partition>;

/// Surveys the selected partitions, or else those of all topics, including the internal ones. The
/// error of one replica is part of the result, unless it is a denial.
pub async fn survey(admin: &Admin, selections: &[Selection]) -> Result<Survey, Error> {
    let described = match selections {
        [_, ..] => selection::resolve(admin, selections).await?,
        [] => {
            let mut all = BTreeMap::new();
            for topic in admin.run(ListTopics { internal: true }).await? {
                let id = |index| TopicPartition::new(topic.name.as_str(), index);
                all.extend((topic.partitions.iter()).map(|it| (id(it.partition), it.clone())));
            }
            all
        }
    };
    let ids = (described.iter()).flat_map(|(id, it)| it.replicas.iter().map(|it| replica(id, *it)));
    let mut replicas = holes(admin, ids.collect()).await?;
    let partitions = described.into_iter().map(|(id, it)| {
        let found = it.replicas.iter();
        let found = found.filter_map(|broker| replicas.remove(&replica(&id, *broker)));
        let (leader, replicas) = (it.leader, found.collect());
        (id, Partition { leader, replicas })
    });
    let mut survey = partitions.collect_btree();
    add_logs(admin, &mut survey).await;
    Ok(survey)
}

pub(super) fn replica(partition: &TopicPartition, broker: i32) -> ReplicaId {
    let partition = partition.clone();
    ReplicaId { partition, broker }
}

async fn holes(admin: &Admin, ids: Vec<ReplicaId>) -> Result<BTreeMap<ReplicaId, Replica>, Error> {
    let mut replicas = BTreeMap::new();
    for (id, result) in admin.run(DescribeHoles { replicas: ids }).await? {
        let mut replica = Replica {
            broker: id.broker,
            ..Replica::default()
        };
        match result {
            Ok(found) => {
                replica.status = found.status;
                replica.has_holes = !found.holes.is_empty();
                replica.holes = Offsets::from_iter(found.holes);
                replica.unknown_outcomes = found.unknown_outcomes;
            }
            Err(error) if error.is_denial() => return Err(error),
            Err(error) => replica.error = Some(error),
        }
        replicas.insert(id, replica);
    }
    Ok(replicas)
}

/// The latest transaction of each of these producers, as far as the coordinators tell. It names the
/// producer, but proves no outcome in a partition: the producer may have started another since.
pub async fn latest_transactions(
    admin: &Admin,
    producers: BTreeSet<i64>,
) -> BTreeMap<i64, TransactionDescription> {
    if producers.is_empty() {
        return BTreeMap::new();
    }
    let admin = admin.with_timeout(LOG_TIMEOUT);
    let listed = admin.run(ListTransactions {}).await.unwrap_or_default();
    let listed = listed
        .into_iter()
        .filter(|it| producers.contains(&it.producer_id));
    let transactional_ids = listed.map(|it| it.transactional_id).collect();
    let described = admin.run(DescribeTransactions { transactional_ids }).await;
    let described = described.map(|it| it.split().0).unwrap_or_default();
    (described.into_values().map(|it| (it.producer_id, it))).collect_btree()
}

/// Adds the log start and end offsets, because a replica that lags has no hole and no records either.
async fn add_logs(admin: &Admin, survey: &mut Survey) {
    let mut replicas = Vec::new();
    for (id, partition) in survey.iter().filter(|it| it.1.is_unsettled()) {
        let silent = partition.brokers(&[ReplicaState::Offline, ReplicaState::NoResponse]);
        let brokers = partition.replicas.iter().map(|it| it.broker);
        replicas.extend((brokers.filter(|it| !silent.contains(it))).map(|it| replica(id, it)));
    }
    if replicas.is_empty() {
        return;
    }
    let admin = admin.with_timeout(LOG_TIMEOUT);
    let [starts, ends] = [false, true].map(|end| {
        let replicas = replicas.clone();
        admin.run(ListReplicaOffsets { replicas, end })
    });
    let starts = starts.await.map(|it| it.split().0).unwrap_or_default();
    let ends = ends.await.map(|it| it.split().0).unwrap_or_default();
    for (id, partition) in survey {
        for it in &mut partition.replicas {
            let id = replica(id, it.broker);
            let offsets = starts.get(&id).zip(ends.get(&id));
            it.log = offsets.map(|(start, end)| *start..*end);
        }
    }
}
