//! Describes the cluster, its topics and their partitions, in the shapes of the REST Proxy.

use ottla_client::admin::{
    AdminCall, DescribeCluster, DescribeConfigs, ListPartitionOffsets, ListTopics,
    PartitionDescription, Resource, TopicDescription,
};
use ottla_client::{Start, TopicPartition};
use ottla_web::{ApiError, Caller, Request, Response};
use serde_json::{Map, Value, json};

use crate::backend::{describe, partition};
use crate::errors::{self, FORBIDDEN};

const ALL_TOPICS: ListTopics = ListTopics { internal: false };

async fn run<C: AdminCall>(caller: &Caller, call: C) -> Result<C::Output, ApiError> {
    let result = async { caller.admin()?.run(call).await }.await;
    result.map_err(errors::kafka)
}

pub async fn v2(request: &Request, path: &[&str]) -> Result<Response, ApiError> {
    let caller = &*request.caller;
    let body = match path {
        [] => json!({}),
        ["brokers"] => {
            let brokers = run(caller, DescribeCluster {}).await?.brokers;
            json!({ "brokers": Value::from_iter(brokers.iter().map(|it| it.id)) })
        }
        ["topics"] => {
            let topics = run(caller, ALL_TOPICS).await?;
            topics.into_iter().map(|it| it.name).collect()
        }
        ["topics", name] => {
            let partitions = partitions_v2(&describe(caller, name).await?);
            let configs = configs(caller, name).await?;
            json!({ "name": name, "configs": configs, "partitions": partitions })
        }
        ["topics", name, "partitions"] => partitions_v2(&describe(caller, name).await?),
        ["topics", name, "partitions", index] => {
            partition_v2(partition(&describe(caller, name).await?, index)?)
        }
        ["topics", name, "partitions", index, "offsets"] => {
            let index = partition(&describe(caller, name).await?, index)?.partition;
            let id = TopicPartition::new(*name, index);
            let start = offset(caller, &id, Start::Earliest).await?;
            let end = offset(caller, &id, Start::Latest).await?;
            json!({ "beginning_offset": start, "end_offset": end })
        }
        _ => return Err(request.not_found()),
    };
    Ok(request.reply(&body))
}

/// Describe is enough for a topic's partitions, so a caller without DescribeConfigs gets no configs.
async fn configs(caller: &Caller, topic: &str) -> Result<Map<String, Value>, ApiError> {
    let resource = Resource::Topic(topic.to_owned());
    match run(caller, DescribeConfigs { resource }).await {
        Ok(all) => Ok(Map::from_iter(
            all.into_iter().map(|it| (it.name, it.value.into())),
        )),
        Err(error) if error.code == FORBIDDEN => Ok(Map::new()),
        Err(error) => Err(error),
    }
}

async fn offset(caller: &Caller, id: &TopicPartition, at: Start) -> Result<Option<i64>, ApiError> {
    let found = run(caller, ListPartitionOffsets::new([id.clone()], at)).await?;
    let mut found = found.all().map_err(errors::kafka)?.into_iter();
    Ok(found.next().map(|(_, it)| it.offset))
}

fn partitions_v2(topic: &TopicDescription) -> Value {
    topic.partitions.iter().map(partition_v2).collect()
}

fn partition_v2(it: &PartitionDescription) -> Value {
    let replicas = it.replicas.iter().map(|id| {
        json!({ "broker": id, "leader": it.leader == Some(*id), "in_sync": it.isr.contains(id) })
    });
    let (leader, replicas) = (it.leader.unwrap_or(-1), Value::from_iter(replicas));
    json!({ "partition": it.partition, "leader": leader, "replicas": replicas })
}

/// `path` follows `/v3/clusters`. There is one cluster, so any id selects it.
pub async fn v3(request: &Request, path: &[&str]) -> Result<Response, ApiError> {
    let caller = &*request.caller;
    let cluster = V3(run(caller, DescribeCluster {}).await?.cluster_id);
    let body = match path {
        [] => list("KafkaClusterList", "/v3/clusters", [cluster.cluster()]),
        [_] => cluster.cluster(),
        [_, "topics"] => {
            let topics = run(caller, ALL_TOPICS).await?;
            let topics = topics.iter().map(|it| cluster.topic(it));
            list("KafkaTopicList", &cluster.link("/topics"), topics)
        }
        [_, "topics", name] => cluster.topic(&describe(caller, name).await?),
        [_, "topics", name, "partitions"] => {
            let all = describe(caller, name).await?.partitions;
            let all = all.iter().map(|it| cluster.partition(name, it));
            let link = cluster.link(&format!("/topics/{name}/partitions"));
            list("KafkaPartitionList", &link, all)
        }
        [_, "topics", name, "partitions", index] => {
            cluster.partition(name, partition(&describe(caller, name).await?, index)?)
        }
        _ => return Err(request.not_found()),
    };
    Ok(request.reply(&body))
}

fn list(kind: &str, link: &str, data: impl IntoIterator<Item = Value>) -> Value {
    let data = Value::from_iter(data);
    json!({ "kind": kind, "metadata": { "self": link, "next": null }, "data": data })
}

/// Builds the resources of the cluster with this id.
struct V3(String);

impl V3 {
    fn link(&self, path: &str) -> String {
        format!("/v3/clusters/{}{path}", self.0)
    }

    fn cluster(&self) -> Value {
        json!({
            "kind": "KafkaCluster",
            "metadata": { "self": self.link("") },
            "cluster_id": self.0,
            "topics": { "related": self.link("/topics") },
        })
    }

    fn topic(&self, topic: &TopicDescription) -> Value {
        let link = self.link(&format!("/topics/{}", topic.name));
        json!({
            "kind": "KafkaTopic",
            "metadata": { "self": link },
            "cluster_id": self.0,
            "topic_name": topic.name,
            "is_internal": topic.internal,
            "replication_factor": topic.partitions.first().map_or(0, |it| it.replicas.len()),
            "partitions_count": topic.partitions.len(),
            "partitions": { "related": format!("{link}/partitions") },
        })
    }

    fn partition(&self, topic: &str, it: &PartitionDescription) -> Value {
        let link = self.link(&format!("/topics/{topic}/partitions/{}", it.partition));
        json!({
            "kind": "KafkaPartition",
            "metadata": { "self": link },
            "cluster_id": self.0,
            "topic_name": topic,
            "partition_id": it.partition,
        })
    }
}
