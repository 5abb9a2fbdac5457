//! Admin calls for the log directories of brokers (KIP-113, KIP-827).

use std::collections::BTreeMap;

use ottla_machine::quoted;
use ottla_protocol::messages::alter_replica_log_dirs_request::{
    AlterReplicaLogDir, AlterReplicaLogDirTopic,
};
use ottla_protocol::messages::describe_log_dirs_response::DescribeLogDirsResult;
use ottla_protocol::messages::*;
use serde::{Deserialize, Serialize};

use super::batch::{Batched, Entries, batched_calls};
use super::destinations::Target;
use super::operation::{check, for_broker};
use crate::cluster::{Body, Request, owned};
use crate::error::{Error, Recovery};
use crate::offsets::{TopicPartition, by_topic};

batched_calls! {
    DescribeLogDirs: i32 => Vec<LogDirDescription>,
    AlterReplicaLogDirs: TopicPartition => (),
}

/// A log directory and its replicas.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct LogDirDescription {
    /// The absolute path.
    pub path: String,
    /// Why the directory is offline, if it is.
    pub error: Option<String>,
    /// The size of its volume. Kafka reports it from 3.3.
    pub total_bytes: Option<i64>,
    /// The free space on its volume.
    pub usable_bytes: Option<i64>,
    /// Whether it accepts no new replicas (KIP-1066).
    pub cordoned: bool,
    /// The replicas, sorted.
    pub replicas: Vec<ReplicaDescription>,
}

/// A replica in a log directory.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct ReplicaDescription {
    /// The topic's name.
    pub topic: String,
    /// The partition's index.
    pub partition: i32,
    /// The size of its segments.
    pub bytes: i64,
    /// How far it is behind the high watermark, or a future replica behind the current one.
    pub offset_lag: i64,
    /// Whether it is the target of a move from another directory of this broker.
    pub future: bool,
}

/// Describes the log directories of brokers, sorted by path.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DescribeLogDirs {
    /// The brokers.
    pub brokers: Vec<i32>,
}

impl Batched for DescribeLogDirs {
    type Key = i32;
    type Value = Vec<LogDirDescription>;

    fn describe(&self, node: &i32) -> String {
        format!("describe the log directories of broker {node}")
    }

    fn keys(&self) -> Vec<i32> {
        self.brokers.clone()
    }

    fn target(&self, node: &i32) -> Target {
        Target::Broker(*node)
    }

    fn request(&self, _: &[i32], _: i32) -> Box<dyn Request> {
        Box::new(DescribeLogDirsRequest { topics: None })
    }

    fn read(&self, body: &Body, _: &[i32]) -> Result<Entries<Self>, Error> {
        let response = body.decode(DescribeLogDirsResponse::decode)?;
        check(response.error_code, None)?;
        if response.results.is_empty() && body.version < 3 {
            // These versions have no other way to deny the request.
            check(crate::ErrorCode::ClusterAuthorizationFailed.code(), None)?;
        }
        let mut dirs: Vec<_> = response.results.iter().map(log_dir).collect();
        dirs.sort();
        for_broker(body, dirs)
    }
}

fn log_dir(dir: &DescribeLogDirsResult<'_>) -> LogDirDescription {
    let replicas = dir.topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(|it| ReplicaDescription {
            topic: topic.name.to_string(),
            partition: it.partition_index,
            bytes: it.partition_size,
            offset_lag: it.offset_lag,
            future: it.is_future_key,
        })
    });
    let mut replicas: Vec<_> = replicas.collect();
    replicas.sort();
    LogDirDescription {
        path: dir.log_dir.to_string(),
        error: check(dir.error_code, None).err().map(|it| it.to_string()),
        total_bytes: Some(dir.total_bytes).filter(|it| 0 <= *it),
        usable_bytes: Some(dir.usable_bytes).filter(|it| 0 <= *it),
        cordoned: dir.is_cordoned,
        replicas,
    }
}

/// Starts to move replicas between the log directories of one broker. For a replica that the broker
/// does not have yet, the result is `REPLICA_NOT_AVAILABLE`, and the broker remembers the directory.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct AlterReplicaLogDirs {
    /// The broker.
    pub broker: i32,
    /// The absolute path of each replica's new directory.
    #[serde(deserialize_with = "crate::offsets::from_pairs")]
    pub dirs: BTreeMap<TopicPartition, String>,
}

impl Batched for AlterReplicaLogDirs {
    type Key = TopicPartition;
    type Value = ();
    const WRITES: bool = true;

    fn describe(&self, id: &TopicPartition) -> String {
        let (broker, dir) = (self.broker, quoted(&self.dirs[id]));
        format!("move {} on broker {broker} to {dir}", id.escaped())
    }

    fn keys(&self) -> Vec<TopicPartition> {
        self.dirs.keys().cloned().collect()
    }

    fn target(&self, _: &TopicPartition) -> Target {
        Target::Broker(self.broker)
    }

    fn request(&self, keys: &[TopicPartition], _: i32) -> Box<dyn Request> {
        let mut by_dir: BTreeMap<&str, Vec<_>> = BTreeMap::new();
        for id in keys {
            (by_dir.entry(&self.dirs[id]).or_default()).push((id, id.partition));
        }
        let dirs = by_dir.into_iter().map(|(path, all)| AlterReplicaLogDir {
            path: owned(path),
            topics: by_topic(all, |name, partitions| AlterReplicaLogDirTopic {
                name: name.into(),
                partitions,
            }),
        });
        Box::new(AlterReplicaLogDirsRequest {
            dirs: dirs.collect(),
        })
    }

    fn read(&self, body: &Body, _: &[TopicPartition]) -> Result<Entries<Self>, Error> {
        let response = body.decode(AlterReplicaLogDirsResponse::decode)?;
        let entries = response.results.iter().flat_map(|topic| {
            topic.partitions.iter().map(|it| {
                let result = check(it.error_code, None);
                (
                    TopicPartition::new(&*topic.topic_name, it.partition_index),
                    result.map_err(|it| it.with_recovery(Recovery::Fatal)),
                )
            })
        });
        Ok(entries.collect())
    }
}
