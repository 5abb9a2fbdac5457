//! Admin calls for the metadata quorum (KIP-595, KIP-853).

use ottla_machine::quoted;
use ottla_protocol::Uuid;
use ottla_protocol::messages::describe_quorum_request::{PartitionData, TopicData};
use ottla_protocol::messages::describe_quorum_response::ReplicaState;
use ottla_protocol::messages::*;
use serde::{Deserialize, Serialize};

use super::operation::{Operation, check, only};
use crate::cluster::{Body, Request, owned};
use crate::error::Error;
use crate::offsets::TopicPartition;

/// The metadata quorum, as its leader sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct QuorumDescription {
    /// The active controller.
    pub leader: i32,
    /// The leader's epoch.
    pub epoch: i32,
    /// The end of the committed metadata log.
    pub high_watermark: i64,
    /// The voters, sorted by id.
    pub voters: Vec<QuorumReplica>,
    /// The other nodes that have fetched recently, sorted by id.
    pub observers: Vec<QuorumReplica>,
}

/// A node that replicates the metadata log.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct QuorumReplica {
    /// The node id.
    pub id: i32,
    /// The id of its metadata directory. Static voters and brokers before Kafka 3.9 have none.
    pub directory_id: Option<String>,
    /// The end of its log, unless it has not fetched from this leader.
    pub log_end_offset: Option<i64>,
    /// When it last fetched, in milliseconds since the epoch on the leader's clock.
    pub last_fetch_ms: Option<i64>,
    /// When it last had the leader's whole log, on the same clock.
    pub last_caught_up_ms: Option<i64>,
    /// The controller listeners of a voter. Kafka reports them from 3.9.
    pub listeners: Vec<ControllerListener>,
}

/// An address of a controller.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ControllerListener {
    /// The listener's name, such as `CONTROLLER`.
    pub name: String,
    /// The host.
    pub host: String,
    /// The port.
    pub port: u16,
}

/// Describes the metadata quorum. It times out while the quorum has no leader.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DescribeQuorum {}

impl Operation for DescribeQuorum {
    type Output = QuorumDescription;
    const READS_CONTROLLER: bool = true;

    fn describe(&self) -> String {
        "describe the metadata quorum".into()
    }

    fn request(&self, _: &[TopicPartition], _: i32) -> Box<dyn Request> {
        Box::new(DescribeQuorumRequest {
            topics: vec![TopicData {
                topic_name: "__cluster_metadata".into(),
                partitions: vec![PartitionData { partition_index: 0 }],
            }],
        })
    }

    fn read(&self, body: &Body, output: &mut Self::Output) -> Result<(), Error> {
        let response = body.decode(DescribeQuorumResponse::decode)?;
        check(response.error_code, response.error_message.as_deref())?;
        let quorum = only(body, &only(body, &response.topics)?.partitions)?;
        check(quorum.error_code, quorum.error_message.as_deref())?;
        let replicas = |all: &[ReplicaState]| {
            let mut all: Vec<_> = all.iter().map(|it| replica(it, &response)).collect();
            all.sort();
            all
        };
        *output = QuorumDescription {
            leader: quorum.leader_id,
            epoch: quorum.leader_epoch,
            high_watermark: quorum.high_watermark,
            voters: replicas(&quorum.current_voters),
            observers: replicas(&quorum.observers),
        };
        Ok(())
    }
}

fn replica(state: &ReplicaState, response: &DescribeQuorumResponse<'_>) -> QuorumReplica {
    let known = |value: i64| Some(value).filter(|it| 0 <= *it);
    let directory = state.replica_directory_id;
    let nodes = (response.nodes.iter()).filter(|it| it.node_id == state.replica_id);
    let listeners = (nodes.flat_map(|it| &it.listeners)).map(|it| ControllerListener {
        name: it.name.to_string(),
        host: it.host.to_string(),
        port: it.port,
    });
    QuorumReplica {
        id: state.replica_id,
        directory_id: (!directory.is_zero()).then(|| directory.to_string()),
        log_end_offset: known(state.log_end_offset),
        last_fetch_ms: known(state.last_fetch_timestamp),
        last_caught_up_ms: known(state.last_caught_up_timestamp),
        listeners: listeners.collect(),
    }
}

fn directory(id: &str) -> Result<Uuid, Error> {
    id.parse().map_err(|_| {
        let id = quoted(id);
        Error::invalid(format!(
            "{id} is not a directory id: take it from the description of the quorum"
        ))
    })
}

/// Makes a controller that has caught up a voter. It needs `kraft.version` 1.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AddRaftVoter {
    /// The node id.
    pub id: i32,
    /// The id of its metadata directory, which [`DescribeQuorum`] lists among the observers.
    pub directory_id: String,
    /// Its controller listeners.
    pub listeners: Vec<ControllerListener>,
}

impl Operation for AddRaftVoter {
    type Output = ();
    const WRITES: bool = true;

    fn describe(&self) -> String {
        format!("add node {} to the voters", self.id)
    }

    fn validate(&self) -> Result<(), Error> {
        directory(&self.directory_id).map(drop)
    }

    fn request(&self, _: &[TopicPartition], timeout_ms: i32) -> Box<dyn Request> {
        let listeners = (self.listeners.iter()).map(|it| add_raft_voter_request::Listener {
            name: owned(&it.name),
            host: owned(&it.host),
            port: it.port,
        });
        Box::new(AddRaftVoterRequest {
            cluster_id: None,
            timeout_ms,
            voter_id: self.id,
            voter_directory_id: directory(&self.directory_id).unwrap_or_default(),
            listeners: listeners.collect(),
            ack_when_committed: true,
        })
    }

    fn read(&self, body: &Body, (): &mut ()) -> Result<(), Error> {
        let response = body.decode(AddRaftVoterResponse::decode)?;
        check(response.error_code, response.error_message.as_deref())
    }
}

/// Removes a voter. It needs `kraft.version` 1.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RemoveRaftVoter {
    /// The node id.
    pub id: i32,
    /// The id of its metadata directory, from [`DescribeQuorum`].
    pub directory_id: String,
}

impl Operation for RemoveRaftVoter {
    type Output = ();
    const WRITES: bool = true;

    fn describe(&self) -> String {
        format!("remove node {} from the voters", self.id)
    }

    fn validate(&self) -> Result<(), Error> {
        directory(&self.directory_id).map(drop)
    }

    fn request(&self, _: &[TopicPartition], _: i32) -> Box<dyn Request> {
        Box::new(RemoveRaftVoterRequest {
            cluster_id: None,
            voter_id: self.id,
            voter_directory_id: directory(&self.directory_id).unwrap_or_default(),
        })
    }

    fn read(&self, body: &Body, (): &mut ()) -> Result<(), Error> {
        let response = body.decode(RemoveRaftVoterResponse::decode)?;
        check(response.error_code, response.error_message.as_deref())
    }
}
