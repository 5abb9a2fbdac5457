//! The memory of responses that the kernel has not accepted yet (`queued.max.response.bytes`).
//!
//! The size of a response is unknown until it is built, so the pool stops new work in stages:
//!
//! | usage | effect |
//! |---|---|
//! | over 1/2 | a connection with unsent responses starts no request |
//! | over 3/4 | only requests with small responses start, and clients that do not read are closed |
//! | over the limit | fetches that have started do not respond |
//!
//! Responses to nodes are outside the pool, so replication never waits for a client to read.

use std::cmp::Reverse;

use ottla_machine::{Conn, Effects, Now};

use super::Connections;
use crate::Broker;
use crate::connection::Connection;

#[derive(Clone, Debug)]
pub(super) struct ResponsePool {
    pub limit: usize,
    pub used: usize,
    /// The connections whose next request waits for the usage to fall, in arrival order.
    pub waiting: Vec<Conn>,
}

impl ResponsePool {
    pub fn new(limit: usize) -> ResponsePool {
        ResponsePool {
            limit,
            used: 0,
            waiting: Vec::new(),
        }
    }

    pub fn is_under_pressure(&self) -> bool {
        self.limit / 4 * 3 < self.used
    }

    /// Whether a connection's next request may start. If not, a later send resumes it.
    pub fn admits(&mut self, conn: Conn, connection: &mut Connection, size: usize) -> bool {
        if self.used <= self.limit / 2 || connection.is_node {
            return true;
        }
        if 0 < connection.unsent.bytes() {
            return false;
        }
        if !self.is_under_pressure() || connection.head(size).has_small_response() {
            return true;
        }
        if !std::mem::replace(&mut connection.awaits_response_memory, true) {
            self.waiting.push(conn);
        }
        false
    }
}

impl Connections {
    /// Whether consumers' fetches must wait before they respond.
    pub fn are_responses_full(&self) -> bool {
        self.responses.limit < self.responses.used
    }

    /// Returns memory to the pool, and resumes the waiting connections before any newcomer.
    pub(super) fn release_responses(&mut self, bytes: usize) {
        self.responses.used -= bytes;
        if self.responses.is_under_pressure() {
            return;
        }
        for conn in std::mem::take(&mut self.responses.waiting) {
            if let Some(connection) = self.all.get_mut(&conn) {
                connection.awaits_response_memory = false;
            }
            self.run(conn);
        }
    }

    /// Closes clients that do not read their responses, the largest first, until the pool is at
    /// most half full.
    pub(super) fn close_stalled_readers(&mut self, now: Now, fx: &mut Effects<Broker>) {
        if !self.responses.is_under_pressure() {
            return;
        }
        let all = self.all.iter();
        let mut stalled: Vec<(Reverse<usize>, Conn)> = all
            .filter(|(_, it)| it.unsent.is_stalled(now.mono))
            .map(|(conn, it)| (Reverse(it.unsent.bytes()), *conn))
            .collect();
        stalled.sort_unstable();
        for (_, conn) in stalled {
            if self.responses.used <= self.responses.limit / 2 {
                return;
            }
            let why = "it does not read its responses, and queued.max.response.bytes is nearly \
                       used up";
            self.evict(now, conn, why, fx);
        }
    }
}
