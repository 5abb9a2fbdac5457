//! The running node as [`crate::supervisor`] and [`crate::metrics_endpoint`] use it.

use ottla_broker::Broker;
use ottla_machine::Machine;
use ottla_runtime::node::NodeHandle;

use crate::metrics::Snapshot;

/// The operations on a running node. Any thread may call them.
pub trait NodeControl: Send + Sync + 'static {
    /// Starts a clean shutdown.
    fn stop(&self);
    /// Why the node is not ready, or `None` if it is. Blocks until the node responds.
    fn unready(&self) -> Option<String>;
    /// The node's metrics, or `None` if it has stopped. Blocks until the node responds.
    fn snapshot(&self) -> Option<Snapshot>;
}

impl NodeControl for NodeHandle {
    fn stop(&self) {
        NodeHandle::stop(self);
    }

    fn unready(&self) -> Option<String> {
        let reason = self.inspect(Broker::unready_reason);
        reason
            .unwrap_or(Some("the node has stopped"))
            .or_else(|| (!self.is_ready()).then_some("the node is starting or stopping"))
            .map(str::to_owned)
            .or_else(|| self.closed_listener())
    }

    fn snapshot(&self) -> Option<Snapshot> {
        self.refresh_end_offsets();
        let mut snapshot = Snapshot::default();
        self.inspect_certificates(&mut snapshot);
        self.inspect(move |broker| {
            broker.inspect(&mut snapshot);
            snapshot
        })
    }
}
