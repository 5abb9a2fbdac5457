//! The memory of responses that the kernel has not accepted yet (`queued.max.response.bytes`).
//!
//! The size of a response is unknown until it is built, so the pool stops new work in stages:
//!
//! | usage | effect |
//! |---|---|
//! | up to 1/2 | a fetch may read a share of the rest of that half |
//! | over 1/2 | a connection with unsent responses starts no request |
//! | over 3/4 | fetches and large requests wait, and clients that do not read are closed |
//! | over the limit | only requests with small responses start, and started fetches do not read |
//!
//! Responses to nodes are outside the pool, so replication never waits for a client to read.

use std::cmp::Reverse;

use ottla_machine::{Conn, Now};

use super::Connections;
use crate::BrokerEffects;
use crate::network::connection::Connection;

#[derive(Clone, Debug)]
pub(super) struct ResponsePool {
    pub limit: usize,
    pub used: usize,
    /// The connections whose next request waits for the usage to fall, in arrival order.
    waiting: Vec<Conn>,
    /// The same for brief requests, which resume first.
    waiting_brief: Vec<Conn>,
}

impl ResponsePool {
    pub fn new(limit: usize) -> ResponsePool {
        ResponsePool {
            limit,
            used: 0,
            waiting: Vec::new(),
            waiting_brief: Vec::new(),
        }
    }

    /// The number of waiting connections.
    pub fn waiting(&self) -> usize {
        self.waiting.len() + self.waiting_brief.len()
    }

    fn is_full(&self) -> bool {
        self.limit < self.used
    }

    pub fn is_under_pressure(&self) -> bool {
        self.limit / 4 * 3 < self.used
    }

    /// Whether a connection's next request may start. If not, a later send resumes it.
    pub fn admits(&mut self, conn: Conn, connection: &mut Connection, size: usize) -> bool {
        if self.used <= self.limit / 2 || connection.role().is_node() {
            return true;
        }
        if 0 < connection.output().unsent().bytes() {
            return false;
        }
        let head = connection.input().head(size);
        let (must_wait, queue) = match head.is_brief() {
            true => (self.is_full(), &mut self.waiting_brief),
            false => (self.is_under_pressure(), &mut self.waiting),
        };
        if !must_wait || head.has_small_response() {
            return true;
        }
        if !connection.output().awaits_memory() {
            connection.output_mut().set_awaits_memory(true);
            queue.push(conn);
        }
        false
    }
}

impl Connections {
    /// Whether consumers' fetches must wait before they respond.
    pub fn are_responses_full(&self) -> bool {
        self.responses.is_full()
    }

    /// The memory that large responses to fetches may still take without delaying any request.
    pub fn spare_response_bytes(&self) -> usize {
        (self.responses.limit / 2).saturating_sub(self.responses.used)
    }

    /// Returns memory to the pool, and resumes the waiting connections before any newcomer.
    pub(super) fn release_responses(&mut self, bytes: usize) {
        self.responses.used -= bytes;
        if self.responses.is_full() {
            return;
        }
        let mut resumed = std::mem::take(&mut self.responses.waiting_brief);
        if !self.responses.is_under_pressure() {
            resumed.extend(std::mem::take(&mut self.responses.waiting));
        }
        for conn in resumed {
            if let Some(connection) = self.all.get_mut(&conn) {
                connection.output_mut().set_awaits_memory(false);
            }
            self.run(conn);
        }
    }

    /// Closes clients that do not read their responses, the largest first, until the pool is at
    /// most half full.
    pub(super) fn close_stalled_readers(&mut self, now: Now, fx: &mut BrokerEffects) {
        if !self.responses.is_under_pressure() {
            return;
        }
        let all = self.all.iter();
        let mut stalled: Vec<(Reverse<usize>, Conn)> = all
            .filter(|(_, it)| it.output().unsent().is_stalled(now.mono))
            .map(|(conn, it)| (Reverse(it.output().unsent().bytes()), *conn))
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
