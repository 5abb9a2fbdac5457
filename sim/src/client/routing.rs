//! Chooses the broker for each request: a partition's leader, a coordinator, or any broker.
//!
//! Like a real client, this one routes by cached metadata, and refreshes it after an error or a
//! lost connection. With a single broker there is nothing to choose.

use super::Client;
use super::connection::State;
use super::reader::Session;
use super::sending::{Attempt, Unsent, wait_unless};
use crate::environment::net::NodeId;
use crate::history::groups::{GroupRequest, GroupResponse};
use crate::history::{Reply, Request};
use crate::script::Place;

impl Client {
    /// The fetch session of the current connection.
    pub(super) fn session(&mut self) -> &mut Session {
        &mut self.connections[self.at].session
    }

    /// Chooses a connection and returns whether it can take a request now. Connects if necessary.
    fn select_at(&mut self, at: usize) -> bool {
        self.at = at;
        let room = self.max_in_flight();
        let connection = &mut self.connections[at];
        connection.is_awaited |= matches!(connection.state, State::Down { .. });
        matches!(connection.state, State::Up { .. })
            && connection.negotiated
            && !connection.draining
            && connection.in_flight.len() < room
    }

    /// The index of the connection to a broker.
    pub(super) fn connection_to(&self, node: NodeId) -> Option<usize> {
        self.connections.iter().position(|it| it.node == node)
    }

    /// As [`Client::select_at`], for a broker.
    pub(super) fn select(&mut self, node: NodeId) -> bool {
        let at = self.connection_to(node);
        self.select_at(at.expect("metadata names only brokers"))
    }

    /// Chooses any broker, another one each time: one of them may be cut off from the cluster.
    pub(super) fn select_any(&mut self) -> bool {
        let (home, count) = (self.home, self.connections.len());
        let is_idle = |at: &usize| {
            self.connections[*at].negotiated && self.connections[*at].in_flight.is_empty()
        };
        let idle = (home..home + count).map(|at| at % count).find(is_idle);
        let is_ready = self.select_at(home % count) || idle.is_some_and(|at| self.select_at(at));
        self.home += usize::from(is_ready && self.at == home % count);
        is_ready
    }

    /// Chooses the coordinator of a group or transactional id, or any broker if it is unknown.
    pub(super) fn select_coordinator(&mut self, key: &str) -> bool {
        match self.coordinators.get(key) {
            Some(node) => self.select(*node),
            None => self.select_any(),
        }
    }

    /// The leader of a partition, as far as this client knows.
    pub(super) fn leader(&self, place: Place) -> Option<NodeId> {
        match &self.connections[..] {
            [only] => Some(only.node),
            _ => self.topics.leader(place),
        }
    }

    /// Removes and returns the items whose partitions have another leader than the first one's.
    pub(super) fn split_by_leader<T>(
        &self,
        items: &mut Vec<T>,
        place: impl Fn(&T) -> Place,
    ) -> Vec<T> {
        let leader = items.first().and_then(|first| self.leader(place(first)));
        items
            .extract_if(.., |item| self.leader(place(item)) != leader)
            .collect()
    }

    /// Chooses the leader of a partition. A `raw` task goes to any broker if there is none.
    pub(super) fn reach_leader(&mut self, raw: bool, place: Option<Place>) -> Attempt<()> {
        if let Some(place) = place {
            if let Some(leader) = self.leader(place) {
                return wait_unless(self.select(leader));
            }
            self.topics.refresh(place.topic);
            if !raw {
                return Err(Unsent::NoLeader);
            }
        }
        wait_unless(self.select_any())
    }

    pub(super) fn learn_coordinator(&mut self, body: &Request, reply: &Reply) {
        if let Request::Group(GroupRequest::FindCoordinator { group }) = body
            && let Reply::Group(GroupResponse::FindCoordinator { error: 0, node }) = reply
        {
            self.coordinators.insert(group.clone(), NodeId(*node));
        }
    }

    /// The current connection is lost, so its broker may have been replaced in all its roles.
    pub(super) fn forget_routes(&mut self) {
        if self.connections.len() > 1 {
            let node = self.connections[self.at].node;
            self.coordinators
                .retain(|_, coordinator| *coordinator != node);
            self.topics.forget_leader(node);
            self.home += usize::from(self.home % self.connections.len() == self.at);
        }
    }
}
