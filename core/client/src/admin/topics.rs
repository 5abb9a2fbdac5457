//! Admin calls for topics.

use std::collections::{BTreeMap, BTreeSet};

use ottla_machine::quoted;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use ottla_protocol::messages::create_topics_request::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig,
};
use ottla_protocol::messages::metadata_response::MetadataResponseTopic;
use ottla_protocol::messages::*;
use serde::{Deserialize, Serialize};

use super::batch::{Batched, Entries, batched_calls};
use super::destinations::metadata;
use super::operation::{Expected, Operation, check, only};
use crate::cluster::{Body, Request, owned};
use crate::error::Error;
use crate::offsets::TopicPartition;

batched_calls! {
    DescribeTopics: String => TopicDescription,
    CreateTopics: String => (),
    DeleteTopics: String => (),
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
    /// The replicas whose broker or log directory is down.
    pub offline: Vec<i32>,
}

fn description(topic: &MetadataResponseTopic<'_>) -> Result<TopicDescription, Error> {
    check(topic.error_code, None)?;
    let partitions = topic.partitions.iter().map(|it| PartitionDescription {
        partition: it.partition_index,
        leader: Some(it.leader_id).filter(|node| 0 <= *node),
        replicas: it.replica_nodes.clone(),
        isr: it.isr_nodes.clone(),
        offline: it.offline_replicas.clone(),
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

    fn creatable(&self) -> CreatableTopic<'static> {
        let replicas = |(partition_index, nodes): (i32, &Vec<i32>)| CreatableReplicaAssignment {
            partition_index,
            broker_ids: nodes.clone(),
        };
        let config = |(name, value): (&String, &String)| CreatableTopicConfig {
            name: owned(name),
            value: Some(owned(value)),
        };
        CreatableTopic {
            name: owned(&self.topic),
            num_partitions: self.partitions.unwrap_or(-1),
            replication_factor: self.replication_factor.unwrap_or(-1),
            assignments: (0..).zip(&self.assignment).map(replicas).collect(),
            configs: self.configs.iter().map(config).collect(),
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
        Box::new(CreateTopicsRequest {
            topics: vec![self.creatable()],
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

impl DeleteTopic {
    fn batch(&self) -> DeleteTopics {
        DeleteTopics {
            topics: vec![self.topic.clone()],
        }
    }
}

impl Operation for DeleteTopic {
    type Output = ();
    const WRITES: bool = true;

    fn describe(&self) -> String {
        format!("delete topic {}", quoted(&self.topic))
    }

    fn request(&self, _: &[TopicPartition], timeout_ms: i32) -> Box<dyn Request> {
        self.batch().request_all(timeout_ms)
    }

    fn read(&self, body: &Body, (): &mut ()) -> Result<(), Error> {
        self.batch().read_one(body)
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

/// Describes many topics.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DescribeTopics {
    /// The topics' names.
    pub topics: Vec<String>,
}

impl Batched for DescribeTopics {
    type Key = String;
    type Value = TopicDescription;

    fn describe(&self, topic: &String) -> String {
        format!("describe topic {}", quoted(topic))
    }

    fn keys(&self) -> Vec<String> {
        self.topics.clone()
    }

    fn request(&self, keys: &[String], _: i32) -> Box<dyn Request> {
        metadata(Some(&Vec::from_iter(keys.iter().map(String::as_str))))
    }

    fn read(&self, body: &Body, _: &[String]) -> Result<Entries<Self>, Error> {
        let response = body.decode(MetadataResponse::decode)?;
        let topics = response.topics.iter();
        let entry = |it: &MetadataResponseTopic<'_>| {
            Some((it.name.as_deref()?.to_owned(), description(it)))
        };
        Ok(topics.filter_map(entry).collect())
    }
}

/// Creates many topics. Unlike [`CreateTopic`], it does not wait until all brokers know them.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CreateTopics {
    /// The topics, with distinct names.
    pub topics: Vec<CreateTopic>,
}

impl Batched for CreateTopics {
    type Key = String;
    type Value = ();
    const WRITES: bool = true;

    fn describe(&self, topic: &String) -> String {
        format!("create topic {}", quoted(topic))
    }

    fn validate(&self) -> Result<(), Error> {
        let mut names = BTreeSet::new();
        if let Some(it) = self.topics.iter().find(|it| !names.insert(&it.topic)) {
            let topic = quoted(&it.topic);
            return Err(Error::invalid(format!("topic {topic} is listed twice")));
        }
        let differ = |pair: &[CreateTopic]| pair[0].validate_only != pair[1].validate_only;
        match self.topics.windows(2).any(differ) {
            true => Err(Error::invalid(
                "set validate_only for all topics or for none",
            )),
            false => Ok(()),
        }
    }

    fn keys(&self) -> Vec<String> {
        self.topics.iter().map(|it| it.topic.clone()).collect()
    }

    fn request(&self, keys: &[String], timeout_ms: i32) -> Box<dyn Request> {
        let keys = BTreeSet::from_iter(keys);
        let topics = self.topics.iter().filter(|it| keys.contains(&it.topic));
        Box::new(CreateTopicsRequest {
            topics: topics.map(CreateTopic::creatable).collect(),
            timeout_ms,
            validate_only: self.topics.iter().any(|it| it.validate_only),
        })
    }

    fn read(&self, body: &Body, _: &[String]) -> Result<Entries<Self>, Error> {
        let response = body.decode(CreateTopicsResponse::decode)?;
        let entries = response.topics.iter().map(|it| {
            let result = check(it.error_code, it.error_message.as_deref());
            (it.name.to_string(), result)
        });
        Ok(entries.collect())
    }
}

/// Deletes many topics. Unlike [`DeleteTopic`], it does not wait until all brokers know of it.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DeleteTopics {
    /// The topics' names.
    pub topics: Vec<String>,
}

impl Batched for DeleteTopics {
    type Key = String;
    type Value = ();
    const WRITES: bool = true;

    fn describe(&self, topic: &String) -> String {
        format!("delete topic {}", quoted(topic))
    }

    fn keys(&self) -> Vec<String> {
        self.topics.clone()
    }

    fn request(&self, keys: &[String], timeout_ms: i32) -> Box<dyn Request> {
        Box::new(DeleteTopicsRequest {
            topic_names: keys.iter().map(|it| owned(it)).collect(),
            timeout_ms,
            topics: Vec::new(),
        })
    }

    fn read(&self, body: &Body, _: &[String]) -> Result<Entries<Self>, Error> {
        let response = body.decode(DeleteTopicsResponse::decode)?;
        let entries = response.responses.iter().map(|it| {
            let result = check(it.error_code, it.error_message.as_deref());
            (it.name.as_deref().unwrap_or_default().to_owned(), result)
        });
        Ok(entries.collect())
    }
}
