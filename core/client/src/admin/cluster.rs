//! Admin calls for brokers.

use ottla_protocol::messages::*;
use serde::{Deserialize, Serialize};

use super::batch::{Batched, Entries, batched_calls};
use super::destinations::{Target, metadata};
use super::operation::{Operation, check, for_broker};
use crate::cluster::{Body, Request};
use crate::error::Error;
use crate::offsets::TopicPartition;

batched_calls! {
    ProbeBrokers: i32 => ClusterDescription,
}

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

/// Contacts brokers at their advertised addresses, without retries. The value is the cluster as
/// the broker at that address describes it.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ProbeBrokers {
    /// The brokers.
    pub brokers: Vec<i32>,
}

impl Batched for ProbeBrokers {
    type Key = i32;
    type Value = ClusterDescription;
    const ATTEMPTS_ONCE: bool = true;

    fn describe(&self, node: &i32) -> String {
        format!("reach broker {node}")
    }

    fn keys(&self) -> Vec<i32> {
        self.brokers.clone()
    }

    fn target(&self, node: &i32) -> Target {
        Target::Broker(*node)
    }

    fn request(&self, _: &[i32], _: i32) -> Box<dyn Request> {
        metadata(Some(&[]))
    }

    fn read(&self, body: &Body, _: &[i32]) -> Result<Entries<Self>, Error> {
        let mut cluster = ClusterDescription::default();
        DescribeCluster {}.read(body, &mut cluster)?;
        for_broker(body, cluster)
    }
}

/// Lists the brokers that are registered but not running, sorted by id (KIP-1073). Before Kafka
/// 4.0, it fails with `UNSUPPORTED_VERSION`.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ListFencedBrokers {}

impl Operation for ListFencedBrokers {
    type Output = Vec<BrokerDescription>;

    fn describe(&self) -> String {
        "list the fenced brokers".into()
    }

    fn request(&self, _: &[TopicPartition], _: i32) -> Box<dyn Request> {
        Box::new(DescribeClusterRequest {
            include_fenced_brokers: true,
            ..DescribeClusterRequest::default()
        })
    }

    fn read(&self, body: &Body, output: &mut Self::Output) -> Result<(), Error> {
        let response = body.decode(DescribeClusterResponse::decode)?;
        check(response.error_code, response.error_message.as_deref())?;
        let fenced = response.brokers.iter().filter(|it| it.is_fenced);
        output.extend(fenced.map(|it| BrokerDescription {
            id: it.broker_id,
            host: it.host.to_string(),
            port: it.port,
            rack: it.rack.as_deref().map(String::from),
        }));
        output.sort();
        Ok(())
    }
}

/// Removes the registration of a broker that has stopped for good. It does not move its replicas.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct UnregisterBroker {
    /// The node id.
    pub id: i32,
}

impl Operation for UnregisterBroker {
    type Output = ();
    const WRITES: bool = true;

    fn describe(&self) -> String {
        format!("unregister broker {}", self.id)
    }

    fn request(&self, _: &[TopicPartition], _: i32) -> Box<dyn Request> {
        Box::new(UnregisterBrokerRequest { broker_id: self.id })
    }

    fn read(&self, body: &Body, (): &mut ()) -> Result<(), Error> {
        let response = body.decode(UnregisterBrokerResponse::decode)?;
        check(response.error_code, response.error_message.as_deref())
    }
}
