//! The node's side of `/metrics` and `/readyz`.

use std::sync::Arc;

use ottla_machine::{Inspect, Now};

use super::NodeState;
use super::metrics::partitions::{self, Reporter};
use super::metrics::{cluster, lag};
use crate::Broker;
use crate::peers::PeerCall;
use crate::state::cluster::inter_broker_endpoint;

impl Broker {
    /// The reason of a node that is ready for everything but writes.
    pub const FULL_DISK: &str = "a log directory is full; free disk space to resume writes";

    /// Why clients should use other nodes for now, or `None` if this node is ready.
    pub fn unready_reason(&self) -> Option<&'static str> {
        let is_starting = matches!(
            self.state,
            NodeState::New | NodeState::Booting(_) | NodeState::Opening
        );
        if is_starting && !self.quorum_contact.is_connected() {
            return Some(
                "the node is starting and has not reached the controller quorum yet; if this \
                 persists, check that a majority of the controllers is running and reachable",
            );
        }
        let (NodeState::Serving, Some(front)) = (&self.state, &self.front) else {
            return Some("the node is starting or stopping");
        };
        let config = &front.context.config;
        let is_broker = !config.listeners.is_empty();
        let is_connected = self.quorum_contact.is_connected();
        if self.is_metadata_dir_stalled() {
            Some("the directory of the metadata log is stalled; check its disk")
        } else if !is_connected {
            Some(
                "the node has lost contact with the controller quorum; check that a majority of \
                 the controllers is running and reachable",
            )
        } else if self.rejects_clients() {
            Some("the broker cannot update its metadata; check its disk and its network")
        } else if is_broker && self.image.broker(config.node_id).is_none_or(|it| it.fenced) {
            Some("the broker is fenced; check that its heartbeats reach the active controller")
        } else if self.shard.is_full() {
            Some(Broker::FULL_DISK)
        } else {
            None
        }
    }

    /// Whether the node is in the ISR of all its partitions that have a leader. A replica that a
    /// reassignment is adding does not count, because a restart has not taken it out of the ISR.
    pub fn is_in_sync(&self) -> bool {
        let Some(front) = &self.front else {
            return false;
        };
        let node = &front.context.config.node_id;
        let partitions = self.image.topics().flat_map(|it| &it.partitions);
        partitions
            .filter(|it| 0 <= it.leader.0)
            .filter(|it| it.replicas.contains(node) && !it.adding.contains(node))
            .all(|it| it.isr.contains(node))
    }

    /// How many [`RefreshEndOffsets`](crate::BrokerCommand::RefreshEndOffsets) commands the node
    /// has received.
    pub fn end_offset_refreshes(&self) -> u64 {
        self.end_offsets.refreshes()
    }

    /// Whether a refresh has started and ended since [`Broker::end_offset_refreshes`] returned
    /// `before`.
    pub fn has_refreshed_end_offsets(&self, before: u64) -> bool {
        self.end_offsets.refreshes() > before && !self.end_offsets.is_waiting()
    }

    pub(super) fn refresh_end_offsets(&mut self, now: Now) {
        let Some(front) = &self.front else { return };
        let config = Arc::clone(&front.context.config);
        let wanted = lag::consumed_partitions(&self.shard, &self.image);
        for request in self
            .end_offsets
            .refresh(now.mono, config.node_id, &self.image, &wanted)
        {
            match inter_broker_endpoint(&config, &self.image, request.leader) {
                Some(at) => self
                    .peers_mut()
                    .send(now, &at, PeerCall::EndOffsets(request)),
                None => self
                    .end_offsets
                    .on_response(now.mono, request.leader, Vec::new()),
            }
        }
    }

    /// Reports the metrics that neither the front nor the shard can compute alone.
    pub(super) fn inspect_cluster(&self, out: &mut dyn Inspect) {
        let (Some(metadata), Some(front)) = (&self.metadata_node, &self.front) else {
            return;
        };
        let is_active_controller = metadata.leads();
        cluster::inspect(metadata.committed(), is_active_controller, out);
        let connected = self.quorum_contact.is_connected();
        out.gauge("ottla_quorum_connected", &[], i64::from(connected));
        self.clock.inspect(out);
        out.counter("ottla_metadata_repairs_total", &[], metadata.repairs());
        lag::inspect(&self.shard, &self.image, &self.end_offsets, out);
        // This includes directories that failed at startup, which the shard never sees.
        let offline = front.context.log_dirs.len().saturating_sub(self.dirs.len());
        out.gauge("ottla_log_dirs_offline", &[], offline as i64);
        out.gauge(
            "ottla_log_dirs_stalled",
            &[],
            self.stalls.stalled().count() as i64,
        );
        // A starting node replays old metadata, in which it may still be a leader.
        if !matches!(self.state, NodeState::Serving | NodeState::HandingOver(_)) {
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
