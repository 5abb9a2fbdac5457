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
use super::reader::Session;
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

/// Removes the first frame if it is complete, and returns it without its length prefix. Fails if
/// the length is invalid.
pub(crate) fn next_frame(input: &mut BytesMut) -> Result<Option<Bytes>, String> {
    let length = match input.first_chunk().copied().map(i32::from_be_bytes) {
        Some(length @ 0..=MAX_FRAME_BYTES) => length as usize,
        Some(length) => return Err(format!("invalid frame length {length}")),
        None => return Ok(None),
    };
    if input.len() < 4 + length {
        return Ok(None);
    }
    input.advance(4);
    Ok(Some(input.split_to(length).freeze()))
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
            let mut input = BytesMut::new();
            let mut seen = Vec::new();
            for bytes in sent.chunks(piece) {
                input.extend_from_slice(bytes);
                while let Some(frame) = next_frame(&mut input).unwrap() {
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
        let mut input = BytesMut::from(&[0xff, 0, 0, 0, 1][..]);
        assert!(next_frame(&mut input).is_err());
    }
}
