//! Accepts new connections, or delays or rejects them as the connection limits require.

use ottla_machine::{CloseMode, Conn, Effects, Emit, Level, Now, Peer, sometimes};
use ottla_metadata::config::StaticConfig;
use ottla_metadata::quota::Quotas;

use super::Connections;
use crate::connection::Connection;
use crate::quota::Verdict;
use crate::{Broker, limits};

impl Connections {
    /// Applies changed connection limits. Open connections are not closed.
    pub fn configure(&mut self, settings: &StaticConfig) -> Result<(), String> {
        self.limits.configure(settings)
    }

    /// Handles an accepted connection.
    pub fn on_opened(
        &mut self,
        now: Now,
        conn: Conn,
        peer: Peer,
        quotas: &Quotas,
        fx: &mut Effects<Broker>,
    ) {
        let listener = peer.listener;
        let of_node = usize::from(listener) >= self.clients;
        if self.stopping && !of_node {
            fx.close(conn, CloseMode::Now);
            return;
        }
        let mut connection = Connection::new(listener, peer.address, now.mono, self.switch);
        connection.of_node = of_node;
        let address = connection.caller.address;
        match self.limits.on_opened(now.mono, quotas, listener, address) {
            Verdict::Accept { delay_ms } => {
                self.accepted += 1;
                self.idle.set(conn, Some(now.mono.after_ms(self.idle_ms)));
                self.all.insert(conn, connection);
                if delay_ms > 0 {
                    self.mute(conn, now.mono.after_ms(delay_ms.into()), None);
                }
                if self.limits.displaces(listener) {
                    self.displace_client(now, fx);
                }
            }
            Verdict::Reject {
                setting,
                limit,
                delay_ms,
            } => {
                sometimes!(fx, "a connection exceeded max.connections", if setting == "max.connections");
                let peer = connection.peer;
                let text =
                    format!("closed the connection from {peer}: the limit of {limit} is reached");
                if let Some(text) = self.repeated.line(now.mono, setting, text) {
                    fx.note(Level::Warn, text);
                }
                // The delay slows down a client that reconnects in a loop.
                if delay_ms > 0 && self.rejected.count() < limits::DELAYED_CLOSES {
                    let at = now.mono.after_ms(delay_ms.into());
                    self.rejected.set(conn, Some(at));
                } else {
                    fx.close(conn, CloseMode::Now);
                }
            }
        }
    }

    /// Closes the least recently used client connection, to keep the total at `max.connections`.
    fn displace_client(&mut self, now: Now, fx: &mut Effects<Broker>) {
        let open = self.all.iter().filter(|(_, it)| !it.ended);
        let clients = open.filter(|(_, it)| !self.limits.is_protected(it.listener));
        let Some((&conn, oldest)) = clients.min_by_key(|(_, it)| it.active) else {
            return;
        };
        let text = format!(
            "closed the connection from {}: max.connections is reached, and the inter-broker \
             listener takes precedence",
            oldest.peer
        );
        if let Some(text) = self.repeated.line(now.mono, "displaced", text) {
            fx.note(Level::Warn, text);
        }
        self.abort(conn, fx);
    }

    /// Closes the rejected connections whose delay has passed, or all of them during shutdown.
    pub(super) fn close_rejected(&mut self, now: Now, fx: &mut Effects<Broker>) {
        let until = match self.stopping {
            true => now.mono.after_ms(i32::MAX.into()),
            false => now.mono,
        };
        while let Some(conn) = self.rejected.due(until) {
            fx.close(conn, CloseMode::Now);
        }
    }
}
