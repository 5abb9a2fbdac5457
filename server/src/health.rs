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

/// What a probe requires of a ready node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Check {
    /// The replicas of a partition fill their disks together, and clients must still find a node
    /// to read and delete records.
    ignores_full_disk: bool,
    /// A rolling restart must not stop the next node before this one has caught up.
    requires_sync: bool,
}

impl Check {
    /// Reads the query of `/readyz`. A misspelled condition must not pass as a weaker check.
    pub(crate) fn parse(query: &str) -> Option<Check> {
        let mut check = Check::default();
        for parameter in query.split('&') {
            match parameter.split_once('=') {
                Some(("ignore", "full-disk")) => check.ignores_full_disk = true,
                Some(("require", "in-sync")) => check.requires_sync = true,
                Some(("ignore" | "require", _)) => return None,
                _ => {}
            }
        }
        Some(check)
    }

    fn unready(self, node: &dyn NodeControl) -> Option<String> {
        let is_ignored = |reason: &str| self.ignores_full_disk && reason == Broker::FULL_DISK;
        node.unready().filter(|it| !is_ignored(it)).or_else(|| {
            let why = "some of the broker's replicas have not rejoined their ISR yet";
            (self.requires_sync && !node.is_in_sync()).then(|| why.to_owned())
        })
    }
}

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

    /// Why the node is not ready, or `None` if it is.
    pub(crate) async fn unready(&self, check: Check) -> Result<Option<String>, Unresponsive> {
        let Health { node, querying } = self.clone();
        let query = async {
            let guard = querying.lock_owned().await;
            tokio::task::spawn_blocking(move || {
                let _guard = guard;
                check.unready(&*node)
            })
            .await
        };
        match tokio::time::timeout(TIMEOUT, query).await {
            Ok(Ok(reason)) => Ok(reason),
            _ => Err(Unresponsive),
        }
    }
}
