//! Queries the broker thread for the probes and for systemd's watchdog. That thread never waits for
//! a disk and does long work in slices, so it responds during a recovery and during a disk stall.

use std::sync::Arc;
use std::time::Duration;

use ottla_broker::Broker;
use tokio::sync::Mutex;

use crate::node_control::NodeControl;

/// How long the broker thread may take to respond.
const TIMEOUT: Duration = Duration::from_secs(3);

/// The broker thread has not responded in time.
pub(crate) struct Unresponsive;

#[derive(Clone)]
pub(crate) struct Health {
    node: Arc<dyn NodeControl>,
    /// Held during a query, so that a hung node blocks only one thread.
    querying: Arc<Mutex<()>>,
}

impl Health {
    pub(crate) fn new(node: Arc<dyn NodeControl>) -> Health {
        Health {
            node,
            querying: Arc::default(),
        }
    }

    /// Like [`Health::unready`], but accepts a full disk. The replicas of a partition fill their
    /// disks together, and clients must still find a node to read and delete records.
    pub(crate) async fn unready_for_reads(&self) -> Result<Option<String>, Unresponsive> {
        Ok(self.unready().await?.filter(|it| it != Broker::FULL_DISK))
    }

    /// Why the node is not ready, or `None` if it is.
    pub(crate) async fn unready(&self) -> Result<Option<String>, Unresponsive> {
        let Health { node, querying } = self.clone();
        let query = async {
            let guard = querying.lock_owned().await;
            tokio::task::spawn_blocking(move || {
                let _guard = guard;
                node.unready()
            })
            .await
        };
        match tokio::time::timeout(TIMEOUT, query).await {
            Ok(Ok(reason)) => Ok(reason),
            _ => Err(Unresponsive),
        }
    }
}
