//! One connection: splits incoming bytes into frames, and sends responses in request order.
//!
//! `Front` supplies driver events and API responses. Reads and writes are returned to the caller,
//! never emitted here. This file has the rules that span several parts.
//!
//! | part | owns |
//! |---|---|
//! | `peer` | who has connected, and what it may request |
//! | `input` | the reads, the buffered bytes and their memory |
//! | `slots` | the started requests, and their order |
//! | `output` | the responses that the kernel has not accepted yet |
//! | `mute` | the delay that a quota has imposed |
//!
//! | state | event | next |
//! |---|---|---|
//! | Open | [`Connection::end`], or a [`Reply::Close`] is due | Ending |
//! | Open, Ending | [`Connection::abort`] | Aborted |
//!
//! - Muting: no request starts while the connection is muted, not even a buffered one.

mod input;
mod mute;
mod output;
mod peer;
mod slots;

use std::ops::Range;

use bytes::Bytes;
use ottla_machine::{Parts, Switch, Time, Want};
use ottla_protocol::ApiKey;

use super::admission::Admission;
use super::request_class::RequestClass;
use super::timelines::Timelines;
use crate::limits;
use crate::request::timeline::{Phase, Timeline};
use crate::request::waiter::Waiter;
pub(crate) use input::FrameMemory;
use input::Input;
use mute::Mute;
use output::Output;
pub(crate) use peer::{Peer, Role};
pub(crate) use slots::Reply;
use slots::{Slot, Slots};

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

/// The state of a connection's output after completed responses were moved to it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OutputState {
    /// Nothing was ready.
    Nothing,
    /// Bytes are waiting in the output.
    Output,
    /// The connection closes after its output is sent.
    Ended,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Open,
    /// Nothing more is read, started or queued. The connection closes after its output is sent.
    Ending,
    /// The connection was closed without waiting for its output.
    Aborted,
}

/// One accepted connection.
#[derive(Clone, Debug)]
pub(crate) struct Connection {
    state: State,
    peer: Peer,
    input: Input,
    slots: Slots,
    output: Output,
    mute: Mute,
    timelines: Timelines,
    active_at: Time,
    is_counted: bool,
    /// Whether it is in the queue of connections that may have a request to start.
    is_runnable: bool,
    switch: Switch,
}

impl Connection {
    /// A connection that has just been accepted.
    pub fn new(peer: Peer, is_counted: bool, now: Time, switch: Switch) -> Connection {
        Connection {
            state: State::Open,
            peer,
            input: Input::new(switch),
            slots: Slots::default(),
            output: Output::default(),
            mute: Mute::default(),
            timelines: Timelines::default(),
            active_at: now,
            is_counted,
            is_runnable: false,
            switch,
        }
    }

    pub fn peer(&self) -> &Peer {
        &self.peer
    }

    pub fn peer_mut(&mut self) -> &mut Peer {
        &mut self.peer
    }

    pub fn role(&self) -> Role {
        self.peer.role()
    }

    pub fn input(&self) -> &Input {
        &self.input
    }

    pub fn input_mut(&mut self) -> &mut Input {
        &mut self.input
    }

    pub fn output(&self) -> &Output {
        &self.output
    }

    pub fn output_mut(&mut self) -> &mut Output {
        &mut self.output
    }

    pub fn mute(&self) -> &Mute {
        &self.mute
    }

    pub fn mute_mut(&mut self) -> &mut Mute {
        &mut self.mute
    }

    /// Where its requests spend their time.
    pub fn timelines_mut(&mut self) -> &mut Timelines {
        &mut self.timelines
    }

    /// When data was last received, queued for sending or sent.
    pub fn active_at(&self) -> Time {
        self.active_at
    }

    /// Whether it counts against the connection limits.
    pub fn is_counted(&self) -> bool {
        self.is_counted
    }

    pub fn is_open(&self) -> bool {
        self.state == State::Open
    }

    pub fn is_aborted(&self) -> bool {
        self.state == State::Aborted
    }

    /// Lets the connection close after its output is sent.
    pub fn end(&mut self) {
        assert!(self.is_open(), "a connection ends once");
        self.state = State::Ending;
    }

    /// Records that the connection closes without waiting for its output.
    pub fn abort(&mut self) {
        self.state = State::Aborted;
    }

    /// Returns whether the caller must add it to the queue of runnable connections.
    pub fn mark_runnable(&mut self) -> bool {
        !std::mem::replace(&mut self.is_runnable, true)
    }

    /// Records that it has left that queue.
    pub fn on_run(&mut self) {
        self.is_runnable = false;
    }

    /// Ends its delay, which does not count as idle time.
    pub fn unmute(&mut self, now: Time) {
        self.mute.end();
        self.active_at = now;
    }

    /// The next read, if any. Frames have at most `most` bytes.
    pub fn want(&self, most: i32, reads_ahead: bool) -> Option<Want> {
        if !self.is_open() || self.input.is_receiving() {
            return None;
        }
        // A muted connection is read only to notice its close, and a delayed new one not at all.
        if self.mute.is_active() && (0 < self.input.buffered() || !self.input.has_been_read()) {
            return None;
        }
        if self.peer.admission() == Admission::Unauthenticated && self.is_busy() {
            return None;
        }
        self.input.want(&self.peer, most, reads_ahead)
    }

    /// Records that a `Receive` was issued.
    pub fn on_receive_issued(&mut self, now: Time, want: &Want) {
        self.input.on_receive_issued(want);
        let has_input = !want.carry.is_empty();
        self.timelines.on_receive_issued(now, has_input);
    }

    /// Handles received bytes, and returns how many are new.
    pub fn on_received(&mut self, bytes: Bytes, now: Time) -> usize {
        self.active_at = now;
        self.timelines.wait(now, Some(Phase::Queue));
        self.input.on_received(bytes, self.is_open())
    }

    fn awaits_memory(&self) -> bool {
        matches!(self.input.memory(), FrameMemory::Awaited(_)) || self.output.awaits_memory()
    }

    /// Records why no request can start and no read is issued.
    pub fn on_held_up(&mut self, now: Time) {
        let phase = if self.input.is_receiving() || self.input.buffered() == 0 {
            None
        } else if self.mute.is_active() {
            Some(Phase::Throttle)
        } else if !self.awaits_memory() && (self.is_busy() || self.output.is_full(self.switch)) {
            Some(Phase::Pipeline)
        } else {
            Some(Phase::Queue)
        };
        self.timelines.wait(now, phase);
        self.input.detach();
    }

    /// The timeline of the request in this slot.
    pub fn timeline(&mut self, slot: u64) -> Option<&mut Timeline> {
        self.timelines.get_mut(self.slots.index_of(slot)?)
    }

    /// The size of the next frame with its length prefix, once its start has arrived.
    pub fn next_size(&self, most: i32) -> Result<usize, NextFrame> {
        if !self.is_open() || self.mute.is_active() || self.output.is_full(self.switch) {
            return Err(NextFrame::Nothing);
        }
        let length = self.input.frame_length().ok_or(NextFrame::Nothing)?;
        if length <= 0 || length > most {
            return Err(match self.is_busy() {
                true => NextFrame::Nothing,
                false => NextFrame::BadLength(length),
            });
        }
        let size = 4 + length as usize;
        let has_start = size.min(limits::SMALL_FRAME.of(self.switch)) <= self.input.buffered();
        has_start.then_some(size).ok_or(NextFrame::Nothing)
    }

    /// Whether all of the next frame has arrived.
    pub fn has_complete_frame(&self) -> bool {
        self.next_size(i32::MAX)
            .is_ok_and(|size| size <= self.input.buffered())
    }

    /// The class of the next frame.
    pub fn class(&self, size: usize) -> RequestClass {
        match self.input.head(size).key() {
            Some(ApiKey::Produce | ApiKey::AppendStandby) => RequestClass::Produce,
            _ if self.peer.role().is_node() && size <= limits::NODE_FRAME_BYTES => {
                RequestClass::Node
            }
            _ => RequestClass::Client,
        }
    }

    /// Whether the requests in progress let another start. `overlapping` is its API key if it may
    /// run concurrently with others of that key.
    pub fn may_start(&self, overlapping: Option<i16>) -> bool {
        self.slots.may_start(overlapping, self.switch)
    }

    /// Takes the next frame, which is complete. Returns its response slot, its bytes without the
    /// length prefix, and whether those pin a larger buffer.
    pub fn take(&mut self, now: Time, size: usize, overlapping: Option<i16>) -> (u64, Bytes, bool) {
        self.timelines.on_started(now, size);
        let (frame, is_shared) = self.input.take(size, self.peer.admission());
        (self.slots.start(overlapping), frame, is_shared)
    }

    /// Whether the request in this slot keeps its frame when the connection closes.
    pub fn outlives_close(&self, slot: u64, class: RequestClass) -> bool {
        match self.slots.get(slot) {
            Some(Slot::InProgress(None)) => self.peer.admission().is_admitted(),
            Some(Slot::InProgress(Some(_))) => class == RequestClass::Produce,
            Some(Slot::Completed(_)) | None => false,
        }
    }

    /// Records what the request in this slot waits for. `None` means that it is parked elsewhere.
    pub fn set_waiter(&mut self, slot: u64, waiter: Option<Waiter>) {
        self.slots.set_waiter(slot, waiter);
    }

    /// Completes the request in this slot.
    pub fn complete(&mut self, slot: u64, reply: Reply) {
        self.slots.complete(slot, reply);
    }

    /// Moves the completed responses at the front of the queue to the output. Also returns their
    /// slots.
    pub fn drain_completed(&mut self, now: Time) -> (OutputState, Range<u64>) {
        let (mut left, first) = (OutputState::Nothing, self.slots.first());
        while self.is_open()
            && let Some(reply) = self.slots.pop_completed()
        {
            self.timelines
                .on_drained(now, self.output.queued(), reply.size());
            match reply {
                Reply::Parts(parts) => {
                    self.output.push(parts, self.peer.role());
                    left = OutputState::Output;
                }
                Reply::Silent => {}
                Reply::Close => {
                    self.end();
                    left = OutputState::Ended;
                }
            }
        }
        (left, first..self.slots.first())
    }

    /// Takes the output to send.
    pub fn take_output(&mut self, now: Time) -> Option<Parts> {
        let parts = self.output.take(now)?;
        self.active_at = now;
        Some(parts)
    }

    /// Records that the kernel has accepted `to` bytes in total, and returns how many are new.
    pub fn on_sent(&mut self, to: u64, now: Time) -> u64 {
        self.active_at = now;
        self.output.on_sent(to)
    }

    /// Whether a request is in progress, so that the connection is not idle.
    pub fn is_busy(&self) -> bool {
        self.slots.is_busy()
    }

    /// Whether it is not being read, or has a response that is not sent yet.
    pub fn is_delayed(&self) -> bool {
        self.mute.is_active() || self.awaits_memory() || !self.output.is_sent()
    }

    /// Whether a request other than a fetch is in progress.
    pub fn has_pending_response(&self) -> bool {
        let mut waiters = self.slots.waiters();
        waiters.any(|waiter| waiter.is_none_or(|it| !it.is_fetch()))
    }

    /// Its waiting requests.
    pub fn waiters(&self) -> Vec<Waiter> {
        self.slots.waiters().flatten().collect()
    }

    /// Panics if an invariant is violated.
    pub fn check(&self) {
        self.slots.check();
        let first = self.slots.get(self.slots.first());
        assert!(
            !self.is_open() || !matches!(first, Some(Slot::Completed(_))),
            "responses are sent in slot order"
        );
    }
}
