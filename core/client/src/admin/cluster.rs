//! Admin calls for brokers, leaders and reassignments.

use ottla_machine::quoted;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use ottla_protocol::messages::elect_leaders_request::TopicPartitions;
use ottla_protocol::messages::*;
use serde::{Deserialize, Serialize};

use super::operation::{Operation, check, check_partition, only};
use super::topics::metadata;
use crate::cluster::{Body, Request, owned};
use crate::error::{Error, Recovery};
use crate::offsets::{TopicPartition, by_topic};

/// A cluster and its running brokers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct ClusterDescription {
    /// The cluster id.
    pub cluster_id: String,
    /// The brokers, sorted by id.
    pub brokers: Vec<BrokerDescription>,
}

/// A broker's advertised address.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct BrokerDescription {
    /// The node id.
    pub id: i32,
    /// The host.
    pub host: String,
    /// The port.
    pub port: i32,
    /// The rack, if it has one.
    pub rack: Option<String>,
}

/// Describes the cluster.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DescribeCluster {}

impl Operation for DescribeCluster {
    type Output = ClusterDescription;

    fn describe(&self) -> String {
        "describe the cluster".into()
    }

    fn request(&self, _: &[TopicPartition], _: i32) -> Box<dyn Request> {
        metadata(Some(&[]))
    }

    fn read(&self, body: &Body, output: &mut Self::Output) -> Result<(), Error> {
        let response = body.decode(MetadataResponse::decode)?;
        output.cluster_id = response.cluster_id.as_deref().unwrap_or_default().into();
        output
            .brokers
            .extend(response.brokers.iter().map(|it| BrokerDescription {
                id: it.node_id,
                host: it.host.to_string(),
                port: it.port,
                rack: it.rack.as_deref().map(String::from),
            }));
        output.brokers.sort();
        Ok(())
    }
}

/// Elects leaders. The output lists the partitions whose leader has changed.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ElectLeaders {
    /// The partitions, or `None` for all.
    pub partitions: Option<Vec<TopicPartition>>,
    /// Whether to elect an out-of-sync replica where there is no leader, which can lose records.
    /// Otherwise the preferred replicas are elected.
    pub unclean: bool,
}

impl Operation for ElectLeaders {
    type Output = Vec<TopicPartition>;
    const WRITES: bool = true;

    fn describe(&self) -> String {
        "elect leaders".into()
    }

    fn request(&self, _: &[TopicPartition], timeout_ms: i32) -> Box<dyn Request> {
        let topics = self.partitions.as_ref().map(|all| {
            let entries = all.iter().map(|id| (id, id.partition));
            by_topic(entries, |name, partitions| TopicPartitions {
                topic: name.into(),
                partitions,
            })
        });
        Box::new(ElectLeadersRequest {
            election_type: self.unclean.into(),
            topic_partitions: topics,
            timeout_ms,
        })
    }

    fn read(&self, body: &Body, output: &mut Self::Output) -> Result<(), Error> {
        let response = body.decode(ElectLeadersResponse::decode)?;
        check(response.error_code, None)?;
        let mut result = Ok(());
        for topic in &response.replica_election_results {
            for it in &topic.partition_result {
                match ErrorCode::from_code(it.error_code) {
                    Some(ErrorCode::None) => {
                        output.push(TopicPartition::new(&*topic.topic, it.partition_id))
                    }
                    Some(ErrorCode::ElectionNotNeeded) => {}
                    _ => {
                        result = check_partition(
                            &topic.topic,
                            it.partition_id,
                            it.error_code,
                            it.error_message.as_deref(),
                        )
                    }
                }
            }
        }
        output.sort();
        // A replica that is down may stay down, so waiting for it is the caller's decision.
        result.map_err(|error| {
            error
                .with_recovery(Recovery::Fatal)
                .unknown_if(!output.is_empty())
        })
    }
}

/// Starts to move a partition to other replicas, or cancels its move.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ReassignPartition {
    /// The topic's name.
    pub topic: String,
    /// The partition's index.
    pub partition: i32,
    /// The new replicas, or `None` to cancel.
    pub replicas: Option<Vec<i32>>,
}

impl Operation for ReassignPartition {
    type Output = ();
    const WRITES: bool = true;

    fn describe(&self) -> String {
        format!(
            "reassign partition {} of topic {}",
            self.partition,
            quoted(&self.topic)
        )
    }

    fn request(&self, _: &[TopicPartition], timeout_ms: i32) -> Box<dyn Request> {
        let partition = ReassignablePartition {
            partition_index: self.partition,
            replicas: self.replicas.clone(),
        };
        let topic = ReassignableTopic {
            name: owned(&self.topic),
            partitions: vec![partition],
        };
        Box::new(AlterPartitionReassignmentsRequest {
            timeout_ms,
            topics: vec![topic],
            ..Default::default()
        })
    }

    fn read(&self, body: &Body, (): &mut ()) -> Result<(), Error> {
        let response = body.decode(AlterPartitionReassignmentsResponse::decode)?;
        check(response.error_code, response.error_message.as_deref())?;
        let partition = only(body, &only(body, &response.responses)?.partitions)?;
        check(partition.error_code, partition.error_message.as_deref())
    }
}

/// A reassignment in progress.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct Reassignment {
    /// The topic's name.
    pub topic: String,
    /// The partition's index.
    pub partition: i32,
    /// The current replicas, including the two lists below.
    pub replicas: Vec<i32>,
    /// The replicas that are catching up.
    pub adding: Vec<i32>,
    /// The replicas that will be removed.
    pub removing: Vec<i32>,
}

/// Lists the reassignments in progress.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ListReassignments {}

impl Operation for ListReassignments {
    type Output = Vec<Reassignment>;

    fn describe(&self) -> String {
        "list the reassignments".into()
    }

    fn request(&self, _: &[TopicPartition], timeout_ms: i32) -> Box<dyn Request> {
        Box::new(ListPartitionReassignmentsRequest {
            timeout_ms,
            topics: None,
        })
    }

    fn read(&self, body: &Body, output: &mut Self::Output) -> Result<(), Error> {
        let response = body.decode(ListPartitionReassignmentsResponse::decode)?;
        check(response.error_code, response.error_message.as_deref())?;
        for topic in response.topics {
            output.extend(topic.partitions.into_iter().map(|it| Reassignment {
                topic: topic.name.to_string(),
                partition: it.partition_index,
                replicas: it.replicas,
                adding: it.adding_replicas,
                removing: it.removing_replicas,
            }));
        }
        output.sort();
        Ok(())
    }
}

/// Raises the finalized level of a feature, such as `share.version`. The brokers apply it shortly
/// after the call returns.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct UpgradeFeature {
    /// The feature's name.
    pub feature: String,
    /// The new level. A lower one than the current level is an error.
    pub level: i16,
}

impl Operation for UpgradeFeature {
    type Output = ();
    const WRITES: bool = true;

    fn describe(&self) -> String {
        let feature = ottla_machine::quoted(&self.feature);
        format!("upgrade feature {feature} to level {}", self.level)
    }

    fn request(&self, _: &[TopicPartition], timeout_ms: i32) -> Box<dyn Request> {
        let update = update_features_request::FeatureUpdateKey {
            feature: self.feature.clone().into(),
            max_version_level: self.level,
            ..Default::default()
        };
        Box::new(UpdateFeaturesRequest {
            timeout_ms,
            feature_updates: vec![update],
            validate_only: false,
        })
    }

    fn read(&self, body: &Body, (): &mut ()) -> Result<(), Error> {
        let response = body.decode(UpdateFeaturesResponse::decode)?;
        check(response.error_code, response.error_message.as_deref())?;
        let mut results = response.results.iter();
        results.try_for_each(|it| check(it.error_code, it.error_message.as_deref()))
    }
}
