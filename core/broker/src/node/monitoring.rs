//! The node's side of `/metrics` and `/readyz`.

use ottla_machine::Inspect;

use super::Life;
use crate::Broker;
use crate::metrics::partitions::Reporter;
use crate::metrics::{cluster, partitions};

impl Broker {
    /// Reports the metrics that neither the front nor the shard can compute alone.
    pub(super) fn inspect_cluster(&self, out: &mut dyn Inspect) {
        let (Some(metadata), Some(front)) = (&self.metadata_node, &self.front) else {
            return;
        };
        let is_active_controller = metadata.leads();
        cluster::inspect(metadata.committed(), is_active_controller, out);
        // This includes directories that failed at startup, which the shard never sees.
        let offline = front.context.log_dirs.len().saturating_sub(self.dirs.len());
        out.gauge("ottla_log_dirs_offline", &[], offline as i64);
        // A starting node replays old metadata, in which it may still be a leader.
        if !matches!(self.life, Life::Serving | Life::HandingOver(_)) {
            return;
        }
        let config = &front.context.config;
        let reporter = Reporter {
            node: config.node_id,
            is_active_controller,
            statics: &config.statics,
        };
        partitions::inspect(&self.image, reporter, out);
    }
}
