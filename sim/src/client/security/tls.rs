//! TLS without cryptography, for both hosts. As in the driver, the first `Receive` on an accepted
//! connection of a TLS listener causes `Secured`, before any data.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use ottla_broker::{Broker, SecurityConfig};
use ottla_machine::{Conn, Effect, Event};

use crate::script::accounts;

/// The handshakes of one process.
#[derive(Clone, Default)]
pub struct Tls {
    /// The process's configuration.
    pub config: Arc<SecurityConfig>,
    /// The connections that have not been read from, with the name in the peer's certificate.
    accepted: BTreeMap<Conn, &'static str>,
    secured: VecDeque<(Conn, &'static str)>,
}

impl Tls {
    /// Observes an event of the host.
    pub fn on_event(&mut self, event: &Event<Broker>) {
        match event {
            // The peer of an outbound connection has a host name instead.
            Event::Opened(conn, peer)
                if peer.address.starts_with("10.")
                    && self.config.protocol(peer.listener).uses_tls() =>
            {
                let is_model_client = peer.address.starts_with("10.0.");
                let user = if is_model_client {
                    accounts::APP
                } else {
                    accounts::NODE
                };
                self.accepted.insert(*conn, user);
            }
            Event::Closed(conn, _) => drop(self.accepted.remove(conn)),
            _ => {}
        }
    }

    /// Observes an effect of the broker.
    pub fn on_effect(&mut self, effect: &Effect<Broker>) {
        if let Effect::Receive(conn, _) = effect {
            self.secured.extend(self.accepted.remove_entry(conn));
        }
    }

    /// The next `Secured`, which must precede the host's events.
    pub fn event(&mut self) -> Option<Event<Broker>> {
        let (conn, user) = self.secured.pop_front()?;
        Some(Event::Secured(conn, Some(user.into())))
    }

    /// Whether there is an event.
    pub fn is_ready(&self) -> bool {
        !self.secured.is_empty()
    }
}
