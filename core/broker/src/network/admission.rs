//! How far a connection is trusted, and the memory budget of the connections that have not
//! authenticated. `authentication` decides the former, and `connections` enforces both.
//!
//! - Separate budgets: unauthenticated connections never use the budget of authenticated ones, or
//!   that of another listener.
//! - No waiting: a full budget closes the connection with the largest product of bytes and age.
//!   Waiting for space would let unfinished frames block every login. By size alone, many slightly
//!   smaller frames would displace a large token, and by age alone a few huge ones would.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use ottla_machine::{Conn, Time};

use crate::limits;

/// Which of a connection's requests may run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Admission {
    /// The peer has never authenticated. Its frames are small, and are read one at a time.
    Unauthenticated,
    /// The peer is re-authenticating, or has failed to. Its frames start one at a time.
    Suspended,
    /// Requests run until the session expires at this time.
    Expiring(Time),
    /// All requests run.
    Granted,
}

impl Admission {
    /// Whether the connection's frames are ordinary requests.
    pub fn is_admitted(self) -> bool {
        matches!(self, Admission::Expiring(_) | Admission::Granted)
    }

    /// Whether the session has expired.
    pub fn has_expired(self, now: Time) -> bool {
        matches!(self, Admission::Expiring(end) if end <= now)
    }
}

/// The unauthenticated connections of a listener and the bytes that they have announced. A frame
/// stays charged until the login ends, because the exchange may retain parts of it.
#[derive(Clone, Debug)]
pub(crate) struct LoginBudget {
    /// `sasl.server.max.receive.size`.
    pub max_frame: i32,
    limit: usize,
    /// The bytes of each connection, and the time of its first read.
    charges: BTreeMap<Conn, (usize, Time)>,
    held: usize,
}

impl LoginBudget {
    pub fn new(max_frame: i32) -> LoginBudget {
        let two_frames = usize::try_from(max_frame).unwrap_or(0).saturating_mul(2);
        LoginBudget {
            max_frame,
            limit: limits::UNAUTHENTICATED_BYTES.max(two_frames),
            charges: BTreeMap::new(),
            held: 0,
        }
    }

    pub fn held(&self) -> usize {
        self.held
    }

    pub fn charge(&mut self, now: Time, conn: Conn, bytes: usize) {
        self.charges.entry(conn).or_insert((0, now)).0 += bytes;
        self.held += bytes;
    }

    pub fn release(&mut self, conn: Conn) {
        self.held -= self.charges.remove(&conn).map_or(0, |(bytes, _)| bytes);
    }

    /// Takes the next connection to close, while there are too many or they hold too much.
    pub fn evict(&mut self, now: Time) -> Option<Conn> {
        let is_crowded = self.charges.len() > limits::UNAUTHENTICATED_CONNECTIONS;
        if self.held <= self.limit && !is_crowded {
            return None;
        }
        let (&conn, _) = self.charges.iter().max_by_key(|(conn, (bytes, since))| {
            let age = now.after_ms(1).0.abs_diff(since.0);
            let weight = if is_crowded { 1 } else { *bytes as u128 };
            (weight * u128::from(age), Reverse(**conn))
        })?;
        self.release(conn);
        Some(conn)
    }
}
