//! The memory of one connection's unsent responses. A response is charged until the kernel has
//! accepted its last byte, because its parts share buffers.

use std::collections::VecDeque;

use ottla_machine::{Part, Parts, Time};

use crate::limits;

#[derive(Clone, Copy, Debug)]
struct Response {
    /// The position of its end in the connection's output.
    end: u64,
    bytes: usize,
    /// When the driver got it.
    queued_at: Time,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Unsent {
    responses: VecDeque<Response>,
    bytes: usize,
    /// When the kernel last accepted bytes.
    sent_at: Option<Time>,
}

impl Unsent {
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Charges a response that ends at position `end`.
    pub fn push(&mut self, end: u64, parts: &Parts) {
        assert!(
            parts.0.iter().all(|it| matches!(it, Part::Bytes(_))),
            "a response has no file range, whose bytes nothing would have verified"
        );
        let bytes = parts.len() + parts.0.len() * limits::PART_OVERHEAD;
        self.bytes += bytes;
        self.responses.push_back(Response {
            end,
            bytes,
            queued_at: Time::NEVER,
        });
    }

    /// Records that the driver has got all responses.
    pub fn on_queued(&mut self, now: Time) {
        let newest = self.responses.iter_mut().rev();
        for response in newest.take_while(|it| it.queued_at == Time::NEVER) {
            response.queued_at = now;
        }
    }

    /// Releases the responses up to position `to`, and returns their charge.
    pub fn release(&mut self, now: Time, to: u64) -> usize {
        let before = self.bytes;
        while let Some(response) = self.responses.pop_front_if(|it| it.end <= to) {
            self.bytes -= response.bytes;
        }
        if self.responses.is_empty() {
            self.responses.shrink_to(limits::IDLE_QUEUE_ENTRIES);
        }
        self.sent_at = Some(now);
        before - self.bytes
    }

    /// Whether the peer has stopped reading, or reads too slowly to hold scarce memory.
    pub fn is_stalled(&self, now: Time) -> bool {
        self.responses.front().is_some_and(|oldest| {
            let progress = self.sent_at.unwrap_or(Time::ZERO).max(oldest.queued_at);
            progress.after_ms(limits::RESPONSE_STALL_MS) <= now
                || oldest.queued_at.after_ms(limits::SLOW_RESPONSE_MS) <= now
        })
    }
}
