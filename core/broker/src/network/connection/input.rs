//! The bytes that a connection has received and no request has taken, and the memory for them.
//!
//! | reading | event | next |
//! |---|---|---|
//! | NotServed | the node serves the connection's listener | Idle |
//! | Idle | a `Receive` is issued | Receiving |
//! | Receiving | bytes arrive | Idle |
//!
//! - One read: at most one `Receive` is outstanding, and none while a complete frame is unread,
//!   except under [`Input::watch_for_close`].
//! - Validated lengths: a length prefix is validated before buffer space is requested for its
//!   frame.
//! - Leased frames: only the start of a large frame is read until it has a lease.

use bytes::{Buf, Bytes};
use ottla_machine::{Switch, Time, Want};

use super::peer::Peer;
use crate::limits;
use crate::network::admission::Admission;
use crate::network::request_class::{RequestClass, RequestHead};
use crate::network::request_pool::Lease;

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

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Reading {
    NotServed,
    Idle,
    Receiving {
        /// The `least` of the `Receive`.
        least: usize,
        /// The length of its carry.
        carried: usize,
        /// How many bytes of the carry have been taken as frames since.
        taken: usize,
    },
}

#[derive(Clone, Debug)]
pub(crate) struct Input {
    buffer: Bytes,
    reading: Reading,
    memory: FrameMemory,
    /// The number of bytes that the last read returned.
    received: usize,
    /// The size of the latest frame.
    frame_size: usize,
    pins: usize,
    /// Whether `buffer` is part of one that the driver shares between reads.
    is_shared: bool,
    /// Whether to keep reading although a complete frame waits.
    watches_close: bool,
    reads_ahead: bool,
    switch: Switch,
}

impl Input {
    pub(super) fn new(switch: Switch) -> Input {
        Input {
            buffer: Bytes::new(),
            reading: Reading::NotServed,
            memory: FrameMemory::None,
            received: 0,
            frame_size: 0,
            pins: 0,
            is_shared: false,
            watches_close: false,
            reads_ahead: false,
            switch,
        }
    }

    /// Records that the node has started to serve the connection's listener.
    pub fn serve(&mut self) {
        if self.reading == Reading::NotServed {
            self.reading = Reading::Idle;
        }
    }

    pub fn is_served(&self) -> bool {
        self.reading != Reading::NotServed
    }

    pub(super) fn is_receiving(&self) -> bool {
        matches!(self.reading, Reading::Receiving { .. })
    }

    pub(super) fn has_been_read(&self) -> bool {
        self.received > 0
    }

    /// The number of bytes that no request has taken.
    pub fn buffered(&self) -> usize {
        self.buffer.len()
    }

    /// The length prefix of the next frame, once it has arrived.
    pub(super) fn frame_length(&self) -> Option<i32> {
        self.buffer
            .first_chunk()
            .map(|prefix| i32::from_be_bytes(*prefix))
    }

    /// The buffered part of the next frame, whose size is `size`.
    pub fn head(&self, size: usize) -> RequestHead<'_> {
        RequestHead(&self.buffer[4..size.min(self.buffer.len())])
    }

    /// Whether a frame of this size is read without a lease.
    pub fn is_small(&self, size: usize) -> bool {
        size <= limits::SMALL_FRAME.of(self.switch)
    }

    /// Whether reading ahead is likely to save system calls.
    pub fn is_streaming(&self) -> bool {
        self.frame_size <= limits::LARGE_FRAME.of(self.switch)
            && limits::SMALL_FRAME.of(self.switch) <= self.received
    }

    /// The memory for the next frame.
    pub fn memory(&self) -> FrameMemory {
        self.memory
    }

    /// Sets the memory for the next frame, and returns the previous one.
    pub fn replace_memory(&mut self, memory: FrameMemory) -> FrameMemory {
        std::mem::replace(&mut self.memory, memory)
    }

    /// Whether the next frame may be read in full. `admission` bounds the frames of a login.
    pub fn has_memory(&self, admission: Admission) -> bool {
        matches!(self.memory, FrameMemory::Leased(..)) || admission == Admission::Unauthenticated
    }

    /// Whether the input is charged to the read-ahead pool.
    pub fn reads_ahead(&self) -> bool {
        self.reads_ahead
    }

    pub fn set_reads_ahead(&mut self, reads_ahead: bool) {
        self.reads_ahead = reads_ahead;
    }

    /// The size of the buffer that the latest frame keeps alive.
    pub fn pins(&self) -> usize {
        self.pins
    }

    /// Records that the latest frame stays in the driver's shared buffer.
    pub fn pin_shared_buffer(&mut self) {
        self.pins = self.pins.max(limits::RECEIVE_BUFFER_BYTES);
    }

    /// The next read, if the buffered bytes call for one. Frames have at most `most` bytes.
    pub(super) fn want(&self, peer: &Peer, most: i32, reads_ahead: bool) -> Option<Want> {
        let (small, buffered) = (limits::SMALL_FRAME.of(self.switch), self.buffer.len());
        let admission = peer.admission();
        let ahead = match admission {
            Admission::Unauthenticated => 0,
            _ if reads_ahead => limits::READ_AHEAD.of(self.switch),
            _ => limits::READ_AHEAD.of(self.switch).min(small),
        };
        let (least, most) = match self.frame_length() {
            None => (4, ahead),
            Some(length) if length <= 0 || length > most => return None,
            Some(length) if 4 + length as usize <= buffered => {
                let limit = if peer.role().is_node() {
                    limits::CLOSE_WATCH_BYTES
                } else {
                    small
                };
                if !self.watches_close || limit <= buffered {
                    return None;
                }
                (buffered + 1, buffered + ahead)
            }
            Some(length) if self.has_memory(admission) => {
                let size = 4 + length as usize;
                let excess = self.excess(size, admission);
                (size, excess.map_or(ahead, |it| size + it))
            }
            Some(_) if small <= buffered => return None,
            Some(length) => (small.min(4 + length as usize), ahead),
        };
        Some(Want {
            carry: self.buffer.clone(),
            least,
            most: least.max(most),
        })
    }

    /// The bytes that the buffer of a large frame has beyond it. They save the next frame's first
    /// read.
    fn excess(&self, size: usize, admission: Admission) -> Option<usize> {
        let is_large = limits::LARGE_FRAME.most() < size;
        (is_large && admission.is_admitted()).then(|| limits::SMALL_FRAME.of(self.switch))
    }

    /// Copies input that has to wait, so that it does not pin a larger buffer.
    pub(super) fn detach(&mut self) {
        if std::mem::take(&mut self.is_shared) {
            self.buffer = Bytes::copy_from_slice(&self.buffer);
        }
    }

    /// Keeps reading if the next request is one that must not run after its sender has closed the
    /// connection. The driver reports a close only to a `Receive`, and the close drops all requests
    /// that have not started. Other requests, such as produces with acks=0, still run after a
    /// close.
    pub fn watch_for_close(&mut self, is_unsafe_late: impl Fn(&[u8]) -> bool) {
        self.watches_close = self.buffer.get(4..).is_some_and(is_unsafe_late);
    }

    pub(super) fn on_receive_issued(&mut self, want: &Want) {
        assert_eq!(
            self.reading,
            Reading::Idle,
            "at most one Receive is outstanding"
        );
        self.reading = Reading::Receiving {
            least: want.least,
            carried: want.carry.len(),
            taken: 0,
        };
        // The driver returns the carry, so only the start of an unfinished frame is needed here. Once
        // that has decided the frame's lease, its length is enough.
        let length = self.frame_length().unwrap_or(0) as usize;
        if self.buffer.len() < 4 + length {
            self.buffer.truncate(match self.memory {
                FrameMemory::Leased(..) => 4,
                _ => limits::SMALL_FRAME.of(self.switch),
            });
        }
        self.buffer = Bytes::copy_from_slice(&self.buffer);
        self.is_shared = false;
    }

    /// Completes the `Receive`, and returns how many bytes are new. Only an open connection keeps
    /// them.
    pub(super) fn on_received(&mut self, bytes: Bytes, is_open: bool) -> usize {
        let (least, carried, taken) = match self.reading {
            Reading::Receiving {
                least,
                carried,
                taken,
            } => {
                self.reading = Reading::Idle;
                (least, carried, taken)
            }
            // Only tests deliver bytes without a `Receive`.
            Reading::NotServed | Reading::Idle => (0, 0, 0),
        };
        self.received = bytes.len();
        if is_open {
            self.is_shared = least <= limits::LARGE_FRAME.most();
            self.buffer = bytes;
            self.buffer.advance(taken);
        }
        self.received - carried
    }

    /// Takes the next frame, which is complete. Returns its bytes without the length prefix, and
    /// whether those pin a larger buffer.
    pub(super) fn take(&mut self, size: usize, admission: Admission) -> (Bytes, bool) {
        let excess = self.excess(size, admission);
        self.frame_size = size;
        self.pins = size + excess.unwrap_or(0);
        let is_shared = self.is_shared || self.pins < self.received;
        self.is_shared |= excess.is_some();
        if let Reading::Receiving { taken, .. } = &mut self.reading {
            *taken += size;
        }
        (self.buffer.split_to(size).slice(4..), is_shared)
    }
}
