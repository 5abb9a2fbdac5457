//! How far a connection is trusted, and the memory budget of the connections that have not
//! authenticated. `authentication` decides the former, and `connections` enforces both.
//!
//! - Separate budget: unauthenticated connections never use the budget of authenticated ones.
//! - No waiting: a full budget closes its largest user. Waiting for space would let a few large,
//!   unfinished frames block every login.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use ottla_machine::Conn;

use crate::limits;
use crate::security_config::SecurityConfig;

/// Which of a connection's requests may run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Admission {
    /// The peer has never authenticated. Its frames are small, and are read one at a time.
    Unauthenticated,
    /// The peer is re-authenticating, or has failed to. Its frames start one at a time.
    Suspended,
    /// Requests run until the session expires.
    Expiring,
    /// All requests run.
    Granted,
}

impl Admission {
    /// Whether the connection's frames are ordinary requests.
    pub fn is_admitted(self) -> bool {
        matches!(self, Admission::Expiring | Admission::Granted)
    }
}

/// The bytes that unauthenticated connections have announced. A frame stays charged until the login
/// ends, because the exchange may retain parts of it.
#[derive(Clone, Debug)]
pub(crate) struct LoginBudget {
    /// `sasl.server.max.receive.size`, by listener.
    max_frames: Vec<i32>,
    limit: usize,
    charges: BTreeMap<Conn, usize>,
    /// The same charges. The last entry is the largest, and among equals the oldest.
    by_size: BTreeSet<(usize, Reverse<Conn>)>,
    held: usize,
}

impl LoginBudget {
    pub fn new(config: &SecurityConfig) -> LoginBudget {
        let max_frames: Vec<i32> = config
            .listeners
            .iter()
            .map(|it| it.max_receive_size)
            .collect();
        let largest = max_frames.iter().filter_map(|it| usize::try_from(*it).ok());
        let two_frames = largest.max().unwrap_or(0).saturating_mul(2);
        LoginBudget {
            max_frames,
            limit: limits::UNAUTHENTICATED_BYTES.max(two_frames),
            charges: BTreeMap::new(),
            by_size: BTreeSet::new(),
            held: 0,
        }
    }

    /// The size limit of a frame before the login.
    pub fn max_frame(&self, listener: u16) -> i32 {
        self.max_frames[usize::from(listener)]
    }

    pub fn held(&self) -> usize {
        self.held
    }

    pub fn charge(&mut self, conn: Conn, bytes: usize) {
        let total = self.release(conn) + bytes;
        self.charges.insert(conn, total);
        self.by_size.insert((total, Reverse(conn)));
        self.held += total;
    }

    /// Removes a connection's charge, and returns it.
    pub fn release(&mut self, conn: Conn) -> usize {
        let bytes = self.charges.remove(&conn).unwrap_or(0);
        self.by_size.remove(&(bytes, Reverse(conn)));
        self.held -= bytes;
        bytes
    }

    /// Takes the next connection to close, while the budget is exceeded.
    pub fn evict(&mut self) -> Option<Conn> {
        if self.held <= self.limit {
            return None;
        }
        let (_, Reverse(conn)) = *self.by_size.last()?;
        self.release(conn);
        Some(conn)
    }
}
