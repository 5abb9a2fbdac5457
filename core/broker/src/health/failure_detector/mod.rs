//! Fast failover: a controller finds out that a broker's process has ended before its session does.
//!
//! Every controller, standbys included, regularly probes each listener of each live broker. The
//! active controller suspects a broker when the connection that carries its heartbeats closes, and
//! suspects all brokers when it takes over. It then probes again, and fences the broker only if
//! every trusted address refuses the connection. A lost machine refuses nothing: see [`silence`].
//! In every other case the session decides.
//!
//! - Trusted addresses: an address is trusted only if that very broker responded there recently, in
//!   its current epoch. A firewall or a loopback address that always refuses therefore proves
//!   nothing.
//! - Any listener: one listener that still responds saves the broker: clients may be writing
//!   through it.
//! - Secured listeners: of those, only the inter-broker listener is probed, because the node has
//!   credentials for no other. A rejected login or TLS handshake proves nothing.
//! - Heartbeats win: a heartbeat ends the suspicion, and no probe for a suspicion is sent right
//!   after one.

pub(crate) mod silence;

use std::collections::BTreeMap;

use ottla_machine::{CollectBTree, Conn, Endpoint, NodeId, Switch, Time, plant};
use ottla_metadata::{Broker, Image};

use crate::security::security_config::{Destination, SecurityConfig, SecurityProtocol};

/// The client id of controllers' probes. They must not use up faults that are meant for clients.
pub(crate) const PROBE_CLIENT: &str = "ottla-controller-probe";

/// The time between two probes of an address.
const PROBE_INTERVAL_MS: i64 = 10_000;
/// The backoff after a failed probe. It doubles up to [`PROBE_INTERVAL_MS`].
const RETRY_BACKOFF_MS: i64 = 100;
/// How long an address stays trusted after a response. It outlasts one failed probe, so that a
/// standby that happens to probe a dead broker still trusts the address when it takes over.
const TRUST_MS: i64 = 25_000;
/// How long after a heartbeat the broker counts as alive.
const HEARTBEAT_GRACE_MS: i64 = 200;
/// How long a suspicion lasts. All refusals must fall into this time.
const SUSPICION_MS: i64 = 2_000;

/// Kafka's number for the PLAINTEXT security protocol.
const PLAINTEXT: i16 = SecurityProtocol::Plaintext as i16;

/// A request to one address of a broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Probe {
    pub broker: NodeId,
    pub broker_epoch: i64,
    pub address: Endpoint,
    /// Whether the address is that of the secured inter-broker listener.
    pub is_secured: bool,
    /// The suspicion that the probe is to confirm, by the time at which it began.
    suspicion: Option<Time>,
}

/// How a probe ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ProbeResult {
    /// The broker responded.
    Reached,
    /// Something else responded, such as another broker on the same loopback address.
    Stranger,
    /// The connection was refused.
    Refused,
    /// The connection broke. A process that is ending can still accept connections.
    Dropped,
    /// The TLS handshake, the login or the request was rejected.
    Rejected,
    /// There was no response in time.
    Silent,
}

/// The live brokers, as one controller sees them.
#[derive(Clone, Debug, Default)]
pub(crate) struct FailureDetector {
    brokers: BTreeMap<NodeId, Monitored>,
    /// The connection on which each broker sent its last heartbeat, while it is open.
    heartbeat_connections: BTreeMap<Conn, NodeId>,
    /// The name and protocol of the secured listener to which this node can connect.
    secured: Option<(String, i16)>,
    /// No probe is due before this.
    due: Option<Time>,
    switch: Switch,
}

#[derive(Clone, Debug)]
struct Monitored {
    epoch: i64,
    addresses: BTreeMap<Endpoint, Address>,
    last_heartbeat: Option<Time>,
    /// When the current suspicion began.
    suspicion: Option<Time>,
}

#[derive(Clone, Debug)]
struct Address {
    is_secured: bool,
    trusted_until: Time,
    probe_at: Time,
    failures: u32,
    /// The current suspicion still needs a refusal from this address.
    needs_refusal: bool,
}

impl FailureDetector {
    /// Creates a detector that monitors no broker yet.
    pub fn new(security: &SecurityConfig, switch: Switch) -> FailureDetector {
        let route = security.route(Destination::Broker);
        let route = route.filter(|it| it.protocol.is_secured() && it.problem.is_none());
        FailureDetector {
            secured: route.map(|it| (it.listener.clone(), it.protocol.code())),
            switch,
            ..FailureDetector::default()
        }
    }

    /// Monitors the unfenced brokers other than `own`. A new broker epoch starts without trust.
    pub fn on_image(&mut self, now: Time, own: NodeId, image: &Image) {
        self.brokers.retain(|id, known| {
            let broker = image.broker(*id);
            broker.is_some_and(|it| !it.fenced && it.epoch == known.epoch)
        });
        for broker in image.brokers().filter(|it| !it.fenced && it.id != own) {
            self.brokers.entry(broker.id).or_insert_with(|| {
                self.due = Some(now);
                Monitored::new(now, broker, self.secured.as_ref())
            });
        }
    }

    /// A broker's heartbeat has arrived on this connection.
    pub fn on_heartbeat(&mut self, now: Time, broker: NodeId, conn: Conn) {
        self.heartbeat_connections.retain(|_, it| *it != broker);
        self.heartbeat_connections.insert(conn, broker);
        if let Some(monitored) = self.brokers.get_mut(&broker) {
            monitored.last_heartbeat = Some(now);
            monitored.suspicion = None;
        }
    }

    /// An accepted connection has closed.
    pub fn on_closed(&mut self, now: Time, conn: Conn) {
        let broker = self.heartbeat_connections.remove(&conn);
        if let Some(monitored) = broker.and_then(|id| self.brokers.get_mut(&id)) {
            monitored.suspect(now, self.switch);
            self.due = Some(now);
        }
    }

    /// This node has become the active controller. Brokers may have died with its predecessor.
    pub fn on_leading(&mut self, now: Time) {
        for (id, monitored) in &mut self.brokers {
            if !self.heartbeat_connections.values().any(|it| it == id) {
                monitored.suspect(now, self.switch);
                self.due = Some(now);
            }
        }
    }

    /// Probes the trusted addresses of a broker immediately, and returns whether it has any.
    pub fn probe_now(&mut self, now: Time, broker: NodeId) -> bool {
        let Some(monitored) = self.brokers.get_mut(&broker) else {
            return false;
        };
        let mut is_probed = false;
        for address in monitored.addresses.values_mut() {
            if address.trusted_until > now {
                address.probe_at = now;
                self.due = Some(now);
                is_probed = true;
            }
        }
        is_probed
    }

    /// The probes to send now.
    pub fn due_probes(&mut self, now: Time) -> Vec<Probe> {
        let mut probes = Vec::new();
        if self.due.is_none_or(|due| due > now) {
            return probes;
        }
        for (id, monitored) in &mut self.brokers {
            let addresses = monitored.addresses.iter_mut();
            for (endpoint, address) in addresses.filter(|(_, it)| it.probe_at <= now) {
                address.probe_at = now.after_ms(PROBE_INTERVAL_MS);
                probes.push(Probe {
                    broker: *id,
                    broker_epoch: monitored.epoch,
                    address: endpoint.clone(),
                    is_secured: address.is_secured,
                    suspicion: monitored.suspicion.filter(|_| address.needs_refusal),
                });
            }
        }
        let addresses = self.brokers.values().flat_map(|it| it.addresses.values());
        self.due = addresses.map(|it| it.probe_at).min();
        probes
    }

    /// Takes the result of a probe, and returns whether it proves that the broker is dead.
    pub fn on_probed(&mut self, now: Time, probe: &Probe, result: ProbeResult) -> bool {
        let monitored = self.brokers.get_mut(&probe.broker);
        let Some(monitored) = monitored.filter(|it| it.epoch == probe.broker_epoch) else {
            return false;
        };
        self.due = Some(now);
        let is_dead = monitored.on_probed(now, probe, result);
        plant!(self.switch, "refusal-fences-live-broker" => let is_dead = probe.suspicion.is_some() && result == ProbeResult::Refused);
        is_dead
    }

    /// When [`FailureDetector::due_probes`] must be called next.
    pub fn deadline(&self) -> Option<Time> {
        self.due
    }
}

impl Monitored {
    fn new(now: Time, broker: &Broker, secured: Option<&(String, i16)>) -> Monitored {
        let listeners = broker.endpoints.iter();
        let listeners = listeners.filter(|it| match secured {
            Some((name, protocol)) if *protocol == it.security_protocol => {
                name.eq_ignore_ascii_case(&it.name)
            }
            _ => it.security_protocol == PLAINTEXT,
        });
        let addresses = listeners.map(|it| {
            let endpoint = Endpoint {
                host: (&*it.host).into(),
                port: it.port,
            };
            let address = Address {
                is_secured: it.security_protocol != PLAINTEXT,
                trusted_until: Time::ZERO,
                probe_at: now,
                failures: 0,
                needs_refusal: false,
            };
            (endpoint, address)
        });
        Monitored {
            epoch: broker.epoch,
            addresses: addresses.collect_btree(),
            last_heartbeat: None,
            suspicion: None,
        }
    }

    /// Until when the last heartbeat proves that the broker is alive.
    fn alive_until(&self) -> Time {
        self.last_heartbeat
            .map_or(Time::ZERO, |it| it.after_ms(HEARTBEAT_GRACE_MS))
    }

    fn suspect(&mut self, now: Time, switch: Switch) {
        let probe_at = self.alive_until().max(now);
        plant!(switch, "refusal-fences-live-broker" => let probe_at = now);
        self.suspicion = Some(now);
        for address in self.addresses.values_mut() {
            address.needs_refusal = address.trusted_until > now;
            plant!(switch, "refusal-fences-live-broker" => address.needs_refusal = true);
            if address.needs_refusal {
                address.probe_at = probe_at;
            }
        }
    }

    fn on_probed(&mut self, now: Time, probe: &Probe, result: ProbeResult) -> bool {
        let is_current = |since: &Time| since.after_ms(SUSPICION_MS) > now;
        self.suspicion = self.suspicion.filter(is_current);
        let confirms = self.suspicion.is_some()
            && probe.suspicion == self.suspicion
            && self.alive_until() <= now;
        let Some(address) = self.addresses.get_mut(&probe.address) else {
            return false;
        };
        match result {
            ProbeResult::Refused if confirms => {
                address.needs_refusal = false;
                address.back_off(now);
                return self.addresses.values().all(|it| !it.needs_refusal);
            }
            ProbeResult::Dropped if confirms => {
                address.probe_at = now;
                return false;
            }
            ProbeResult::Reached => {
                address.trusted_until = now.after_ms(TRUST_MS);
                address.failures = 0;
                if !address.needs_refusal {
                    self.suspicion = None; // a listener that responds saves the broker
                }
            }
            ProbeResult::Stranger => drop(self.addresses.remove(&probe.address)),
            // A probe from before the suspicion must not move the one that is to confirm it.
            _ if self.suspicion.is_some() && address.needs_refusal && !confirms => {}
            _ => address.back_off(now),
        }
        if confirms || result == ProbeResult::Stranger {
            self.suspicion = None;
        }
        false
    }
}

impl Address {
    fn back_off(&mut self, now: Time) {
        let backoff = RETRY_BACKOFF_MS << self.failures.min(10);
        self.probe_at = now.after_ms(backoff.min(PROBE_INTERVAL_MS));
        self.failures = self.failures.saturating_add(1);
    }
}

#[cfg(test)]
mod tests;
