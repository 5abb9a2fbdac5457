//! Shutdown: hands over leadership, completes pending requests, leaves the cluster, closes the logs
//! and writes the clean shutdown marker. The states are listed in `node`.

use std::time::Duration;

use ottla_log::Rewrite;
use ottla_machine::{Effects, Name, Now, Owner, Time, sometimes};
use ottla_metadata::Broker as Registered;

use super::NodeState;
use crate::Broker;
use crate::front::messages::{BrokerReply, StopReason};
use crate::limits;
use crate::log_dirs::boot::{BOOT, clean_shutdown};
use crate::metadata_node::MetadataNode;

/// The first sequence number for writing the markers. The boot uses smaller ones.
const MARK: u64 = 1 << 32;

/// Whether a broker has shut down cleanly. One that has crashed or is starting may lead again.
fn has_stopped(broker: &Registered) -> bool {
    broker.fenced && broker.in_controlled_shutdown
}

impl Broker {
    pub(super) fn on_stop(&mut self, now: Now, by: Time, fx: &mut Effects<Broker>) {
        self.stop_by = Some(by);
        let early = matches!(
            self.state,
            NodeState::New | NodeState::Booting(_) | NodeState::Opening
        );
        sometimes!(fx, "the broker was stopped before it served", if early);
        match self.state {
            NodeState::New | NodeState::Booting(_) => {
                self.end(StopReason::Requested { clean: false }, fx)
            }
            NodeState::Opening => {
                self.front_mut().stop();
                self.leave(now, fx);
            }
            NodeState::Serving if self.others().any(|it| !has_stopped(it)) => {
                self.state = NodeState::HandingOver(
                    self.stage_deadline(now, limits::CONTROLLED_SHUTDOWN_MS),
                );
                self.metadata_node_mut().leave(now, fx);
            }
            NodeState::Serving => self.stop_serving(now, fx),
            _ => {}
        }
    }

    /// The other brokers of the cluster.
    fn others(&self) -> impl Iterator<Item = &Registered> {
        let own = self.front.as_ref().map(|it| it.context.config.node_id);
        let brokers = self.image.brokers().map(AsRef::as_ref);
        brokers.filter(move |it: &&Registered| Some(it.id) != own)
    }

    /// Whether all other brokers have stopped or are stopping. None can take over leadership then,
    /// and the quorum is about to lose its majority.
    fn is_last(&self) -> bool {
        let mut others = self.others().peekable();
        others.peek().is_some() && others.all(|it| it.in_controlled_shutdown)
    }

    /// Whether all brokers, including this one, are in controlled shutdown.
    fn all_stop(&self) -> bool {
        let mut brokers = self.image.brokers();
        self.is_last() && brokers.all(|it| it.in_controlled_shutdown)
    }

    /// Whether other brokers depend on this controller, for example to learn that all are stopping.
    fn has_dependents(&self) -> bool {
        let leads = self.metadata_node.as_ref().is_some_and(MetadataNode::leads);
        let front = self.front.as_ref();
        leads && front.is_some_and(|it| it.context.connections.has_brokers())
    }

    pub(super) fn stop_serving(&mut self, now: Now, fx: &mut Effects<Broker>) {
        self.front_mut().stop();
        let has_pending_responses = self.front_mut().has_pending_responses();
        sometimes!(fx, "a shutdown waited for pending requests", if has_pending_responses);
        let is_alone = self.image.brokers().count() < 2;
        let most_ms = match is_alone {
            true => limits::PENDING_REQUESTS_MS,
            false if self.all_stop() => limits::PENDING_REQUESTS_ALL_STOPPING_MS,
            false => limits::PENDING_REQUESTS_IN_CLUSTER_MS,
        };
        self.state = NodeState::CompletingRequests(self.stage_deadline(now, most_ms));
    }

    /// The deadline of one shutdown stage. Half of the remaining time is reserved for closing the
    /// logs.
    fn stage_deadline(&self, now: Now, most_ms: i64) -> Time {
        let left = self
            .stop_by
            .map_or(Duration::MAX, |by| by.since(now.mono) / 2);
        now.mono.after_ms(most_ms).min(now.mono.after(left))
    }

    /// Moves to the next shutdown stage when the current one has completed or timed out.
    pub(super) fn poll_shutdown(&mut self, now: Now, fx: &mut Effects<Broker>) {
        if let NodeState::HandingOver(until) = self.state
            && (until <= now.mono || (self.all_stop() && !self.has_dependents()))
        {
            self.stop_serving(now, fx);
        }
        if let NodeState::CompletingRequests(until) = self.state
            && (!self.front_mut().has_pending_responses() || until <= now.mono)
        {
            self.front_mut().give_up();
            self.state = NodeState::Draining(self.stage_deadline(now, limits::DRAINING_MS));
        }
        if let NodeState::Draining(until) = self.state
            && (self.front_mut().has_no_clients() || until <= now.mono)
        {
            self.leave(now, fx);
        }
        if let NodeState::Leaving(until) = self.state
            && until <= now.mono
        {
            self.leave(now, fx);
        }
        self.poll_marking(fx);
    }

    /// Requests permission to shut down. A second request leaves without waiting for it.
    fn leave(&mut self, now: Now, fx: &mut Effects<Broker>) {
        self.state = NodeState::Leaving(self.stage_deadline(now, limits::LEAVING_MS));
        self.metadata_node_mut().leave(now, fx);
        if self.is_last() {
            self.metadata_node_mut().leave(now, fx);
        }
    }

    /// Writes the clean shutdown markers if everything has closed cleanly.
    pub(super) fn on_closed(&mut self, fx: &mut Effects<Broker>) {
        let epoch = self.metadata_node_mut().broker_epoch();
        let is_broker = !self.front_mut().context.config.listeners.is_empty();
        let is_clean = matches!(self.state, NodeState::Closing { clean: true });
        if !is_clean || (epoch < 0 && is_broker) {
            sometimes!(fx, "a stop was not clean");
            return self.end(StopReason::Requested { clean: false }, fx);
        }
        self.state = NodeState::Closed;
        self.poll_marking(fx);
    }

    fn poll_marking(&mut self, fx: &mut Effects<Broker>) {
        if matches!(self.state, NodeState::Closed) && !self.last_run.is_writing() {
            self.mark(0, fx);
        }
    }

    /// Writes the next directory's marker. The metadata directory comes last, because no marker
    /// counts without its own.
    pub(super) fn mark(&mut self, marked: usize, fx: &mut Effects<Broker>) {
        let owner = Owner {
            part: BOOT,
            slot: 0,
            generation: 0,
        };
        let Some((dir, _)) = self.dirs.iter().rev().nth(marked).copied() else {
            return self.end(StopReason::Requested { clean: true }, fx);
        };
        let name = Name::new(clean_shutdown::FILE).expect("the broker's file names are valid");
        let bytes = clean_shutdown::print(self.metadata_node_mut().broker_epoch()).into();
        let rewrite = Rewrite::begin(
            owner,
            MARK + marked as u64 * Rewrite::SEQS,
            dir,
            name,
            bytes,
            &mut self.names,
            fx,
        );
        self.state = NodeState::Marking(marked, rewrite);
    }

    pub(super) fn end(&mut self, cause: StopReason, fx: &mut Effects<Broker>) {
        if matches!(self.state, NodeState::Ended) {
            return;
        }
        self.state = NodeState::Ended;
        fx.reply(BrokerReply::Stopped(cause));
    }
}
