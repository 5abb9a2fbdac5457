//! An outgoing Kafka protocol connection. It connects on demand, negotiates API versions, logs in,
//! and can pipeline requests. Brokers and clients use channels to reach nodes.
//!
//! The inputs are the owner's [`OutboundRequest`]s and the driver's connection events. All effects
//! concern that connection. The outcome of each call is returned as [`Completed`].
//!
//! | state | event | next |
//! |---|---|---|
//! | Disconnected | a call is queued and the backoff has elapsed | Connecting |
//! | Connecting | opened | Negotiating (ApiVersions is sent) |
//! | Negotiating | the ApiVersions response | Open (queued calls are sent, after the login if there is one) |
//! | Open | the login fails or times out | Disconnected, and the connection is closed |
//! | Negotiating, Open | a call times out, or a response is malformed | Disconnected, and the connection is closed |
//! | any | the connection is closed | Disconnected |
//!
//! - One outcome: every call ends exactly once, with a response or a failure.
//! - Response order: responses arrive in request order. Any other response closes the connection.
//! - Timeouts: an in-flight call that times out closes the connection and fails all calls, because
//!   those behind it would time out too.
//! - Validated lengths: a response's length is validated before buffer space is requested for it.
//! - No pipelining: a channel that is not pipelined has at most one request in flight.
//! - Login first: with credentials, calls are sent only within a session, and never together with
//!   a SASL request. A re-authentication keeps their order and pauses their timeouts.
#![forbid(unsafe_code)]
#![deny(clippy::struct_excessive_bools)]

mod call;
mod channel;
pub mod limits;
mod login;
mod versions;

pub use call::{Completed, Failure, OutboundRequest};
pub use channel::{Channel, ChannelSettings};
pub use login::LoginError;
pub use versions::Versions;

use ottla_machine::Conn;

/// Allocates ids for outgoing connections. They are odd, so they never collide with the ids of
/// connections that the driver accepts.
#[derive(Clone, Debug, Default)]
pub struct ConnectionIds {
    named: u64,
}

impl ConnectionIds {
    /// Returns a new connection id.
    pub fn allocate(&mut self) -> Conn {
        self.named += 1;
        Conn(2 * self.named - 1)
    }

    /// Whether the connection is outgoing.
    pub fn is_outgoing(conn: Conn) -> bool {
        conn.0 % 2 == 1
    }
}
