//! Connects the mirrors of standby topics to the network, the event queue and the observer.

use super::{Phase, World};
use crate::client::Client;
use crate::environment::agenda::ScheduledEvent;
use crate::environment::net::{ClientSocketEvent, NodeId};
use crate::history::Seen;
use crate::readers::observer::ClusterEvent;
use crate::standby::{Network, OPERATOR, Standbys, Surroundings};

impl World {
    pub(super) fn start_standbys(&mut self) {
        self.standbys = Standbys::new(&self.script);
        self.wake_standbys();
    }

    /// Runs them after a network event, or else after their timer.
    pub(super) fn run_standbys(&mut self, client: u32, event: Option<&ClientSocketEvent>) {
        if !(self.standbys.as_ref()).is_some_and(|it| it.has(client) && !it.is_over()) {
            return;
        }
        if let Some(ClientSocketEvent::Received(_, bytes)) = event {
            self.hash.bytes(bytes);
        }
        let is_tolerated = self.is_tolerated();
        let around = Surroundings {
            script: &self.script,
            observer: &self.observer,
            wall_ms: self.clock.wall(self.now),
            is_quiet: self.phase != Phase::Faulty && self.clients.iter().all(Client::is_idle),
        };
        let (net, ctx) = self.env.network(self.now);
        let network = &mut Network { net, ctx };
        let standbys = self.standbys.as_mut().expect("the client is one of them");
        standbys.awake.take_if(|at| *at <= self.now);
        // After a loss that the nodes do not tolerate, the committed logs are unknown.
        if !is_tolerated {
            return standbys.stop(network);
        }
        let verdict = standbys.run(network, event.map(|it| (client, it)), &around);
        if let Some(oracles) = &mut self.oracles {
            for (topic, index, start) in standbys.pending_starts() {
                oracles.ledger.give_up(topic, index, start);
            }
            if let Some(partition) = standbys.transacted(&around) {
                oracles.ledger.add_to_transaction(partition);
            }
        }
        if standbys.is_over() && standbys.has_reached_mark() {
            self.reached("a mirror reached a mark, and its topics were promoted");
        }
        match verdict {
            Ok(()) => self.wake_standbys(),
            Err(violation) => self.fail(violation),
        }
    }

    fn wake_standbys(&mut self) {
        let Some(standbys) = &mut self.standbys else {
            return;
        };
        let due = standbys.wake_at().map(|at| at.max(self.now));
        if let Some(at) = due.filter(|at| standbys.awake.is_none_or(|known| *at < known)) {
            standbys.awake = Some(at);
            self.schedule(at, ScheduledEvent::Client(OPERATOR));
        }
    }

    pub(super) fn show_standbys(&mut self, node: NodeId, seen: &Seen<'_>) {
        if let Seen::Cluster(ClusterEvent::Committed(partition, batches)) = seen
            && self.is_tolerated()
            && let Some(mut standbys) = self.standbys.take()
        {
            let truth = (&*self.script, &self.observer);
            let verdict = standbys.on_committed(truth, *partition, batches, self.view(node).media);
            self.standbys = Some(standbys);
            if let Err(violation) = verdict {
                self.fail(violation);
            }
        }
    }

    /// What the standby topics wait for, if anything.
    pub(super) fn pending_standbys(&self) -> Option<String> {
        self.standbys.as_ref()?.pending(&Surroundings {
            script: &self.script,
            observer: &self.observer,
            wall_ms: self.clock.wall(self.now),
            is_quiet: false,
        })
    }
}
