//! One connection: splits incoming bytes into frames, and sends responses in request order.
//!
//! `Front` supplies driver events and API responses. Reads and writes are returned to the caller,
//! never emitted here. This module knows frames, response slots and bytes, but no API.
//!
//! | state of a response slot | event | next |
//! |---|---|---|
//! | (none) | [`Connection::take`] gives its frame | Working |
//! | Working | [`Connection::answer`] | Answered |
//! | Answered, first in the queue | [`Connection::leave`] | (removed: sent, silent, or closing) |
//!
//! - C1: responses are sent in slot order, regardless of completion order.
//! - C2: a request starts after all earlier ones have completed, except that consecutive requests
//!   of an overlapping kind (Produce, OffsetCommit) run concurrently.
//! - C3: at most one `Receive` is outstanding, and none while a complete frame is unread, except
//!   under [`Connection::watch_for_close`].
//! - C4: a length prefix is validated before buffer space is requested for its frame.
//! - C5: the kernel never accepts more bytes than were queued.

use std::collections::VecDeque;

use bytes::{Buf, Bytes};
use ottla_machine::{NodeId, Parts, Switch, Time, Want, plant};

use crate::counters::Client;
use crate::limits;
use crate::waiter::Waiter;

/// What lies at the front of the input.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Taken {
    /// Nothing to start now: no whole frame, or the frame has to wait for earlier ones.
    Nothing,
    /// The prefix announces nothing, less than nothing, or more than is allowed.
    BadLength(i32),
    /// A frame without its prefix, and the response slot it has got.
    Frame(u64, Bytes),
}

/// What a request is answered with.
#[derive(Clone, Debug)]
pub(crate) enum Reply {
    /// These bytes, length prefix included.
    Parts(Parts),
    /// Nothing, and nothing is wrong (acks=0).
    Silent,
    /// The connection ends here; earlier answers still leave.
    Close,
}

#[derive(Clone, Debug)]
enum ResponseSlot {
    Working(Option<Waiter>),
    Answered(Reply),
}

/// What is left to do for a connection's output.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Left {
    /// Nothing was ready.
    Nothing,
    /// Bytes wait in `output`.
    Output,
    /// The connection ends behind what waits in `output`.
    Ended,
}

/// One accepted connection.
#[derive(Clone, Debug)]
pub(crate) struct Connection {
    /// Which listener it came in by.
    pub listener: u16,
    /// It is another node's, to the controller: served before clients are, and until the node has left.
    pub of_node: bool,
    /// The other broker whose heartbeats or fetches come by it.
    pub broker: Option<NodeId>,
    /// Who is at the other end, for people.
    pub peer: Box<str>,
    /// What the client calls itself, once it has said so: the name under which its answers are counted.
    pub client: Option<Client>,
    /// The client id of its first request.
    pub client_id: Box<str>,
    /// When something was last received, answered, or taken by the kernel.
    pub active: Time,
    /// Since when the outstanding `Receive` waits.
    pub asked_at: Time,
    /// Nothing more is read, started or sent.
    pub ended: bool,
    /// It waits in the queue of those that may have a request to start.
    pub runnable: bool,
    /// It waits in the queue of those with something to send.
    pub dirty: bool,
    /// It stands in the queues of those that are to be read when there is room: in the middle of a frame, and between two.
    pub hungry: [bool; 2],
    /// The size of the buffer that the input is part of.
    pub buffer: usize,
    input: Bytes,
    /// The last frame was large, and so may be the next: its prefix is read alone, so that the rest comes to where it stays.
    large: bool,
    asked: Option<usize>,
    /// Whether to keep reading although a complete frame waits.
    watches_close: bool,
    /// How many bytes of the outstanding `Receive`'s carry have been taken as frames.
    carry_taken: usize,
    pinned: usize,
    charges: VecDeque<(u64, usize)>,
    slots: VecDeque<ResponseSlot>,
    first: u64,
    working: usize,
    /// The kind of those in work, if it overlaps.
    overlapping: Option<i16>,
    output: Parts,
    queued: u64,
    sent: u64,
    switch: Switch,
}

impl Connection {
    /// A connection that has just been accepted.
    pub fn new(listener: u16, peer: Box<str>, now: Time, switch: Switch) -> Connection {
        Connection {
            listener,
            of_node: false,
            broker: None,
            peer,
            client: None,
            client_id: Box::default(),
            active: now,
            asked_at: now,
            ended: false,
            runnable: false,
            dirty: false,
            hungry: [false; 2],
            buffer: 0,
            input: Bytes::new(),
            large: false,
            asked: None,
            watches_close: false,
            carry_taken: 0,
            pinned: 0,
            charges: VecDeque::new(),
            slots: VecDeque::new(),
            first: 0,
            working: 0,
            overlapping: None,
            output: Parts::default(),
            queued: 0,
            sent: 0,
            switch,
        }
    }

    /// What to ask for next and how many bytes to charge for it, if anything is to be asked for. Frames have at most `most` bytes.
    pub fn want(&self, most: i32) -> Option<(Want, usize)> {
        if self.ended || self.asked.is_some() {
            return None;
        }
        let (least, ahead) = match self.announced() {
            None if self.large => (4, 0),
            None => (4, limits::READ_AHEAD.of(self.switch)),
            Some(length) if length <= 0 || length > most => return None,
            Some(length) if 4 + length as usize <= self.input.len() => {
                let buffered = self.input.len();
                if !self.watches_close || buffered >= limits::CLOSE_WATCH_BYTES {
                    return None;
                }
                (buffered + 1, buffered + limits::READ_AHEAD.of(self.switch))
            }
            Some(length) => (4 + length as usize, limits::READ_AHEAD.of(self.switch)),
        };
        let want = Want {
            carry: self.input.clone(),
            least,
            most: least.max(ahead),
        };
        // A quiet connection holds nothing; one in the middle of a frame holds the frame.
        Some((want, if least > 4 { least } else { 0 }))
    }

    /// Keeps reading if the next request is one that must not run after its sender has closed the
    /// connection. The driver reports a close only to a `Receive`, and the close drops all requests
    /// that have not started. Other requests, such as produces with acks=0, still run after a close.
    pub fn watch_for_close(&mut self, is_unsafe_late: impl Fn(&[u8]) -> bool) {
        self.watches_close = self.input.get(4..).is_some_and(is_unsafe_late);
    }

    /// The `Receive` was issued.
    pub fn asked(&mut self, charge: usize, now: Time) {
        assert!(self.asked.is_none(), "C3: one Receive at a time");
        self.asked = Some(charge);
        self.asked_at = now;
        self.carry_taken = 0;
        self.pinned = 0;
    }

    /// The charge of the outstanding `Receive`.
    pub fn asked_charge(&self) -> usize {
        self.asked.unwrap_or(0)
    }

    /// Takes what was received. Answers the change of the bytes charged: (released, newly held).
    pub fn on_received(&mut self, bytes: Bytes, now: Time) -> (usize, usize) {
        let released = self.asked.take().unwrap_or(0);
        self.active = now;
        if self.ended {
            return (released, 0);
        }
        self.pinned = bytes.len();
        self.buffer = bytes.len();
        self.input = bytes;
        self.input.advance(self.carry_taken);
        (released, self.pinned)
    }

    /// Whether so much waits to be sent that no request is started.
    pub fn is_full(&self) -> bool {
        self.queued - self.sent > limits::UNSENT.of(self.switch) as u64
    }

    /// Judges what lies at the front of the input, and gives the next request a response slot when it may start.
    /// `overlaps` tells from a frame of which kind it is, if it may run beside others of that.
    pub fn take(&mut self, most: i32, overlaps: impl Fn(&[u8]) -> Option<i16>) -> Taken {
        if self.ended || self.is_full() {
            return Taken::Nothing;
        }
        let Some(length) = self.announced() else {
            return Taken::Nothing;
        };
        if length <= 0 || length > most {
            return if self.working == 0 {
                Taken::BadLength(length)
            } else {
                Taken::Nothing
            };
        }
        let whole = 4 + length as usize;
        if self.input.len() < whole {
            return Taken::Nothing;
        }
        let overlapping = overlaps(&self.input[4..whole]);
        let together = overlapping.is_some()
            && self.overlapping == overlapping
            && self.working < limits::OVERLAP.of(self.switch);
        if self.working > 0 && !together {
            return Taken::Nothing;
        }
        let frame = self.input.split_to(whole).slice(4..);
        if self.asked.is_some() {
            self.carry_taken += whole;
        }
        self.overlapping = overlapping;
        self.large = whole > limits::LARGE_FRAME.of(self.switch);
        Taken::Frame(self.sit(), frame)
    }

    fn sit(&mut self) -> u64 {
        let slot = self.first + self.slots.len() as u64;
        self.slots.push_back(ResponseSlot::Working(None));
        self.working += 1;
        // The buffer is held until the last request that begins in it is answered.
        let next = self.announced();
        let last = next.is_none_or(|length| 4 + i64::from(length) > self.input.len() as i64);
        if last && self.pinned > 0 {
            self.charges
                .push_back((slot, std::mem::take(&mut self.pinned)));
        }
        slot
    }

    /// What is charged for input without a whole frame: it is given back when more is asked for, which charges anew.
    pub fn unframed(&self) -> usize {
        self.pinned
    }

    fn announced(&self) -> Option<i32> {
        self.input
            .first_chunk()
            .map(|prefix| i32::from_be_bytes(*prefix))
    }

    /// The request of this response slot waits as this, or elsewhere.
    pub fn waits(&mut self, slot: u64, waiter: Option<Waiter>) {
        if let Some(ResponseSlot::Working(waiting)) = self.slot(slot) {
            *waiting = waiter;
        }
    }

    /// The request of this response slot is answered.
    pub fn answer(&mut self, slot: u64, reply: Reply) {
        plant!(self.switch, "responses-out-of-order" => let slot = if self.ended { slot } else { self.first });
        let Some(place) = self.slot(slot) else { return };
        assert!(
            matches!(place, ResponseSlot::Working(_)),
            "C1: one answer per response slot"
        );
        *place = ResponseSlot::Answered(reply);
        self.working -= 1;
    }

    fn slot(&mut self, slot: u64) -> Option<&mut ResponseSlot> {
        let index = slot.checked_sub(self.first)?;
        self.slots.get_mut(usize::try_from(index).ok()?)
    }

    /// Moves every answer whose turn it is to the output. Also answers how many charged bytes are free now.
    pub fn leave(&mut self) -> (Left, usize) {
        let (mut left, mut free) = (Left::Nothing, 0);
        if self.ended {
            return (left, free);
        }
        while let Some(ResponseSlot::Answered(_)) = self.slots.front() {
            let Some(ResponseSlot::Answered(reply)) = self.slots.pop_front() else {
                break;
            };
            while let Some(&(slot, bytes)) = self.charges.front() {
                if slot > self.first {
                    break;
                }
                free += bytes;
                self.charges.pop_front();
            }
            self.first += 1;
            match reply {
                Reply::Parts(parts) => {
                    self.queued += parts.len() as u64;
                    self.output.0.extend(parts.0);
                    left = Left::Output;
                }
                Reply::Silent => {}
                Reply::Close => {
                    self.ended = true;
                    return (Left::Ended, free);
                }
            }
        }
        (left, free)
    }

    /// What is to be sent now.
    pub fn output(&mut self) -> Option<Parts> {
        if self.output.0.is_empty() {
            return None;
        }
        Some(std::mem::take(&mut self.output))
    }

    /// The kernel has taken so many bytes in all. Answers how many are new.
    pub fn on_sent(&mut self, to: u64, now: Time) -> u64 {
        assert!(
            self.sent <= to && to <= self.queued,
            "C5: sent bytes were queued"
        );
        let new = to - self.sent;
        self.sent = to;
        self.active = now;
        new
    }

    /// Whether a request is in work: such a connection is not idle.
    pub fn is_busy(&self) -> bool {
        self.working > 0
    }

    /// Whether it waits for an answer that is more than what a fetch finds.
    pub fn is_owed(&self) -> bool {
        self.slots.iter().any(|slot| match slot {
            ResponseSlot::Working(Some(waiting)) => !waiting.is_fetch(),
            ResponseSlot::Working(None) => true,
            ResponseSlot::Answered(_) => false,
        })
    }

    /// Everything that is charged to it.
    pub fn charged(&self) -> usize {
        let requests: usize = self.charges.iter().map(|(_, bytes)| *bytes).sum();
        self.asked.unwrap_or(0) + self.pinned + requests
    }

    /// C1, C2, C5.
    pub fn check(&self) {
        let working = |slot: &&ResponseSlot| matches!(slot, ResponseSlot::Working(_));
        assert_eq!(
            self.working,
            self.slots.iter().filter(working).count(),
            "C2"
        );
        assert!(self.working <= 1 || self.overlapping.is_some(), "C2");
        let first = self.slots.front();
        assert!(self.ended || first.as_ref().is_none_or(working), "C1");
        assert!(self.sent <= self.queued, "C5");
    }

    /// Everything that is charged to it, and the pending requests that wait for it, when it is no more.
    pub fn on_closed(&mut self) -> (usize, Vec<Waiter>) {
        self.ended = true;
        let charged = self.charged();
        let waiting = self
            .slots
            .drain(..)
            .filter_map(|slot| match slot {
                ResponseSlot::Working(pending) => pending,
                ResponseSlot::Answered(_) => None,
            })
            .collect();
        (charged, waiting)
    }
}
