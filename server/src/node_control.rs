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
    /// Whether the node is in the ISR of all its partitions. Blocks until the node responds.
    fn is_in_sync(&self) -> bool;
    /// The node's metrics, or `None` if it has stopped. Blocks until the node responds.
    fn snapshot(&self) -> Option<Snapshot>;
}

impl NodeControl for NodeHandle {
    fn stop(&self) {
        NodeHandle::stop(self);
    }

    fn unready(&self) -> Option<String> {
        let reason = self.inspect(Broker::unready_reason);
        let reason = reason
            .unwrap_or(Some("the node has stopped"))
            .or_else(|| (!self.is_ready()).then_some("the node is starting or stopping"));
        first_reason(reason, self.closed_listener())
    }

    fn is_in_sync(&self) -> bool {
        self.inspect(Broker::is_in_sync) == Some(true)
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

/// A full disk comes last, because `/readyz?ignore=full-disk` ignores that reason.
fn first_reason(of_broker: Option<&str>, closed_listener: Option<String>) -> Option<String> {
    let serious = of_broker.filter(|it| *it != Broker::FULL_DISK);
    let serious = serious.map(str::to_owned).or(closed_listener);
    serious.or_else(|| of_broker.map(str::to_owned))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn full_disk_does_not_hide_a_closed_listener() {
        let (full, closed) = (Some(Broker::FULL_DISK), Some("closed"));
        for (of_broker, listener, expected) in [
            (full, closed, closed),
            (full, None, full),
            (Some("fenced"), closed, Some("fenced")),
            (None, closed, closed),
            (None, None, None),
        ] {
            let found = first_reason(of_broker, listener.map(str::to_owned));
            assert_eq!(found.as_deref(), expected);
        }
    }
}
