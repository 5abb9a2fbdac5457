//! Connects the applications to the network, the event queue, the history and the observer. They
//! replace the model clients until they have finished, and the final clients then check the logs.

use super::{Phase, World};
use crate::application::{Applications, Wire};
use crate::client::{Act, Recorder};
use crate::environment::agenda::{Occasion, ScheduledEvent};
use crate::environment::net::{ClientSocketEvent, NodeId};
use crate::history::Seen;
use crate::history::fault_log::{Entry, Slow};
use crate::history::ledger::Ledger;
use crate::oracle::node::liveness;
use crate::script::{Nanos, Trigger};
use crate::world::trace::Lane;

impl World {
    pub(super) fn start_applications(&mut self, is_traced: bool) {
        self.applications = Applications::new(&self.script, is_traced);
        if self.applications.is_some() {
            for application in &self.script.applications {
                let event = ScheduledEvent::Client(application.id);
                self.env.agenda.at(0, event);
            }
        }
    }

    /// Runs an application after a network event, or else after its timer.
    pub(super) fn run_application(&mut self, id: u32, event: Option<&ClientSocketEvent>) {
        if !self.applications.as_ref().is_some_and(|it| it.has(id)) {
            return;
        }
        if let Some(ClientSocketEvent::Received(_, bytes)) = event {
            self.hash.bytes(bytes);
        }
        if let Some(event) = event {
            self.record_traffic(id, |recorder, _| recorder.on_net(event));
        }
        let (net, ctx) = self.env.network(self.now);
        let mut wire = Wire {
            net,
            ctx,
            log: Default::default(),
        };
        let applications = self.applications.as_mut().expect("it has the id");
        applications.on_event(id, event, self.clock.wall(self.now), &mut wire);
        let log = wire.log;
        if let Some(until) = log.delayed_until {
            let what = Slow::Client(id);
            self.fault_log.record(self.now, Entry::Late { what, until });
        }
        for (node, sites) in log.sites {
            self.on_sites(node, sites);
        }
        let now = self.now;
        for (key, node, link, bytes) in log.requests {
            self.record_traffic(id, |recorder, ledger| {
                vec![recorder.on_request((id, node, link), now, &bytes, ledger)]
            });
            let occasion = Occasion::new(node, node, Some(link));
            self.trigger(Trigger::Request(key.code()), occasion);
        }
        for link in log.abandoned {
            self.record_traffic(id, |recorder, _| recorder.on_abandoned(link));
        }
        self.take_findings();
    }

    fn record_traffic(
        &mut self,
        id: u32,
        decode: impl FnOnce(&mut Recorder, &mut Ledger) -> Vec<Act>,
    ) {
        if let Some(oracles) = &mut self.oracles {
            for act in decode(&mut self.recorder, &mut oracles.ledger) {
                self.record(id, act);
            }
        }
    }

    pub(super) fn show_applications(&mut self, node: NodeId, seen: &Seen<'_>) {
        if let (Some(applications), Seen::Cluster(event)) = (&self.applications, seen)
            && self.phase < Phase::Checking
        {
            applications.on_cluster(self.now, event, &self.observer, self.view(node).media);
            self.take_findings();
        }
    }

    /// Whether the healing phase must wait for applications.
    pub(super) fn awaits_applications(&mut self) -> bool {
        let is_new = |it: &Applications| !it.is_healed() && self.is_whole();
        let has_healed = self.applications.as_ref().is_some_and(is_new);
        let Some(applications) = &mut self.applications else {
            return false;
        };
        if has_healed {
            applications.on_healed(self.now);
            self.patience = Nanos::MAX;
        }
        let is_over = applications.is_over(self.now);
        if is_over {
            self.patience = self.patience.min(self.now + liveness::HEALING);
        }
        self.take_findings();
        !is_over || self.phase == Phase::Over
    }

    fn take_findings(&mut self) {
        let findings = self.applications.as_ref().map(Applications::take_findings);
        let (lines, violation) = findings.unwrap_or_default();
        for (id, line) in lines {
            self.trace(Lane::Client(id), || line);
        }
        // After a loss that the cluster does not tolerate, the committed logs are unknown.
        if !self.is_tolerated() {
            self.phase = Phase::Over;
        } else if let Some(violation) = violation {
            self.fail(violation);
        }
    }
}
