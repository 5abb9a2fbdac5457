//! Admin calls for topics and their records.

use std::collections::BTreeMap;

use ottla_machine::quoted;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use ottla_protocol::messages::create_topics_request::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig,
};
use ottla_protocol::messages::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsTopic,
};
use ottla_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use ottla_protocol::messages::metadata_request::MetadataRequestTopic;
use ottla_protocol::messages::metadata_response::MetadataResponseTopic;
use ottla_protocol::messages::*;
use serde::{Deserialize, Serialize};

use super::operation::{Expected, Operation, Route, check, check_partition, only};
use crate::cluster::{Body, Request, owned};
use crate::error::Error;
use crate::offsets::{Start, TopicPartition, by_topic};

/// An offset in a partition.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct PartitionOffset {
    /// The topic's name.
    pub topic: String,
    /// The partition's index.
    pub partition: i32,
    /// The offset.
    pub offset: i64,
}

impl PartitionOffset {
    /// Names an offset.
    pub fn new(topic: &str, partition: i32, offset: i64) -> PartitionOffset {
        PartitionOffset {
            topic: topic.into(),
            partition,
            offset,
        }
    }

    pub(super) fn id(&self) -> TopicPartition {
        TopicPartition::new(self.topic.as_str(), self.partition)
    }
}

/// Rejects negative offsets.
pub(super) fn check_offsets(offsets: &[PartitionOffset]) -> Result<(), Error> {
    match offsets.iter().find(|it| it.offset < 0) {
        Some(it) => Err(Error::invalid(format!("offset {} is negative", it.offset))),
        None => Ok(()),
    }
}

/// A topic and its partitions.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct TopicDescription {
    /// The name.
    pub name: String,
    /// The topic id, in Kafka's notation.
    pub id: String,
    /// Whether the brokers use it themselves, like `__consumer_offsets`.
    pub internal: bool,
    /// The partitions, by index.
    pub partitions: Vec<PartitionDescription>,
}

/// The replicas of a partition.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct PartitionDescription {
    /// The partition's index.
    pub partition: i32,
    /// The leader, if there is one.
    pub leader: Option<i32>,
    /// All replicas. The first is the preferred leader.
    pub replicas: Vec<i32>,
    /// The in-sync replicas.
    pub isr: Vec<i32>,
}

pub(super) fn metadata(topics: Option<&[&str]>) -> Box<dyn Request> {
    let topic = |name: &&str| MetadataRequestTopic {
        name: Some(owned(name)),
        ..MetadataRequestTopic::default()
    };
    Box::new(MetadataRequest {
        topics: topics.map(|names| names.iter().map(topic).collect()),
        allow_auto_topic_creation: false,
        ..MetadataRequest::default()
    })
}

fn description(topic: &MetadataResponseTopic<'_>) -> Result<TopicDescription, Error> {
    check(topic.error_code, None)?;
    let partitions = topic.partitions.iter().map(|it| PartitionDescription {
        partition: it.partition_index,
        leader: Some(it.leader_id).filter(|node| 0 <= *node),
        replicas: it.replica_nodes.clone(),
        isr: it.isr_nodes.clone(),
    });
    let mut partitions: Vec<_> = partitions.collect();
    partitions.sort_by_key(|it| it.partition);
    Ok(TopicDescription {
        name: topic.name.as_deref().unwrap_or_default().into(),
        id: topic.topic_id.to_string(),
        internal: topic.is_internal,
        partitions,
    })
}

/// Describes all topics, sorted by name.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ListTopics {
    /// Whether to include internal topics.
    pub internal: bool,
}

impl Operation for ListTopics {
    type Output = Vec<TopicDescription>;

    fn describe(&self) -> String {
        "list the topics".into()
    }

    fn request(&self, _: &[TopicPartition], _: i32) -> Box<dyn Request> {
        metadata(None)
    }

    fn read(&self, body: &Body, output: &mut Self::Output) -> Result<(), Error> {
        let response = body.decode(MetadataResponse::decode)?;
        let topics = response
            .topics
            .iter()
            .filter(|it| self.internal || !it.is_internal);
        *output = topics.map(description).collect::<Result<_, _>>()?;
        output.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(())
    }
}

/// Describes one topic.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DescribeTopic {
    /// The topic's name.
    pub topic: String,
}

impl Operation for DescribeTopic {
    type Output = TopicDescription;

    fn describe(&self) -> String {
        format!("describe topic {}", quoted(&self.topic))
    }

    fn request(&self, _: &[TopicPartition], _: i32) -> Box<dyn Request> {
        metadata(Some(&[&self.topic]))
    }

    fn read(&self, body: &Body, output: &mut Self::Output) -> Result<(), Error> {
        *output = description(only(body, &body.decode(MetadataResponse::decode)?.topics)?)?;
        Ok(())
    }
}

/// Succeeds if a broker knows the expected state of a topic.
pub(super) struct Confirm(pub(super) Expected);

impl Operation for Confirm {
    type Output = ();

    fn describe(&self) -> String {
        format!("confirm the state of topic {}", quoted(&self.0.topic))
    }

    fn request(&self, _: &[TopicPartition], _: i32) -> Box<dyn Request> {
        metadata(Some(&[&self.0.topic]))
    }

    fn read(&self, body: &Body, (): &mut ()) -> Result<(), Error> {
        let response = body.decode(MetadataResponse::decode)?;
        let topic = only(body, &response.topics)?;
        let count = topic.partitions.len();
        match self.0.partitions {
            // A user who may create a topic need not be allowed to describe it.
            _ if topic.error_code == ErrorCode::TopicAuthorizationFailed.code() => Ok(()),
            0 if count == 0 => Ok(()),
            least @ 1.. if least <= count => Ok(()),
            _ => check(ErrorCode::LeaderNotAvailable.code(), None),
        }
    }
}

/// Creates a topic.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct CreateTopic {
    /// The topic's name.
    pub topic: String,
    /// The partition count, or else the broker's default.
    pub partitions: Option<i32>,
    /// The replication factor, or else the broker's default.
    pub replication_factor: Option<i16>,
    /// The replicas of each partition, instead of the two fields above.
    pub assignment: Vec<Vec<i32>>,
    /// Topic configs.
    pub configs: BTreeMap<String, String>,
    /// Whether to only check that the topic could be created.
    pub validate_only: bool,
}

impl CreateTopic {
    /// A topic with the default replication factor and configs.
    pub fn new(topic: &str, partitions: i32) -> CreateTopic {
        CreateTopic {
            topic: topic.into(),
            partitions: Some(partitions),
            ..CreateTopic::default()
        }
    }
}

impl Operation for CreateTopic {
    type Output = ();
    const WRITES: bool = true;

    fn describe(&self) -> String {
        format!("create topic {}", quoted(&self.topic))
    }

    fn request(&self, _: &[TopicPartition], timeout_ms: i32) -> Box<dyn Request> {
        let replicas = |(partition_index, nodes): (i32, &Vec<i32>)| CreatableReplicaAssignment {
            partition_index,
            broker_ids: nodes.clone(),
        };
        let config = |(name, value): (&String, &String)| CreatableTopicConfig {
            name: owned(name),
            value: Some(owned(value)),
        };
        let topic = CreatableTopic {
            name: owned(&self.topic),
            num_partitions: self.partitions.unwrap_or(-1),
            replication_factor: self.replication_factor.unwrap_or(-1),
            assignments: (0..).zip(&self.assignment).map(replicas).collect(),
            configs: self.configs.iter().map(config).collect(),
        };
        Box::new(CreateTopicsRequest {
            topics: vec![topic],
            timeout_ms,
            validate_only: self.validate_only,
        })
    }

    fn read(&self, body: &Body, (): &mut ()) -> Result<(), Error> {
        let response = body.decode(CreateTopicsResponse::decode)?;
        let topic = only(body, &response.topics)?;
        check(topic.error_code, topic.error_message.as_deref())
    }

    fn expected(&self) -> Option<Expected> {
        (!self.validate_only).then(|| Expected {
            topic: self.topic.clone(),
            partitions: 1,
        })
    }
}

/// Deletes a topic.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DeleteTopic {
    /// The topic's name.
    pub topic: String,
}

impl Operation for DeleteTopic {
    type Output = ();
    const WRITES: bool = true;

    fn describe(&self) -> String {
        format!("delete topic {}", quoted(&self.topic))
    }

    fn request(&self, _: &[TopicPartition], timeout_ms: i32) -> Box<dyn Request> {
        Box::new(DeleteTopicsRequest {
            topic_names: vec![owned(&self.topic)],
            timeout_ms,
            topics: Vec::new(),
        })
    }

    fn read(&self, body: &Body, (): &mut ()) -> Result<(), Error> {
        let response = body.decode(DeleteTopicsResponse::decode)?;
        let topic = only(body, &response.responses)?;
        check(topic.error_code, topic.error_message.as_deref())
    }

    fn expected(&self) -> Option<Expected> {
        Some(Expected {
            topic: self.topic.clone(),
            partitions: 0,
        })
    }
}

/// Adds partitions to a topic.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CreatePartitions {
    /// The topic's name.
    pub topic: String,
    /// The new total.
    pub partitions: i32,
}

impl Operation for CreatePartitions {
    type Output = ();
    const WRITES: bool = true;

    fn describe(&self) -> String {
        format!("add partitions to topic {}", quoted(&self.topic))
    }

    fn request(&self, _: &[TopicPartition], timeout_ms: i32) -> Box<dyn Request> {
        let topic = CreatePartitionsTopic {
            name: owned(&self.topic),
            count: self.partitions,
            assignments: None,
        };
        Box::new(CreatePartitionsRequest {
            topics: vec![topic],
            timeout_ms,
            validate_only: false,
        })
    }

    fn read(&self, body: &Body, (): &mut ()) -> Result<(), Error> {
        let response = body.decode(CreatePartitionsResponse::decode)?;
        let topic = only(body, &response.results)?;
        check(topic.error_code, topic.error_message.as_deref())
    }

    fn expected(&self) -> Option<Expected> {
        Some(Expected {
            topic: self.topic.clone(),
            partitions: self.partitions.max(1) as usize,
        })
    }
}

/// Looks up an offset in each partition of a topic. A partition without a record at or after the
/// timestamp gets the offset -1.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ListOffsets {
    /// The topic's name.
    pub topic: String,
    /// `Earliest`, `Latest` or a `Timestamp`.
    pub at: Start,
    /// Whether `Latest` stops before open transactions.
    #[serde(default)]
    pub read_committed: bool,
}

impl Operation for ListOffsets {
    type Output = Vec<PartitionOffset>;

    fn describe(&self) -> String {
        format!("list the offsets of topic {}", quoted(&self.topic))
    }

    fn validate(&self) -> Result<(), Error> {
        match self.at {
            Start::Earliest | Start::Latest | Start::Timestamp(0..) => Ok(()),
            _ => Err(Error::invalid(
                "offsets can be listed at earliest, latest or a timestamp that is not negative",
            )),
        }
    }

    fn route(&self) -> Route {
        Route::Topic(self.topic.clone())
    }

    fn request(&self, partitions: &[TopicPartition], _: i32) -> Box<dyn Request> {
        let timestamp = match self.at {
            Start::Timestamp(ms) => ms,
            Start::Latest => -1,
            _ => -2,
        };
        let entry = |id: &TopicPartition| ListOffsetsPartition {
            partition_index: id.partition,
            current_leader_epoch: -1,
            timestamp,
        };
        let topic = ListOffsetsTopic {
            name: owned(&self.topic),
            partitions: partitions.iter().map(entry).collect(),
        };
        Box::new(ListOffsetsRequest {
            replica_id: -1,
            isolation_level: self.read_committed.into(),
            topics: vec![topic],
            ..ListOffsetsRequest::default()
        })
    }

    fn read(&self, body: &Body, output: &mut Self::Output) -> Result<(), Error> {
        let response = body.decode(ListOffsetsResponse::decode)?;
        for it in &only(body, &response.topics)?.partitions {
            check(it.error_code, None)?;
            output.push(PartitionOffset::new(
                &self.topic,
                it.partition_index,
                it.offset,
            ));
        }
        output.sort();
        Ok(())
    }
}

/// Deletes the records before offsets. The output has the new log start offsets.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DeleteRecords {
    /// The first offsets to keep. -1 deletes all records of the partition.
    pub before: Vec<PartitionOffset>,
}

impl Operation for DeleteRecords {
    type Output = Vec<PartitionOffset>;
    const WRITES: bool = true;

    fn describe(&self) -> String {
        "delete records".into()
    }

    fn route(&self) -> Route {
        Route::Leaders(self.before.iter().map(PartitionOffset::id).collect())
    }

    fn request(&self, partitions: &[TopicPartition], timeout_ms: i32) -> Box<dyn Request> {
        let offsets: BTreeMap<_, _> = self.before.iter().map(|it| (it.id(), it.offset)).collect();
        let entries = partitions.iter().map(|id| {
            (
                id,
                DeleteRecordsPartition {
                    partition_index: id.partition,
                    offset: offsets[id],
                },
            )
        });
        let topics = by_topic(entries, |name, partitions| DeleteRecordsTopic {
            name: name.into(),
            partitions,
        });
        Box::new(DeleteRecordsRequest { topics, timeout_ms })
    }

    fn read(&self, body: &Body, output: &mut Self::Output) -> Result<(), Error> {
        let response = body.decode(DeleteRecordsResponse::decode)?;
        let mut entries = response.topics.iter().flat_map(|it| &it.partitions);
        let is_partial = entries.any(|it| it.error_code == 0);
        for topic in &response.topics {
            for it in &topic.partitions {
                check_partition(&topic.name, it.partition_index, it.error_code, None)
                    .map_err(|error| error.unknown_if(is_partial))?;
                output.push(PartitionOffset::new(
                    &topic.name,
                    it.partition_index,
                    it.low_watermark,
                ));
            }
        }
        output.sort();
        Ok(())
    }
}
