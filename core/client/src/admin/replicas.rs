//! Admin calls for leader elections and reassignments.

use std::collections::BTreeMap;

use ottla_machine::quoted;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use ottla_protocol::messages::elect_leaders_request::TopicPartitions;
use ottla_protocol::messages::*;
use serde::{Deserialize, Serialize};

use super::batch::{Batched, Entries, batched_calls};
use super::operation::{Operation, check};
use crate::cluster::{Body, Request};
use crate::error::{Error, Recovery};
use crate::offsets::{TopicPartition, by_topic};

batched_calls! {
    ElectPartitionLeaders: TopicPartition => bool,
    ReassignPartitions: TopicPartition => (),
}

/// Elects the leaders of many partitions. The value is whether the leader has changed.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ElectPartitionLeaders {
    /// The partitions.
    pub partitions: Vec<TopicPartition>,
    /// See [`ElectLeaders::unclean`].
    pub unclean: bool,
}

impl Batched for ElectPartitionLeaders {
    type Key = TopicPartition;
    type Value = bool;
    const WRITES: bool = true;

    fn describe(&self, id: &TopicPartition) -> String {
        format!("elect a leader for {}", id.escaped())
    }

    fn keys(&self) -> Vec<TopicPartition> {
        self.partitions.clone()
    }

    fn request(&self, keys: &[TopicPartition], timeout_ms: i32) -> Box<dyn Request> {
        election(Some(keys), self.unclean, timeout_ms)
    }

    fn read(&self, body: &Body, _: &[TopicPartition]) -> Result<Entries<Self>, Error> {
        elected(body)
    }
}

fn election(
    partitions: Option<&[TopicPartition]>,
    unclean: bool,
    timeout_ms: i32,
) -> Box<dyn Request> {
    let topics = partitions.map(|all| {
        let entries = all.iter().map(|id| (id, id.partition));
        by_topic(entries, |name, partitions| TopicPartitions {
            topic: name.into(),
            partitions,
        })
    });
    Box::new(ElectLeadersRequest {
        election_type: unclean.into(),
        topic_partitions: topics,
        timeout_ms,
    })
}

fn elected(body: &Body) -> Result<Entries<ElectPartitionLeaders>, Error> {
    let response = body.decode(ElectLeadersResponse::decode)?;
    check(response.error_code, None)?;
    let entries = response.replica_election_results.iter().flat_map(|topic| {
        topic.partition_result.iter().map(|it| {
            let result = match check(it.error_code, it.error_message.as_deref()) {
                Ok(()) => Ok(true),
                Err(error) if error.is(ErrorCode::ElectionNotNeeded) => Ok(false),
                // A replica that is down may stay down, so waiting for it is the caller's decision.
                Err(error) => Err(error.with_recovery(Recovery::Fatal)),
            };
            (TopicPartition::new(&*topic.topic, it.partition_id), result)
        })
    });
    Ok(entries.collect())
}

/// Starts to move many partitions to other replicas, or cancels their moves.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ReassignPartitions {
    /// The new replicas of each partition, or `None` to cancel.
    #[serde(deserialize_with = "crate::offsets::from_pairs")]
    pub replicas: BTreeMap<TopicPartition, Option<Vec<i32>>>,
}

impl Batched for ReassignPartitions {
    type Key = TopicPartition;
    type Value = ();
    const WRITES: bool = true;

    fn describe(&self, id: &TopicPartition) -> String {
        match self.replicas[id] {
            Some(_) => format!("reassign {}", id.escaped()),
            None => format!("cancel the reassignment of {}", id.escaped()),
        }
    }

    fn keys(&self) -> Vec<TopicPartition> {
        self.replicas.keys().cloned().collect()
    }

    fn request(&self, keys: &[TopicPartition], timeout_ms: i32) -> Box<dyn Request> {
        let entry = |id: &TopicPartition| ReassignablePartition {
            partition_index: id.partition,
            replicas: self.replicas[id].clone(),
        };
        let entries = keys.iter().map(|id| (id, entry(id)));
        Box::new(AlterPartitionReassignmentsRequest {
            timeout_ms,
            topics: by_topic(entries, |name, partitions| ReassignableTopic {
                name: name.into(),
                partitions,
            }),
            ..Default::default()
        })
    }

    fn read(&self, body: &Body, _: &[TopicPartition]) -> Result<Entries<Self>, Error> {
        let response = body.decode(AlterPartitionReassignmentsResponse::decode)?;
        check(response.error_code, response.error_message.as_deref())?;
        let entries = response.responses.iter().flat_map(|topic| {
            topic.partitions.iter().map(|it| {
                let id = TopicPartition::new(&*topic.name, it.partition_index);
                (id, check(it.error_code, it.error_message.as_deref()))
            })
        });
        Ok(entries.collect())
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
        election(self.partitions.as_deref(), self.unclean, timeout_ms)
    }

    fn read(&self, body: &Body, output: &mut Self::Output) -> Result<(), Error> {
        let mut result = Ok(());
        for (id, entry) in elected(body)? {
            match entry {
                Ok(has_changed) => output.extend(has_changed.then_some(id)),
                Err(error) => result = Err(error.within(&id.escaped())),
            }
        }
        output.sort();
        result.map_err(|error| error.unknown_if(!output.is_empty()))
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

impl ReassignPartition {
    fn batch(&self) -> ReassignPartitions {
        let id = TopicPartition::new(self.topic.as_str(), self.partition);
        ReassignPartitions {
            replicas: [(id, self.replicas.clone())].into(),
        }
    }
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
        self.batch().request_all(timeout_ms)
    }

    fn read(&self, body: &Body, (): &mut ()) -> Result<(), Error> {
        self.batch().read_one(body)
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
    const READS_CONTROLLER: bool = true;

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
