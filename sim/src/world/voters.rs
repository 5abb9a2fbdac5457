//! An operator who acts on the nodes themselves: it removes and adds the voters of a dynamic quorum
//! (KIP-853), upgrades a static quorum, unregisters brokers and sends [inquiries](super::inquiries).
//!
//! Some of these requests name directory ids, so the simulation sends them itself and ignores the
//! responses. The oracles check their effects. After the faults, the operator adds the removed
//! voters again.

use bytes::Bytes;
use ottla_api_cases::message;
use ottla_machine::NodeId;
use ottla_protocol::messages::update_features_request::FeatureUpdateKey;
use ottla_protocol::messages::{UnregisterBrokerRequest, UpdateFeaturesRequest};

use super::inquiries::{add_voter, frame, inquiry, remove_voter};
use super::{Phase, World};
use crate::client::security::login::PipelinedLogin;
use crate::draw::{Domain, Draw};
use crate::environment::net::{ClientSocketEvent, LISTENERS};
use crate::history::fault_log::Slow;
use crate::readers::on_disk;
use crate::script::SECOND;
use crate::script::accounts;
use crate::script::topology::index;

/// The operator's id on the network.
pub(super) const OPERATOR: u32 = 1 << 22;

impl World {
    /// Asks the controller to remove this node from the voters, or to add it if it is not one.
    pub(super) fn change_voter(&mut self, id: NodeId) {
        let (topology, observer) = (&self.script.topology, &self.observer);
        if observer.controller.is_none() {
            return;
        }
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
        self.nodes[index(id)].was_removed = true;
        self.send_to_controller(frame);
    }

    pub(super) fn upgrade_quorum(&mut self) {
        let update = message!(FeatureUpdateKey {
            feature: "kraft.version".into(),
            max_version_level: 1
        });
        let request = message!(UpdateFeaturesRequest {
            feature_updates: vec![update]
        });
        self.send_to_controller(frame!(UpdateFeatures, 1, request));
    }

    pub(super) fn unregister(&mut self, id: NodeId) {
        if self.script.topology.node(id).role.is_broker() {
            // The broker serves nothing until it has noticed, and registered again.
            self.late(id, Slow::Node, self.fault_log.recovery);
            let request = UnregisterBrokerRequest { broker_id: id.0 };
            self.send_to_controller(frame!(UnregisterBroker, 0, request));
        }
    }

    pub(super) fn inquire(&mut self, id: NodeId, seed: u64) {
        let mut stream = Draw::new(seed).stream(Domain::Script, 0);
        for _ in 0..4 {
            let frame = inquiry(&mut stream, &self.script.topology);
            self.send_as_operator(id, 0, frame);
        }
    }

    pub(super) fn send_to_controller(&mut self, frame: Bytes) {
        if let Some((id, ..)) = self.observer.controller {
            let is_broker = self.script.topology.node(id).role.is_broker();
            self.send_as_operator(id, LISTENERS.len() as u16 * u16::from(is_broker), frame);
        }
    }

    pub(super) fn send_as_operator(&mut self, id: NodeId, listener: u16, frame: Bytes) {
        let (net, mut ctx) = self.network();
        let link = net.connect(OPERATOR, id, listener, &mut ctx);
        let is_broker = self.script.topology.node(id).role.is_broker();
        let is_for_clients = is_broker && listener == 0;
        let mechanism = self
            .script
            .security
            .as_ref()
            .map(|it| match is_for_clients {
                true => it.brokers,
                false => it.controllers,
            });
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
        let (net, mut ctx) = self.env.network(self.now);
        match event {
            ClientSocketEvent::Connected(link) => {
                net.client_send(*link, self.voter_changes[link].0.clone(), &mut ctx);
            }
            ClientSocketEvent::Received(link, _) | ClientSocketEvent::Gone(link) => {
                self.voter_changes.remove(link);
                net.client_close(*link, &mut ctx);
            }
            ClientSocketEvent::HungUp(_) => {}
        }
    }
}
