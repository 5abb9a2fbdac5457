//! A connection to one broker: splits bytes into frames and queues the in-flight requests.
//!
//! | State | Event | Next state |
//! |---|---|---|
//! | Down | the backoff ends and a request is waiting | Requested (`Act::Connect` is emitted) |
//! | Requested | the network assigns a link | Connecting |
//! | Connecting | the link is established | Up |
//! | Connecting, Up | reset, timeout or close | Down, with a growing backoff |

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::{Buf, Bytes, BytesMut};

use super::encode::Frame;
use super::task::Task;
use crate::client::security::login::PipelinedLogin;
use crate::environment::net::{Link, NodeId};
use crate::history::SentRequest;
use crate::script::Nanos;

/// Exceeds the size of any valid response.
const MAX_FRAME_BYTES: i32 = 256 << 20;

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
    pub wanted: bool,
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
    received: Bytes,
    partial: BytesMut,
}

impl Connection {
    pub fn new(node: NodeId) -> Connection {
        Connection {
            node,
            wanted: false,
            state: State::Down { until: 0 },
            in_flight: VecDeque::new(),
            ranges: None,
            negotiated: false,
            draining: false,
            opened: 0,
            failures: 0,
            login: PipelinedLogin::default(),
            received: Bytes::new(),
            partial: BytesMut::new(),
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
        self.received.clear();
        self.partial.clear();
    }

    /// Marks the connection as down, and returns the requests that were in flight.
    pub fn down(&mut self, until: Nanos) -> VecDeque<InFlight> {
        self.state = State::Down { until };
        self.negotiated = false;
        self.draining = false;
        std::mem::take(&mut self.in_flight)
    }

    /// Queues a sent request. The broker may deliberately hold it for `waits`.
    pub fn push(&mut self, now: Nanos, waits: Nanos, timeout: Nanos, mut request: InFlight) {
        let before = self.in_flight.back().map_or(0, |request| request.expected);
        request.expected = before.max(now) + waits;
        request.deadline = request.expected.saturating_add(timeout);
        self.in_flight.push_back(request);
    }

    pub fn feed(&mut self, bytes: Bytes) {
        if self.partial.is_empty() {
            self.received = bytes;
        } else {
            self.partial.extend_from_slice(&bytes);
        }
    }

    /// The next complete frame, without its length prefix. Fails if the length is invalid.
    pub fn frame(&mut self) -> Result<Option<Bytes>, String> {
        if self.partial.is_empty() {
            let Some(length) = frame_length(&self.received)? else {
                self.save_partial();
                return Ok(None);
            };
            if self.received.len() < 4 + length {
                self.save_partial();
                self.partial.reserve(4 + length - self.partial.len());
                return Ok(None);
            }
            self.received.advance(4);
            return Ok(Some(self.received.split_to(length)));
        }
        let is_complete = |length: &usize| self.partial.len() >= 4 + length;
        let Some(length) = frame_length(&self.partial)?.filter(is_complete) else {
            return Ok(None);
        };
        self.partial.advance(4);
        Ok(Some(self.partial.split_to(length).freeze()))
    }

    fn save_partial(&mut self) {
        self.partial.extend_from_slice(&self.received);
        self.received.clear();
    }
}

/// The length of the first frame, if its prefix is complete.
fn frame_length(bytes: &[u8]) -> Result<Option<usize>, String> {
    let Some(prefix) = bytes.first_chunk() else {
        return Ok(None);
    };
    match i32::from_be_bytes(*prefix) {
        length @ 0..=MAX_FRAME_BYTES => Ok(Some(length as usize)),
        length => Err(format!("invalid frame length {length}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frames_are_reassembled_from_any_split() {
        let mut sent = Vec::new();
        for frame in [&b"one"[..], b"", b"three", &[7; 300]] {
            sent.extend_from_slice(&(frame.len() as i32).to_be_bytes());
            sent.extend_from_slice(frame);
        }
        for piece in [1, 2, 3, 5, 11, 200, sent.len()] {
            let mut connection = Connection::new(crate::environment::net::NODE);
            connection.up(Link(1));
            let mut seen = Vec::new();
            for bytes in sent.chunks(piece) {
                connection.feed(Bytes::copy_from_slice(bytes));
                while let Some(frame) = connection.frame().unwrap() {
                    seen.push(frame.to_vec());
                }
            }
            let lengths: Vec<usize> = seen.iter().map(Vec::len).collect();
            assert_eq!(lengths, [3, 0, 5, 300], "pieces of {piece}");
            assert_eq!(seen[2], b"three");
        }
    }

    #[test]
    fn negative_frame_length_is_an_error() {
        let mut connection = Connection::new(crate::environment::net::NODE);
        connection.feed(Bytes::from_static(&[0xff, 0, 0, 0, 1]));
        assert!(connection.frame().is_err());
    }
}
