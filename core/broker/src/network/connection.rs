//! One connection: splits incoming bytes into frames, and sends responses in request order.
//!
//! `Front` supplies driver events and API responses. Reads and writes are returned to the caller,
//! never emitted here.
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
//! - Leased frames: only the start of a large frame is read until it has a lease.
//! - Sent bytes: the kernel never accepts more bytes than were queued.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use bytes::{Buf, Bytes};
use ottla_machine::{NodeId, Parts, Switch, Time, Want};
use ottla_protocol::ApiKey;

use super::admission::Admission;
use super::request_class::{RequestClass, RequestHead};
use super::request_pool::Lease;
use super::timelines::Timelines;
use super::unsent::Unsent;
use crate::limits;
use crate::request::caller::Caller;
use crate::request::counters::Client;
use crate::request::timeline::{Phase, Timeline};
use crate::request::waiter::Waiter;

/// The result of taking the next frame from the input.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum NextFrame {
    /// No request can start: the frame is incomplete, or must wait for earlier requests.
    Nothing,
    /// The length prefix is zero, negative or above the limit.
    BadLength(i32),
    /// The connection exceeds a limit, and its first request shows whether it is a node's.
    Identified,
    /// The request is a client's, and the broker sends its clients to other brokers.
    Unwelcome,
    /// The assigned response slot, and the frame without its length prefix.
    Frame(u64, Bytes),
}

/// The memory for a connection's next frame.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) enum FrameMemory {
    #[default]
    None,
    /// The connection is in the queue of this pool.
    Awaited(RequestClass),
    /// The frame has had its memory since this time.
    Leased(Lease, Time),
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
    /// Whether its latest request comes from a node that has ClusterAction, on any listener.
    pub is_node: bool,
    /// Whether it counts against the connection limits.
    pub is_counted: bool,
    /// The broker whose heartbeats or fetches arrive on it.
    pub broker: Option<NodeId>,
    /// The identity of the peer.
    pub caller: Arc<Caller>,
    /// Which of its requests may run.
    pub admission: Admission,
    /// The software name and version that the peer has sent before its login.
    pub software: Option<Box<str>>,
    /// Whether the peer is Ottla's client or node.
    pub is_ottla: bool,
    /// The peer's address, for log messages.
    pub peer: Box<str>,
    /// The name under which its responses are counted, once the client has identified itself.
    pub client: Option<Client>,
    /// The client id of its first request.
    pub client_id: Box<str>,
    /// When data was last received, queued for sending or sent.
    pub active: Time,
    /// Nothing more is read, started or sent.
    pub ended: bool,
    /// Whether it was closed without waiting for its output.
    pub is_aborted: bool,
    /// Whether it is in the queue of connections that may have a request to start.
    pub runnable: bool,
    /// Whether it is in the queue of connections with output to send.
    pub dirty: bool,
    /// The memory for its next frame.
    pub memory: FrameMemory,
    /// Whether its input is charged to the read-ahead pool.
    pub reads_ahead: bool,
    /// The size of the buffer that its latest frame keeps alive.
    pub pins: usize,
    /// The memory of its responses to a client.
    pub unsent: Unsent,
    /// Whether it is in the queue of the response pool.
    pub awaits_response_memory: bool,
    /// Whether the node has started to serve its listener.
    pub is_served: bool,
    /// The end of its delay, while it is muted.
    pub muted_until: Option<Time>,
    /// Whether its last fetch was withheld for `consumer_byte_rate`, so that the next one is not.
    pub has_fetch_turn: bool,
    /// The input bytes that are charged to the budget of muted connections, until the next read.
    pub set_aside: usize,
    /// Where its requests spend their time.
    pub timelines: Timelines,
    input: Bytes,
    /// The number of bytes that the last read returned.
    received: usize,
    /// Whether the input is part of a buffer that the driver shares between reads.
    is_input_shared: bool,
    /// Whether the last frame was large.
    large: bool,
    /// The `least` of the outstanding `Receive`, and the length of its carry.
    receiving: Option<(usize, usize)>,
    /// Whether to keep reading although a complete frame waits.
    watches_close: bool,
    /// How many bytes of the outstanding `Receive`'s carry have been taken as frames.
    carry_taken: usize,
    slots: VecDeque<ResponseSlot>,
    first: u64,
    working: usize,
    /// The API key of the requests in progress, if they may run concurrently.
    pub overlapping: Option<i16>,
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
            is_node: false,
            is_counted: true,
            broker: None,
            caller: Caller::anonymous(&peer),
            admission: Admission::Granted,
            software: None,
            is_ottla: false,
            peer,
            client: None,
            client_id: Box::default(),
            active: now,
            ended: false,
            is_aborted: false,
            runnable: false,
            dirty: false,
            memory: FrameMemory::None,
            reads_ahead: false,
            pins: 0,
            unsent: Unsent::default(),
            awaits_response_memory: false,
            is_served: false,
            muted_until: None,
            has_fetch_turn: false,
            set_aside: 0,
            timelines: Timelines::default(),
            input: Bytes::new(),
            received: 0,
            is_input_shared: false,
            large: false,
            receiving: None,
            watches_close: false,
            carry_taken: 0,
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

    /// The next read, if any. Frames have at most `most` bytes.
    pub fn want(&self, most: i32, reads_ahead: bool) -> Option<Want> {
        if self.ended || self.receiving.is_some() {
            return None;
        }
        // A muted connection is read only to notice its close, and a delayed new one not at all.
        if self.muted_until.is_some() && (!self.input.is_empty() || self.received == 0) {
            return None;
        }
        let (small, buffered) = (limits::SMALL_FRAME.of(self.switch), self.input.len());
        let ahead = match self.admission {
            Admission::Unauthenticated if self.is_busy() => return None,
            Admission::Unauthenticated => 0,
            _ if reads_ahead => limits::READ_AHEAD.of(self.switch),
            _ => limits::READ_AHEAD.of(self.switch).min(small),
        };
        let (least, most) = match self.frame_length() {
            None => (4, ahead),
            Some(length) if length <= 0 || length > most => return None,
            Some(length) if 4 + length as usize <= buffered => {
                let limit = if self.is_node {
                    limits::CLOSE_WATCH_BYTES
                } else {
                    small
                };
                if !self.watches_close || limit <= buffered {
                    return None;
                }
                (buffered + 1, buffered + ahead)
            }
            Some(length) if self.has_memory() => {
                let size = 4 + length as usize;
                (size, self.excess(size).map_or(ahead, |it| size + it))
            }
            Some(_) if small <= buffered => return None,
            Some(length) => (small.min(4 + length as usize), ahead),
        };
        Some(Want {
            carry: self.input.clone(),
            least,
            most: least.max(most),
        })
    }

    /// The bytes that the buffer of a large frame has beyond it. They save the next frame's first
    /// read.
    pub fn excess(&self, size: usize) -> Option<usize> {
        let is_large = limits::LARGE_FRAME.most() < size;
        (is_large && self.admission.is_admitted()).then(|| limits::SMALL_FRAME.of(self.switch))
    }

    /// Whether reading ahead is likely to save system calls.
    pub fn is_streaming(&self) -> bool {
        !self.large && limits::SMALL_FRAME.of(self.switch) <= self.received
    }

    /// Whether the next frame may be read in full. `admission` bounds the frames of a login.
    pub fn has_memory(&self) -> bool {
        matches!(self.memory, FrameMemory::Leased(..))
            || self.admission == Admission::Unauthenticated
    }

    /// Copies input that has to wait, so that it does not pin a larger buffer.
    pub fn detach_input(&mut self) {
        if std::mem::take(&mut self.is_input_shared) {
            self.input = Bytes::copy_from_slice(&self.input);
        }
    }

    /// Keeps reading if the next request is one that must not run after its sender has closed the
    /// connection. The driver reports a close only to a `Receive`, and the close drops all requests
    /// that have not started. Other requests, such as produces with acks=0, still run after a
    /// close.
    pub fn watch_for_close(&mut self, is_unsafe_late: impl Fn(&[u8]) -> bool) {
        self.watches_close = self.input.get(4..).is_some_and(is_unsafe_late);
    }

    /// Records that a `Receive` was issued.
    pub fn on_receive_issued(&mut self, want: &Want) {
        assert!(
            self.receiving.is_none(),
            "at most one Receive is outstanding"
        );
        self.receiving = Some((want.least, want.carry.len()));
        self.carry_taken = 0;
        // The driver returns the carry, so only the start of an unfinished frame is needed here. Once
        // that has decided the frame's lease, its length is enough.
        let length = self.frame_length().unwrap_or(0) as usize;
        if self.input.len() < 4 + length {
            self.input.truncate(match self.memory {
                FrameMemory::Leased(..) => 4,
                _ => limits::SMALL_FRAME.of(self.switch),
            });
        }
        self.input = Bytes::copy_from_slice(&self.input);
        self.is_input_shared = false;
    }

    /// Handles received bytes, and returns how many are new.
    pub fn on_received(&mut self, bytes: Bytes, now: Time) -> usize {
        let (least, carried) = self.receiving.take().unwrap_or_default();
        (self.active, self.received) = (now, bytes.len());
        self.timelines.wait(now, Some(Phase::Queue));
        if !self.ended {
            self.is_input_shared = least <= limits::LARGE_FRAME.most();
            self.input = bytes;
            self.input.advance(self.carry_taken);
        }
        self.received - carried
    }

    /// Whether too much output is unsent to start another request.
    fn is_full(&self) -> bool {
        self.queued - self.sent > limits::UNSENT.of(self.switch) as u64
    }

    /// Records why no request can start and no read is issued.
    pub fn on_held_up(&mut self, now: Time) {
        let awaits_memory =
            matches!(self.memory, FrameMemory::Awaited(_)) || self.awaits_response_memory;
        let phase = if self.receiving.is_some() || self.input.is_empty() {
            None
        } else if self.muted_until.is_some() {
            Some(Phase::Throttle)
        } else if !awaits_memory && (self.is_busy() || self.is_full()) {
            Some(Phase::Pipeline)
        } else {
            Some(Phase::Queue)
        };
        self.timelines.wait(now, phase);
    }

    /// The timeline of the request in this slot.
    pub fn timeline(&mut self, slot: u64) -> Option<&mut Timeline> {
        let index = slot.checked_sub(self.first)?;
        self.timelines.get_mut(usize::try_from(index).ok()?)
    }

    /// The number of input bytes that no request has taken.
    pub fn buffered(&self) -> usize {
        self.input.len()
    }

    /// The size of the next frame with its length prefix, once its start has arrived.
    pub fn next_size(&self, most: i32) -> Result<usize, NextFrame> {
        if self.ended || self.muted_until.is_some() || self.is_full() {
            return Err(NextFrame::Nothing);
        }
        let length = self.frame_length().ok_or(NextFrame::Nothing)?;
        if length <= 0 || length > most {
            return Err(match self.working {
                0 => NextFrame::BadLength(length),
                _ => NextFrame::Nothing,
            });
        }
        let size = 4 + length as usize;
        let has_start = size.min(limits::SMALL_FRAME.of(self.switch)) <= self.input.len();
        has_start.then_some(size).ok_or(NextFrame::Nothing)
    }

    /// Whether all of the next frame has arrived.
    pub fn has_complete_frame(&self) -> bool {
        self.next_size(i32::MAX)
            .is_ok_and(|size| size <= self.buffered())
    }

    /// The buffered part of the next frame, whose size is `size`.
    pub fn head(&self, size: usize) -> RequestHead<'_> {
        RequestHead(&self.input[4..size.min(self.input.len())])
    }

    /// The class of the next frame.
    pub fn class(&self, size: usize) -> RequestClass {
        match self.head(size).key() {
            Some(ApiKey::Produce | ApiKey::AppendStandby) => RequestClass::Produce,
            _ if self.is_node && size <= limits::NODE_FRAME_BYTES => RequestClass::Node,
            _ => RequestClass::Client,
        }
    }

    /// Whether a frame of this size is read without a lease.
    pub fn is_small(&self, size: usize) -> bool {
        size <= limits::SMALL_FRAME.of(self.switch)
    }

    /// Whether the requests in progress let another start. `overlapping` is its API key if it may
    /// run concurrently with others of that key.
    pub fn may_start(&self, overlapping: Option<i16>) -> bool {
        let together = overlapping.is_some()
            && self.overlapping == overlapping
            && self.working < limits::OVERLAP.of(self.switch);
        self.working == 0 || together
    }

    /// Takes the next frame, which is complete. Returns its response slot, its bytes without the
    /// length prefix, and whether those pin a larger buffer.
    pub fn take(&mut self, now: Time, size: usize) -> (u64, Bytes, bool) {
        self.timelines.on_started(now, size);
        let excess = self.excess(size);
        let is_shared = self.is_input_shared || size + excess.unwrap_or(0) < self.received;
        let frame = self.input.split_to(size).slice(4..);
        self.is_input_shared |= excess.is_some();
        if self.receiving.is_some() {
            self.carry_taken += size;
        }
        self.large = size > limits::LARGE_FRAME.of(self.switch);
        let slot = self.first + self.slots.len() as u64;
        self.slots.push_back(ResponseSlot::InProgress(None));
        self.working += 1;
        (slot, frame, is_shared)
    }

    /// Whether the request in this slot keeps its frame when the connection closes.
    pub fn outlives_close(&mut self, slot: u64, class: RequestClass) -> bool {
        let is_admitted = self.admission.is_admitted();
        match self.slot(slot) {
            Some(ResponseSlot::InProgress(None)) => is_admitted,
            Some(ResponseSlot::InProgress(Some(_))) => class == RequestClass::Produce,
            Some(ResponseSlot::Completed(_)) | None => false,
        }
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

    /// Moves the completed responses at the front of the queue to the output. Also returns their
    /// slots.
    pub fn drain_completed(&mut self, now: Time) -> (OutputState, Range<u64>) {
        let (mut left, first) = (OutputState::Nothing, self.first);
        let is_completed = |slot: &mut ResponseSlot| matches!(slot, ResponseSlot::Completed(_));
        while !self.ended
            && let Some(ResponseSlot::Completed(reply)) = self.slots.pop_front_if(is_completed)
        {
            self.first += 1;
            self.timelines.on_drained(now, self.queued, reply.size());
            match reply {
                Reply::Parts(parts) => {
                    self.queued += parts.len() as u64;
                    if !self.is_node {
                        self.unsent.push(self.queued, &parts);
                    }
                    self.output.0.extend(parts.0);
                    left = OutputState::Output;
                }
                Reply::Silent => {}
                Reply::Close => (self.ended, left) = (true, OutputState::Ended),
            }
        }
        if self.slots.is_empty() {
            self.slots.shrink_to(limits::IDLE_QUEUE_ENTRIES);
        }
        (left, first..self.first)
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

    /// Whether it is not being read, or has a response that is not sent yet.
    pub fn is_delayed(&self) -> bool {
        self.muted_until.is_some()
            || matches!(self.memory, FrameMemory::Awaited(_))
            || self.awaits_response_memory
            || self.sent < self.queued
    }

    /// Whether a request other than a fetch is in progress.
    pub fn has_pending_response(&self) -> bool {
        self.slots.iter().any(|slot| match slot {
            ResponseSlot::InProgress(Some(waiting)) => !waiting.is_fetch(),
            ResponseSlot::InProgress(None) => true,
            ResponseSlot::Completed(_) => false,
        })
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
            !self.slots.is_empty() || self.slots.capacity() <= limits::IDLE_QUEUE_ENTRIES,
            "a drained queue shrinks"
        );
        assert!(
            self.sent <= self.queued,
            "the kernel accepts only queued bytes"
        );
    }

    /// Its waiting requests.
    pub fn waiters(&self) -> Vec<Waiter> {
        let waiter = |slot: &ResponseSlot| match slot {
            ResponseSlot::InProgress(waiter) => *waiter,
            ResponseSlot::Completed(_) => None,
        };
        self.slots.iter().filter_map(waiter).collect()
    }
}
