//! An operator who removes and adds the voters of a dynamic quorum (KIP-853).
//!
//! These requests name directory ids, so the simulation sends them itself and ignores the
//! responses. The `quorum` oracle checks their effects. After the faults, the operator adds the
//! removed voters again.

use bytes::Bytes;
use ottla_machine::NodeId;
use ottla_protocol::messages::add_raft_voter_request::Listener;
use ottla_protocol::messages::{AddRaftVoterRequest, RemoveRaftVoterRequest};
use ottla_protocol::{ApiKey, Uuid, request};

use super::{Phase, World};
use crate::net::{CONTROLLER_PORT, ClientSocketEvent, LISTENERS};
use crate::on_disk;
use crate::script::SECOND;
use crate::security::accounts;
use crate::security::login::PipelinedLogin;
use crate::topology::{host, index};

/// The operator's id on the network.
pub(super) const OPERATOR: u32 = 1 << 22;

impl World {
    /// Asks the controller to remove this node from the voters, or to add it if it is not one.
    pub(super) fn change_voter(&mut self, id: NodeId) {
        let (topology, observer) = (&self.script.topology, &self.observer);
        let Some((controller, ..)) = observer.controller else {
            return;
        };
        let has_lost = topology.ids().any(|it| observer.has_lost_metadata(it));
        let voter = observer.metadata.voters.iter().find(|(it, _)| *it == id);
        let frame = match (voter, on_disk::directory_id(self.view(id).media)) {
            (Some((_, Some(directory))), _) if !has_lost => remove_voter(id, *directory),
            (None, Some(directory))
                if topology.dynamic_quorum && topology.node(id).role.is_controller() =>
            {
                add_voter(id, directory)
            }
            _ => return,
        };
        let listener =
            LISTENERS.len() as u16 * u16::from(topology.node(controller).role.is_broker());
        self.nodes[index(id)].was_removed = true;
        let (net, mut air) = self.air();
        let link = net.connect(OPERATOR, controller, listener, &mut air);
        let mechanism = self.script.security.as_ref().map(|it| it.controllers);
        let (login, first) = PipelinedLogin::start(mechanism, accounts::NODE).unwrap_or_default();
        self.voter_changes
            .insert(link, ([first, frame].concat().into(), login));
    }

    /// Adds the missing voters once a second, after the faults have ended.
    pub(super) fn restore_voters(&mut self) {
        if self.phase == Phase::Faulty || !self.now.is_multiple_of(SECOND) {
            return;
        }
        let voters = &self.observer.metadata.voters;
        let is_missing = |id: &NodeId| {
            self.nodes[index(*id)].was_removed && voters.iter().all(|(it, _)| it != id)
        };
        if let Some(id) = self.script.topology.ids().find(is_missing) {
            self.change_voter(id);
        }
    }

    pub(super) fn on_operator_net(&mut self, event: &ClientSocketEvent) {
        if let ClientSocketEvent::Received(link, bytes) = event
            && let Some((_, login)) = self.voter_changes.get_mut(link)
            && login.strip(bytes.clone()).is_empty()
        {
            return;
        }
        let (net, mut air) = self.around.air(self.now);
        match event {
            ClientSocketEvent::Connected(link) => {
                net.client_send(*link, self.voter_changes[link].0.clone(), &mut air);
            }
            ClientSocketEvent::Received(link, _) | ClientSocketEvent::Gone(link) => {
                self.voter_changes.remove(link);
                net.client_close(*link, &mut air);
            }
            ClientSocketEvent::HungUp(_) => {}
        }
    }
}

fn remove_voter(id: NodeId, voter_directory_id: Uuid) -> Bytes {
    let body = RemoveRaftVoterRequest {
        cluster_id: None,
        voter_id: id.0,
        voter_directory_id,
    };
    let frame = request(ApiKey::RemoveRaftVoter, 0, 1, None, |it| body.encode(it, 0));
    frame.expect("the request is valid").bytes
}

fn add_voter(id: NodeId, voter_directory_id: Uuid) -> Bytes {
    let listener = Listener {
        name: "CONTROLLER".into(),
        host: host(id).into(),
        port: CONTROLLER_PORT,
    };
    let body = AddRaftVoterRequest {
        cluster_id: None,
        timeout_ms: 2_000,
        voter_id: id.0,
        voter_directory_id,
        listeners: vec![listener],
        ..Default::default()
    };
    let frame = request(ApiKey::AddRaftVoter, 0, 1, None, |it| body.encode(it, 0));
    frame.expect("the request is valid").bytes
}
