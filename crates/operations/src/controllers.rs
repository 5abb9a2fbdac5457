//! Admin calls through a controller listener (KIP-919), for a cluster whose brokers reject clients.
//! A controller serves no Metadata, so each call goes to the client's bootstrap address.

use ottla_client::admin::{Body, Operation, Request, Route};
use ottla_client::{Error, TopicPartition};
use ottla_protocol::messages::{DescribeClusterRequest, DescribeClusterResponse};

/// DescribeCluster's `endpoint_type` for controllers.
const CONTROLLERS: i8 = 2;

/// The active controller, as another controller reports it.
#[derive(Clone, Debug, Default)]
pub struct Active {
    /// The id of its cluster.
    pub cluster_id: String,
    /// Its node id.
    pub id: i32,
    /// Its address as `HOST:PORT`, unless the quorum has no leader.
    pub address: Option<String>,
}

/// Finds the active controller, without retries.
#[derive(Clone, Copy, Debug)]
pub struct FindActive;

impl Operation for FindActive {
    type Output = Active;
    const ATTEMPTS_ONCE: bool = true;

    fn describe(&self) -> String {
        "find the active controller".into()
    }

    fn route(&self) -> Route {
        Route::Bootstrap
    }

    fn request(&self, _: &[TopicPartition], _: i32) -> Box<dyn Request> {
        Box::new(DescribeClusterRequest {
            endpoint_type: CONTROLLERS,
            ..DescribeClusterRequest::default()
        })
    }

    fn read(&self, body: &Body, output: &mut Active) -> Result<(), Error> {
        let response = body.decode(DescribeClusterResponse::decode)?;
        if response.error_code != 0 {
            let detail = response.error_message.as_deref();
            return Err(Error::kafka("", response.error_code, detail));
        }
        let id = response.controller_id;
        let active = response.brokers.iter().find(|it| it.broker_id == id);
        *output = Active {
            cluster_id: response.cluster_id.to_string(),
            id,
            address: active.map(|it| match it.host.contains(':') {
                true => format!("[{}]:{}", it.host, it.port),
                false => format!("{}:{}", it.host, it.port),
            }),
        };
        Ok(())
    }
}

/// Sends a call to the bootstrap address, instead of the broker that it concerns.
#[derive(Clone, Debug)]
pub struct Direct<O>(pub O);

impl<O: Operation> Operation for Direct<O> {
    type Output = O::Output;
    const WRITES: bool = O::WRITES;

    fn describe(&self) -> String {
        self.0.describe()
    }

    fn route(&self) -> Route {
        Route::Bootstrap
    }

    fn request(&self, partitions: &[TopicPartition], timeout_ms: i32) -> Box<dyn Request> {
        self.0.request(partitions, timeout_ms)
    }

    fn read(&self, body: &Body, output: &mut Self::Output) -> Result<(), Error> {
        self.0.read(body, output)
    }
}
