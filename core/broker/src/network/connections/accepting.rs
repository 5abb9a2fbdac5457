//! Accepts new connections, or delays or rejects them as the connection limits require.
//!
//! Clients must not lock followers out of a listener that they share. In a cluster, a connection to
//! the inter-broker listener that exceeds a limit is therefore a candidate: its first request is
//! read, and the limit applies unless that request is a node's. A candidate may log in only with a
//! node's client id. A client can forge that, so a failed login bars its address for a while.

use ottla_machine::{CloseMode, Conn, Emit, Level, Now, Time, sometimes};
use ottla_metadata::Image;
use ottla_metadata::config::StaticConfig;

use super::Connections;
use crate::health::lease::ClientGate;
use crate::network::connection::{Connection, Peer, Role};
use crate::network::quota::Verdict;
use crate::{BrokerEffects, limits};

/// A connection over a limit that may be a node's.
#[derive(Clone, Debug)]
pub(super) struct Candidate {
    /// When it counts as a client's.
    pub until: Time,
    /// False once a candidate from its address has failed to log in.
    pub may_log_in: bool,
    opened_at: Time,
    verdict: Verdict,
}

impl Connections {
    /// Applies changed settings, such as connection limits. Open connections are not closed.
    pub fn configure(&mut self, settings: &StaticConfig) -> Result<(), String> {
        self.latencies.configure(settings);
        self.limits.configure(settings)
    }

    /// Handles an accepted connection.
    pub fn on_opened(
        &mut self,
        now: Now,
        conn: Conn,
        peer: ottla_machine::Peer,
        image: &Image,
        fx: &mut BrokerEffects,
    ) {
        let listener = peer.listener;
        let role = match usize::from(listener) < self.clients {
            true => Role::Client,
            false => Role::QuorumGuest,
        };
        if self.stopping && role == Role::Client {
            fx.close(conn, CloseMode::Now);
            return;
        }
        let peer = Peer::new(listener, peer.address, role);
        let address = peer.caller().address;
        let verdict = self
            .limits
            .on_opened(now.mono, image.quotas(), listener, address);
        let is_candidate = !matches!(verdict, Verdict::Accept { delay_ms: 0 })
            && image.brokers().nth(1).is_some()
            && self.barred.get(&address).is_none_or(|it| *it <= now.mono)
            && self.limits.expects_nodes(listener, address);
        let is_counted = matches!(verdict, Verdict::Accept { .. });
        if !is_counted && !is_candidate {
            return self.enforce(now, now.mono, (conn, peer.address()), verdict, fx);
        }
        let name = peer.address().to_owned();
        let connection = Connection::new(peer, is_counted, now.mono, self.switch);
        self.accepted += u64::from(is_counted);
        self.idle.set(conn, Some(now.mono.after_ms(self.idle_ms)));
        self.all.insert(conn, connection);
        if is_candidate {
            let (opened_at, until) = (now.mono, now.mono.after_ms(limits::CANDIDATE_MS));
            self.candidates.insert(
                conn,
                Candidate {
                    until,
                    may_log_in: true,
                    opened_at,
                    verdict,
                },
            );
        } else {
            self.enforce(now, now.mono, (conn, &name), verdict, fx);
        }
        if is_counted && self.limits.displaces(listener) {
            self.displace_client(now, fx);
        }
    }

    /// Applies the limit that a candidate exceeds, unless it has turned out to be a node's.
    pub fn decide_candidate(&mut self, now: Now, conn: Conn, fx: &mut BrokerEffects) {
        if let Some(candidate) = self.candidates.remove(&conn)
            && let Some(client) = self.get(conn).filter(|it| !it.role().is_node())
        {
            let peer = client.peer().address().to_owned();
            self.enforce(
                now,
                candidate.opened_at,
                (conn, &peer),
                candidate.verdict,
                fx,
            );
        }
    }

    /// Bars the address of a candidate with wrong credentials, so that limits slow down guessing.
    pub fn on_login_failed(&mut self, now: Now, conn: Conn) {
        let Some(candidate) = self.candidates.remove(&conn) else {
            return;
        };
        self.limits.count(&candidate.verdict);
        let address = self.all[&conn].peer().caller().address;
        for (other, candidate) in &mut self.candidates {
            candidate.may_log_in &= self.all[other].peer().caller().address != address;
        }
        self.barred.retain(|_, until| now.mono < *until);
        if self.barred.len() < limits::BARRED_ADDRESSES {
            self.barred
                .insert(address, now.mono.after_ms(limits::CANDIDATE_MS));
        }
    }

    fn enforce(
        &mut self,
        now: Now,
        opened_at: Time,
        (conn, peer): (Conn, &str),
        verdict: Verdict,
        fx: &mut BrokerEffects,
    ) {
        self.limits.count(&verdict);
        match verdict {
            Verdict::Accept { delay_ms: 0 } => {}
            Verdict::Accept { delay_ms } => {
                self.mute(conn, opened_at.after_ms(delay_ms.into()), None)
            }
            Verdict::Reject {
                setting,
                limit,
                delay_ms,
            } => {
                sometimes!(fx, "a connection exceeded max.connections", if setting == "max.connections");
                let text =
                    format!("closed the connection from {peer}: the limit of {limit} is reached");
                if let Some(text) = self.repeated.line(now.mono, setting, text) {
                    fx.note(Level::Warn, text);
                }
                // The delay slows down a client that reconnects in a loop.
                if delay_ms > 0 && self.rejected.count() < limits::DELAYED_CLOSES {
                    self.rejected
                        .set(conn, Some(opened_at.after_ms(delay_ms.into())));
                    self.mute(conn, Time::NEVER, None);
                } else {
                    self.reject(conn, fx);
                }
            }
        }
    }

    fn reject(&mut self, conn: Conn, fx: &mut BrokerEffects) {
        match self.all.contains_key(&conn) {
            true => self.close_now(conn, fx),
            false => fx.close(conn, CloseMode::Now),
        }
    }

    /// Changes how clients are treated. Closing the gate closes their connections.
    pub fn set_gate(&mut self, gate: ClientGate, fx: &mut BrokerEffects) {
        self.gate = gate;
        if gate == ClientGate::Closed {
            let clients = self.all.iter().filter(|(_, it)| it.role() == Role::Client);
            for conn in clients.map(|(conn, _)| *conn).collect::<Vec<_>>() {
                self.abort(conn, fx);
            }
        }
        for conn in std::mem::take(&mut self.gated) {
            self.run_later(conn);
        }
    }

    /// Closes the least recently used client connection, to keep the total at `max.connections`.
    fn displace_client(&mut self, now: Now, fx: &mut BrokerEffects) {
        let open = self.all.iter().filter(|(_, it)| it.is_open());
        let clients = open.filter(|(_, it)| !self.limits.is_protected(it.peer().listener()));
        let Some((&conn, oldest)) = clients.min_by_key(|(_, it)| it.active_at()) else {
            return;
        };
        let text = format!(
            "closed the connection from {}: max.connections is reached, and the inter-broker \
             listener takes precedence",
            oldest.peer().address()
        );
        if let Some(text) = self.repeated.line(now.mono, "displaced", text) {
            fx.note(Level::Warn, text);
        }
        self.abort(conn, fx);
    }

    /// Ends overdue candidacies, and closes the rejected connections whose delay has passed, or all
    /// of them during shutdown.
    pub(super) fn close_rejected(&mut self, now: Now, fx: &mut BrokerEffects) {
        while let Some((&conn, oldest)) = self.candidates.first_key_value()
            && (oldest.until <= now.mono || self.limits.max_candidates() < self.candidates.len())
        {
            self.decide_candidate(now, conn, fx);
        }
        let until = match self.stopping {
            true => now.mono.after_ms(i32::MAX.into()),
            false => now.mono,
        };
        while let Some(conn) = self.rejected.due(until) {
            self.reject(conn, fx);
        }
    }
}
