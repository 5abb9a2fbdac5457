//! The events that are ready for the machine. An event may overtake a few others, but none of its
//! own [`Line`]. A random key, chosen on insertion, decides the order without a search.

use std::collections::BTreeMap;

use bytes::Bytes;
use ottla_machine::{CloseReason, Conn, DiskOutput, Fault, Op, Peer};

/// An event may overtake this many others.
const OVERTAKES: u64 = 64;

/// A ready event.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Coming {
    Opened(Conn, Peer),
    Received(Conn, Bytes),
    /// The count is looked up on delivery.
    Sent(Conn),
    Closed(Conn, CloseReason),
    Done(Op, Result<DiskOutput, Fault>),
}

/// A sequence that stays in order (a connection, or a file's changes), as its last key.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Line(u64);

/// The queue of ready events.
#[derive(Clone, Debug, Default)]
pub(super) struct Ready {
    /// By key and number.
    events: BTreeMap<(u64, u64), Coming>,
    number: u64,
}

impl Ready {
    /// Adds an unordered event. `drawn` is random.
    pub(super) fn push(&mut self, drawn: u64, what: Coming) {
        self.push_in(&mut Line::default(), drawn, what);
    }

    /// Adds an event behind the others of its line.
    pub(super) fn push_in(&mut self, line: &mut Line, drawn: u64, what: Coming) {
        self.number += 1;
        line.0 = line.0.max(self.number + drawn % OVERTAKES);
        self.events.insert((line.0, self.number), what);
    }

    /// Takes the next event.
    pub(super) fn pop(&mut self) -> Option<Coming> {
        self.events.pop_first().map(|(_, what)| what)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.events.is_empty()
    }
}
