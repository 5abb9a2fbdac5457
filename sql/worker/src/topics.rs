//! Creates the service's error, status and state topics, and deletes the state of dropped queries.

use std::collections::BTreeSet;
use std::time::Duration;

use ottla_client::admin::{
    DeleteGroup, DeleteTopic, DescribeConfigs, FenceProducer, ListTopics, Resource,
};
use ottla_client::{Error, ErrorCode};
use ottla_sql_query::{Cluster, QueryStatus};

use crate::publisher::Publisher;
use crate::worker::Worker;

/// The default of `max.message.bytes`.
pub(crate) const DEFAULT_MESSAGE_BYTES: usize = 1_048_588;
/// An upper bound for the bytes that a batch with one record adds to its key and value.
pub(crate) const BATCH_OVERHEAD: usize = 128;
/// Kafka's default. On Apache Kafka, a replica that is offline for longer can miss tombstones.
pub(crate) const TOMBSTONE_RETENTION: Duration = Duration::from_hours(24);

/// Creates the topics that all queries write to, unless they exist.
pub(crate) async fn ensure_shared(cluster: &Cluster) -> ottla_sql_query::Result {
    let errors = cluster.service().errors_topic();
    let configs = [("cleanup.policy", "delete")];
    cluster.ensure_internal_topic(&errors, &configs).await?;
    QueryStatus::ensure_topic(cluster).await
}

/// Creates a query's state topic, unless it exists.
pub(crate) async fn ensure_state(worker: &Worker, query_id: &str) -> ottla_sql_query::Result {
    let entry_bytes = worker.resources.limits().max_state_entry;
    let message_bytes = DEFAULT_MESSAGE_BYTES.max(entry_bytes.saturating_add(BATCH_OVERHEAD));
    let configs = [
        ("cleanup.policy", "compact"),
        // Compaction skips the active segment, so its size bounds the obsolete records.
        ("segment.bytes", "52428800"),
        (
            "delete.retention.ms",
            &TOMBSTONE_RETENTION.as_millis().to_string(),
        ),
        ("max.message.bytes", &message_bytes.to_string()),
    ];
    let topic = worker.state_topic(query_id);
    worker.cluster.ensure_internal_topic(&topic, &configs).await
}

/// Removes all traces of the dropped queries that still have a state topic. That topic goes last,
/// so that any worker can repeat an interrupted removal.
pub(crate) async fn remove_dropped(
    worker: &Worker,
    publisher: &Publisher<'_>,
    query_ids: &BTreeSet<String>,
) -> Result<(), Error> {
    let admin = worker.cluster.admin();
    let topics = admin.run(ListTopics::default()).await?;
    let topics: BTreeSet<String> = topics.into_iter().map(|it| it.name).collect();
    for id in query_ids {
        let (topic, group) = (worker.state_topic(id), worker.client_id_of(id));
        if !topics.contains(&topic) {
            continue;
        }
        // An open transaction of a dead worker would block the readers of the output.
        let transactional_id = group.clone();
        admin.run(FenceProducer { transactional_id }).await?;
        publisher.delete(id).await?;
        let deleted = admin.run(DeleteGroup { group }).await;
        unless_missing(deleted, ErrorCode::GroupIdNotFound)?;
        let deleted = admin.run(DeleteTopic { topic }).await;
        unless_missing(deleted, ErrorCode::UnknownTopicOrPartition)?;
    }
    Ok(())
}

fn unless_missing(result: Result<(), Error>, code: ErrorCode) -> Result<(), Error> {
    result.or_else(|error| if error.is(code) { Ok(()) } else { Err(error) })
}

/// The configs of a topic.
#[derive(Default)]
pub(crate) struct Configs(Vec<(String, String)>);

impl Configs {
    /// Without the permission DescribeConfigs, the result is empty and callers assume defaults.
    pub async fn of(cluster: &Cluster, topic: &str) -> Result<Configs, Error> {
        let resource = Resource::Topic(topic.to_owned());
        let entries = match cluster.admin().run(DescribeConfigs { resource }).await {
            Err(error) if error.is(ErrorCode::TopicAuthorizationFailed) => Vec::new(),
            described => described?,
        };
        let pairs = entries
            .into_iter()
            .filter_map(|it| Some((it.name, it.value?)));
        Ok(pairs.collect())
    }

    pub fn text(&self, name: &str) -> Option<&str> {
        let (_, value) = self.0.iter().find(|it| it.0 == name)?;
        Some(value)
    }

    pub fn number(&self, name: &str) -> Option<u64> {
        self.text(name)?.parse().ok()
    }

    /// Whether `cleanup.policy` is known to include this policy.
    pub fn has_policy(&self, policy: &str) -> bool {
        let policies = self.text("cleanup.policy").unwrap_or_default();
        policies.split(',').any(|it| it.trim() == policy)
    }
}

impl FromIterator<(String, String)> for Configs {
    fn from_iter<I: IntoIterator<Item = (String, String)>>(pairs: I) -> Configs {
        Configs(pairs.into_iter().collect())
    }
}
