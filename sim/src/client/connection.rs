//! A connection to one broker: buffers its input and queues the in-flight requests.
//!
//! | State | Event | Next state |
//! |---|---|---|
//! | Down | the backoff ends and a request is waiting | Requested (`Act::Connect` is emitted) |
//! | Requested | the network assigns a link | Connecting |
//! | Connecting | the link is established | Up |
//! | Connecting, Up | reset, timeout or close | Down, with a growing backoff |

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::BytesMut;

use super::encode::Frame;
use super::reader::Session;
use super::task::Task;
use crate::client::security::login::PipelinedLogin;
use crate::environment::net::{Link, NodeId};
use crate::history::SentRequest;
use crate::script::Nanos;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum State {
    /// Disconnected, and backing off until this time.
    Down {
        until: Nanos,
    },
    Requested {
        since: Nanos,
    },
    Connecting {
        link: Link,
        since: Nanos,
    },
    Up {
        link: Link,
    },
}

/// A request that awaits its response. Responses must arrive in request order.
#[derive(Clone, Debug)]
pub(crate) struct InFlight {
    pub frame: Frame,
    pub sent: Arc<SentRequest>,
    pub task: Task,
    /// When an infinitely fast broker would respond. A long poll may wait.
    pub expected: Nanos,
    /// When the request times out, which also closes the connection.
    pub deadline: Nanos,
}

/// A connection, and the state that outlasts a reconnect.
#[derive(Clone, Debug)]
pub(crate) struct Connection {
    /// The broker at the other end.
    pub node: NodeId,
    /// A request waits for this connection.
    pub is_awaited: bool,
    pub state: State,
    pub in_flight: VecDeque<InFlight>,
    /// The API versions that the broker last advertised.
    pub ranges: Option<Arc<[(i16, i16, i16)]>>,
    /// Requests other than ApiVersions may be sent.
    pub negotiated: bool,
    /// The connection takes no new requests, and closes after the last response.
    pub draining: bool,
    /// The number of connections established so far.
    pub opened: u64,
    /// The number of consecutive failures.
    pub failures: u32,
    pub login: PipelinedLogin,
    pub session: Session,
    /// The received bytes that are not a complete frame yet.
    pub input: BytesMut,
}

impl Connection {
    pub fn new(node: NodeId) -> Connection {
        Connection {
            node,
            is_awaited: false,
            state: State::Down { until: 0 },
            in_flight: VecDeque::new(),
            ranges: None,
            negotiated: false,
            draining: false,
            opened: 0,
            failures: 0,
            login: PipelinedLogin::default(),
            session: Session::default(),
            input: BytesMut::new(),
        }
    }

    /// The current or pending link.
    pub fn link(&self) -> Option<Link> {
        match self.state {
            State::Connecting { link, .. } | State::Up { link } => Some(link),
            State::Down { .. } | State::Requested { .. } => None,
        }
    }

    pub fn up(&mut self, link: Link) {
        self.state = State::Up { link };
        self.opened += 1;
        self.negotiated = false;
        self.draining = false;
        self.input.clear();
    }

    /// Marks the connection as down, and returns the requests that were in flight.
    pub fn down(&mut self, until: Nanos) -> VecDeque<InFlight> {
        self.state = State::Down { until };
        self.negotiated = false;
        self.draining = false;
        std::mem::take(&mut self.in_flight)
    }
}
