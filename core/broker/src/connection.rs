//! One connection: splits incoming bytes into frames, and sends responses in request order.
//!
//! `Front` supplies driver events and API responses. Reads and writes are returned to the caller,
//! never emitted here. This module knows frames, response slots and bytes, but no API.
//!
//! | state of a response slot | event | next |
//! |---|---|---|
//! | (none) | [`Connection::take`] gives its frame | InProgress |
//! | InProgress | [`Connection::complete`] | Completed |
//! | Completed, first in the queue | [`Connection::drain_completed`] | (removed: sent, silent, or closing) |
//!
//! - Response order: responses are sent in slot order, regardless of completion order.
//! - Request order: a request starts after all earlier ones have completed, except that consecutive
//!   requests of an overlapping kind (Produce, OffsetCommit) run concurrently.
//! - Muting: no request starts while the connection is muted, not even a buffered one.
//! - One read: at most one `Receive` is outstanding, and none while a complete frame is unread,
//!   except under [`Connection::watch_for_close`].
//! - Validated lengths: a length prefix is validated before buffer space is requested for its
//!   frame.
//! - Sent bytes: the kernel never accepts more bytes than were queued.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::{Buf, Bytes};
use ottla_machine::{NodeId, Parts, Switch, Time, Want, plant};

use crate::admission::Admission;
use crate::caller::Caller;
use crate::counters::Client;
use crate::limits;
use crate::waiter::Waiter;

/// The result of taking the next frame from the input.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum NextFrame {
    /// No request can start: the frame is incomplete, or must wait for earlier requests.
    Nothing,
    /// The length prefix is zero, negative or above the limit.
    BadLength(i32),
    /// The assigned response slot, and the frame without its length prefix.
    Frame(u64, Bytes),
}

/// The outcome of a request.
#[derive(Clone, Debug)]
pub(crate) enum Reply {
    /// These bytes, length prefix included.
    Parts(Parts),
    /// No response, as for acks=0.
    Silent,
    /// The connection closes after the earlier responses are sent.
    Close,
}

impl Reply {
    /// The number of bytes to send.
    pub fn size(&self) -> usize {
        match self {
            Reply::Parts(parts) => parts.len(),
            Reply::Silent | Reply::Close => 0,
        }
    }
}

#[derive(Clone, Debug)]
enum ResponseSlot {
    InProgress(Option<Waiter>),
    Completed(Reply),
}

/// The state of a connection's output after completed responses were moved to it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OutputState {
    /// Nothing was ready.
    Nothing,
    /// Bytes are waiting in `output`.
    Output,
    /// The connection closes after `output` is sent.
    Ended,
}

/// One accepted connection.
#[derive(Clone, Debug)]
pub(crate) struct Connection {
    /// The listener that accepted it.
    pub listener: u16,
    /// Whether it is another node's connection to the controller listener. Those are served before
    /// clients, and until this node has left the cluster.
    pub of_node: bool,
    /// The broker whose heartbeats or fetches arrive on it.
    pub broker: Option<NodeId>,
    /// The identity of the peer.
    pub caller: Arc<Caller>,
    /// Which of its requests may run.
    pub admission: Admission,
    /// The software name and version that the peer has sent before its login.
    pub software: Option<Box<str>>,
    /// The peer's address, for log messages.
    pub peer: Box<str>,
    /// The name under which its responses are counted, once the client has identified itself.
    pub client: Option<Client>,
    /// The client id of its first request.
    pub client_id: Box<str>,
    /// When data was last received, queued for sending or sent.
    pub active: Time,
    /// When the outstanding `Receive` was issued.
    pub receive_at: Time,
    /// Nothing more is read, started or sent.
    pub ended: bool,
    /// Whether it is in the queue of connections that may have a request to start.
    pub runnable: bool,
    /// Whether it is in the queue of connections with output to send.
    pub dirty: bool,
    /// Whether it is in each of the two queues that wait for buffer space: within a frame, and
    /// between frames.
    pub starved: [bool; 2],
    /// The size of the buffer that the input is part of.
    pub buffer: usize,
    /// Whether the node has started to serve its listener.
    pub is_served: bool,
    /// The end of its delay, while it is muted.
    pub muted_until: Option<Time>,
    /// The input bytes that are charged to the budget of muted connections, until the next read.
    pub set_aside: usize,
    input: Bytes,
    /// Whether the last frame was large. The next prefix is then read alone, so that another large
    /// frame needs no copy.
    large: bool,
    receiving: Option<usize>,
    /// Whether to keep reading although a complete frame waits.
    watches_close: bool,
    /// How many bytes of the outstanding `Receive`'s carry have been taken as frames.
    carry_taken: usize,
    pinned: usize,
    charges: VecDeque<(u64, usize)>,
    slots: VecDeque<ResponseSlot>,
    first: u64,
    working: usize,
    /// The API key of the requests in progress, if they may run concurrently.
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
            caller: Caller::anonymous(&peer),
            admission: Admission::Granted,
            software: None,
            peer,
            client: None,
            client_id: Box::default(),
            active: now,
            receive_at: now,
            ended: false,
            runnable: false,
            dirty: false,
            starved: [false; 2],
            buffer: 0,
            is_served: false,
            muted_until: None,
            set_aside: 0,
            input: Bytes::new(),
            large: false,
            receiving: None,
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

    /// The next read, if any, and the bytes to charge for it. Frames have at most `most` bytes.
    pub fn want(&self, most: i32) -> Option<(Want, usize)> {
        if self.ended || self.receiving.is_some() {
            return None;
        }
        // A muted connection is read only to notice its close, and a delayed new one not at all.
        if self.muted_until.is_some() && (!self.input.is_empty() || self.buffer == 0) {
            return None;
        }
        let read_ahead = match self.admission {
            Admission::Unauthenticated if self.is_busy() => return None,
            Admission::Unauthenticated => 0,
            _ => limits::READ_AHEAD.of(self.switch),
        };
        let (least, ahead) = match self.frame_length() {
            None if self.large => (4, 0),
            None => (4, read_ahead),
            Some(length) if length <= 0 || length > most => return None,
            Some(length) if 4 + length as usize <= self.input.len() => {
                let buffered = self.input.len();
                if !self.watches_close || buffered >= limits::CLOSE_WATCH_BYTES {
                    return None;
                }
                (buffered + 1, buffered + read_ahead)
            }
            Some(length) => (4 + length as usize, read_ahead),
        };
        let want = Want {
            carry: self.input.clone(),
            least,
            most: least.max(ahead),
        };
        // An idle connection is charged nothing, and one with a partial frame is charged the whole
        // frame.
        Some((want, if least > 4 { least } else { 0 }))
    }

    /// Keeps reading if the next request is one that must not run after its sender has closed the
    /// connection. The driver reports a close only to a `Receive`, and the close drops all requests
    /// that have not started. Other requests, such as produces with acks=0, still run after a
    /// close.
    pub fn watch_for_close(&mut self, is_unsafe_late: impl Fn(&[u8]) -> bool) {
        self.watches_close = self.input.get(4..).is_some_and(is_unsafe_late);
    }

    /// Records that a `Receive` was issued.
    pub fn on_receive_issued(&mut self, charge: usize, now: Time) {
        assert!(
            self.receiving.is_none(),
            "at most one Receive is outstanding"
        );
        self.receiving = Some(charge);
        self.receive_at = now;
        self.carry_taken = 0;
        self.pinned = 0;
    }

    /// The charge of the outstanding `Receive`.
    pub fn receive_charge(&self) -> usize {
        self.receiving.unwrap_or(0)
    }

    /// Handles received bytes. Returns the charged bytes that are released and those that are newly
    /// held.
    pub fn on_received(&mut self, bytes: Bytes, now: Time) -> (usize, usize) {
        let released = self.receiving.take().unwrap_or(0);
        self.active = now;
        if self.ended {
            return (released, 0);
        }
        if self.admission != Admission::Unauthenticated {
            self.pinned = bytes.len();
        }
        self.buffer = bytes.len();
        self.input = bytes;
        self.input.advance(self.carry_taken);
        (released, self.pinned)
    }

    /// Whether too much output is unsent to start another request.
    pub fn is_full(&self) -> bool {
        self.queued - self.sent > limits::UNSENT.of(self.switch) as u64
    }

    /// Takes the next request and assigns it a response slot, if it may start. `overlaps` returns
    /// the API key of a frame that may run concurrently with others of that key.
    pub fn take(&mut self, most: i32, overlaps: impl Fn(&[u8]) -> Option<i16>) -> NextFrame {
        let is_muted = self.muted_until.is_some();
        plant!(self.switch, "muted-produces-run" => let is_muted = is_muted && self.input.get(4..6) != Some(&[0, 0]));
        if self.ended || is_muted || self.is_full() {
            return NextFrame::Nothing;
        }
        let Some(length) = self.frame_length() else {
            return NextFrame::Nothing;
        };
        if length <= 0 || length > most {
            return if self.working == 0 {
                NextFrame::BadLength(length)
            } else {
                NextFrame::Nothing
            };
        }
        let whole = 4 + length as usize;
        if self.input.len() < whole {
            return NextFrame::Nothing;
        }
        let overlapping = overlaps(&self.input[4..whole]).filter(|_| self.admission.is_admitted());
        let together = overlapping.is_some()
            && self.overlapping == overlapping
            && self.working < limits::OVERLAP.of(self.switch);
        if self.working > 0 && !together {
            return NextFrame::Nothing;
        }
        let frame = self.input.split_to(whole).slice(4..);
        if self.receiving.is_some() {
            self.carry_taken += whole;
        }
        self.overlapping = overlapping;
        self.large = whole > limits::LARGE_FRAME.of(self.switch);
        NextFrame::Frame(self.assign_slot(), frame)
    }

    fn assign_slot(&mut self) -> u64 {
        let slot = self.first + self.slots.len() as u64;
        self.slots.push_back(ResponseSlot::InProgress(None));
        self.working += 1;
        // The buffer is charged until the last request that starts in it completes.
        let next = self.frame_length();
        let last = next.is_none_or(|length| 4 + i64::from(length) > self.input.len() as i64);
        if last && self.pinned > 0 {
            self.charges
                .push_back((slot, std::mem::take(&mut self.pinned)));
        }
        slot
    }

    /// The charge for input without a complete frame. The next `Receive` replaces it with its own.
    pub fn unframed(&self) -> usize {
        self.pinned
    }

    /// Moves the charge for waiting input to `set_aside`, and returns it.
    pub fn set_input_aside(&mut self) -> usize {
        self.set_aside += self.pinned;
        std::mem::take(&mut self.pinned)
    }

    fn frame_length(&self) -> Option<i32> {
        self.input
            .first_chunk()
            .map(|prefix| i32::from_be_bytes(*prefix))
    }

    /// Records what the request in this slot waits for. `None` means that it is parked elsewhere.
    pub fn set_waiter(&mut self, slot: u64, waiter: Option<Waiter>) {
        if let Some(ResponseSlot::InProgress(waiting)) = self.slot(slot) {
            *waiting = waiter;
        }
    }

    /// Completes the request in this slot.
    pub fn complete(&mut self, slot: u64, reply: Reply) {
        plant!(self.switch, "responses-out-of-order" => let slot = if self.ended { slot } else { self.first });
        let Some(place) = self.slot(slot) else { return };
        assert!(
            matches!(place, ResponseSlot::InProgress(_)),
            "each response slot is filled once"
        );
        *place = ResponseSlot::Completed(reply);
        self.working -= 1;
    }

    fn slot(&mut self, slot: u64) -> Option<&mut ResponseSlot> {
        let index = slot.checked_sub(self.first)?;
        self.slots.get_mut(usize::try_from(index).ok()?)
    }

    /// Moves the completed responses at the front of the queue to the output. Also returns the
    /// charged bytes that this frees.
    pub fn drain_completed(&mut self) -> (OutputState, usize) {
        let (mut left, mut free) = (OutputState::Nothing, 0);
        if self.ended {
            return (left, free);
        }
        while let Some(ResponseSlot::Completed(_)) = self.slots.front() {
            let Some(ResponseSlot::Completed(reply)) = self.slots.pop_front() else {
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
                    left = OutputState::Output;
                }
                Reply::Silent => {}
                Reply::Close => {
                    self.ended = true;
                    return (OutputState::Ended, free);
                }
            }
        }
        (left, free)
    }

    /// Takes the output to send.
    pub fn output(&mut self) -> Option<Parts> {
        if self.output.0.is_empty() {
            return None;
        }
        Some(std::mem::take(&mut self.output))
    }

    /// Records that the kernel has accepted `to` bytes in total, and returns how many are new.
    pub fn on_sent(&mut self, to: u64, now: Time) -> u64 {
        assert!(
            self.sent <= to && to <= self.queued,
            "the kernel accepts only queued bytes"
        );
        let new = to - self.sent;
        self.sent = to;
        self.active = now;
        new
    }

    /// Whether a request is in progress, so that the connection is not idle.
    pub fn is_busy(&self) -> bool {
        self.working > 0
    }

    /// Whether a request other than a fetch is in progress.
    pub fn has_pending_response(&self) -> bool {
        self.slots.iter().any(|slot| match slot {
            ResponseSlot::InProgress(Some(waiting)) => !waiting.is_fetch(),
            ResponseSlot::InProgress(None) => true,
            ResponseSlot::Completed(_) => false,
        })
    }

    /// The total bytes charged to the connection.
    pub fn charged(&self) -> usize {
        let requests: usize = self.charges.iter().map(|(_, bytes)| *bytes).sum();
        self.receiving.unwrap_or(0) + self.pinned + requests
    }

    /// Panics if an invariant is violated.
    pub fn check(&self) {
        let working = |slot: &&ResponseSlot| matches!(slot, ResponseSlot::InProgress(_));
        assert_eq!(
            self.working,
            self.slots.iter().filter(working).count(),
            "the count of requests in progress is right"
        );
        assert!(
            self.working <= 1 || self.overlapping.is_some(),
            "only requests of an overlapping kind run concurrently"
        );
        let first = self.slots.front();
        assert!(
            self.ended || first.as_ref().is_none_or(working),
            "responses are sent in slot order"
        );
        assert!(
            self.sent <= self.queued,
            "the kernel accepts only queued bytes"
        );
    }

    /// Ends the connection. Returns its charged bytes and its waiting requests.
    pub fn on_closed(&mut self) -> (usize, Vec<Waiter>) {
        self.ended = true;
        let charged = self.charged();
        let waiting = self
            .slots
            .drain(..)
            .filter_map(|slot| match slot {
                ResponseSlot::InProgress(pending) => pending,
                ResponseSlot::Completed(_) => None,
            })
            .collect();
        (charged, waiting)
    }
}
