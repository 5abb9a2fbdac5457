//! Connects the [failure detector](crate::failure_detector) to the peers and the controller.

use ottla_machine::{Effects, Now};

use crate::Broker;
use crate::failure_detector::{Probe, ProbeResult};
use crate::peers::PeerCall;

impl Broker {
    /// Whether a refused connection may be taken as proof that a process has ended.
    pub(super) fn trusts_refusals(&self) -> bool {
        let start = self.start.as_ref();
        start.is_some_and(|it| it.settings.is("broker.fast.failover.enable"))
    }

    /// Monitors the brokers of the current image, if this node can become the active controller.
    pub(super) fn monitor_brokers(&mut self, now: Now) {
        let is_controller = self.start.as_ref().is_some_and(|it| it.quorum.controller);
        if is_controller && self.trusts_refusals() {
            let own = self.front_mut().context.config.node_id;
            self.detector.on_image(now.mono, own, &self.image);
        }
    }

    /// Reports the heartbeats that have arrived, and sends the probes that are due.
    pub(super) fn probe_brokers(&mut self, now: Now) {
        while let Some((broker, conn)) = self.front_mut().context.heartbeats.pop_front() {
            self.detector.on_heartbeat(now.mono, broker, conn);
        }
        for probe in self.detector.due_probes(now.mono) {
            let to = probe.address.clone();
            self.peers_mut().send(now, &to, PeerCall::Probe(probe));
        }
    }

    pub(super) fn on_probed(
        &mut self,
        now: Now,
        probe: &Probe,
        result: ProbeResult,
        fx: &mut Effects<Broker>,
    ) {
        if self.detector.on_probed(now.mono, probe, result) {
            self.metadata_node_mut()
                .fence_dead_broker(now, probe.broker, probe.broker_epoch, fx);
        }
    }
}
