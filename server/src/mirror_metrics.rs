//! Serves the metrics and the probes of `ottla mirror --metrics`, with the endpoint of a node.

use std::sync::Arc;
use std::thread;

use ottla_cli::{Error, Result};
use ottla_operations::mirror::Metrics;
use ottla_runtime::address::Address;
use ottla_runtime::node::Failure;
use tokio::runtime::Builder;
use tokio::task::LocalSet;

use crate::metrics::Snapshot;
use crate::metrics_endpoint;
use crate::node_control::NodeControl;
use crate::supervisor::bind_metrics;

impl NodeControl for Metrics {
    fn stop(&self) {
        unreachable!("only a supervisor stops a node, and a mirror handles its own signals");
    }

    fn unready(&self) -> Option<String> {
        (!self.is_copying()).then(|| "the mirror is starting, or resuming after an error".into())
    }

    fn is_in_sync(&self) -> bool {
        // A mirror has no replicas.
        true
    }

    fn snapshot(&self) -> Option<Snapshot> {
        let mut snapshot = Snapshot::default();
        self.inspect(&mut snapshot);
        Some(snapshot)
    }
}

/// See [`ottla_cli::ServeMetrics`].
pub(crate) fn serve(address: Address, metrics: Metrics) -> Result<Address> {
    let (listener, bound) = match bind_metrics(&(address, "--metrics".into())) {
        Ok(bound) => bound,
        Err(Failure::Misuse(why)) => return Err(Error::usage(why)),
        Err(Failure::Broken(why)) => return Err(Error::failed(why)),
    };
    let start = || {
        let runtime = Builder::new_current_thread().enable_all().build()?;
        let listener = runtime.block_on(async { tokio::net::TcpListener::from_std(listener) })?;
        thread::Builder::new()
            .name("ottla-metrics".into())
            .spawn(move || {
                let endpoint = metrics_endpoint::serve(listener, Arc::new(metrics), None);
                LocalSet::new().block_on(&runtime, endpoint);
            })
    };
    start().map_err(|why| Error::failed(why).within("cannot start the metrics endpoint"))?;
    Ok(bound)
}
