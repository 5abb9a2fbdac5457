//! Connects the applications to the network, the event queue and the observer. A run with
//! applications has no model clients, and ends when the applications have finished.

use super::{Phase, World};
use crate::application::{Applications, Wire};
use crate::environment::agenda::{Occasion, ScheduledEvent};
use crate::environment::net::{ClientSocketEvent, NodeId};
use crate::history::Seen;
use crate::oracle::Oracles;
use crate::script::{Nanos, Trigger};
use crate::world::trace::Lane;

impl World {
    pub(super) fn start_applications(&mut self, is_traced: bool) {
        self.applications = Applications::new(&self.script, is_traced);
        if self.applications.is_some() {
            self.oracles = Some(Oracles::for_applications(&self.script));
            for application in &self.script.applications {
                let event = ScheduledEvent::Client(application.id);
                self.env.agenda.at(0, event);
            }
        }
    }

    /// Runs an application after a network event, or else after its timer.
    pub(super) fn run_application(&mut self, id: u32, event: Option<&ClientSocketEvent>) {
        let Some(applications) = &mut self.applications else {
            return;
        };
        if let Some(ClientSocketEvent::Received(_, bytes)) = event {
            self.hash.bytes(bytes);
        }
        let (net, air) = self.env.air(self.now);
        let mut wire = Wire {
            net,
            air,
            requests: Vec::new(),
            sites: Vec::new(),
        };
        applications.on_event(id, event, self.clock.wall(self.now), &mut wire);
        let Wire {
            requests, sites, ..
        } = wire;
        for (node, sites) in sites {
            self.on_sites(node, sites);
        }
        for (key, node, link) in requests {
            self.counts.sent += 1;
            let occasion = Occasion::new(node, node, Some(link));
            self.trigger(Trigger::Request(key.code()), occasion);
        }
        self.take_findings();
    }

    pub(super) fn show_applications(&mut self, node: NodeId, seen: &Seen<'_>) {
        if let (Some(applications), Seen::Cluster(event)) = (&self.applications, seen) {
            applications.on_cluster(self.now, event, &self.observer, self.view(node).media);
            self.take_findings();
        }
    }

    /// Replaces the phases after the faults.
    pub(super) fn await_applications(&mut self) {
        let is_new = |it: &Applications| !it.is_healed() && self.is_whole();
        let has_healed = self.applications.as_ref().is_some_and(is_new);
        let is_tolerated = self.is_tolerated();
        let Some(applications) = &mut self.applications else {
            return;
        };
        if has_healed {
            applications.on_healed(self.now);
            self.patience = Nanos::MAX;
        }
        if !is_tolerated || applications.is_over(self.now) {
            self.phase = Phase::Over;
        }
        self.take_findings();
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
