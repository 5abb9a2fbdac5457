//! The fetched records of one partition that its dataflow has not taken, and the partition's end.
//!
//! Pausing a partition makes the consumer discard what it has prefetched. So records wait here, and
//! only a partition that is far ahead of the others is paused.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use ottla_client::Slice;

use super::holes::Holes;

/// An older high watermark does not show that a partition is idle.
pub(super) const MAX_END_AGE: Duration = Duration::from_secs(3);
/// A shorter one is a normal part of connecting or of a leader change.
pub(super) const SHORTEST_OUTAGE: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(super) struct Partition {
    queue: VecDeque<(Slice, usize)>,
    queued_bytes: usize,
    /// The number of records that the dataflow has taken from the first slice.
    taken: usize,
    pub(super) is_paused: bool,
    /// Whether its next record has a drift, which waits until the earlier rows are processed.
    pub(super) is_at_drift: bool,
    /// The consumer's position, which is past the queue.
    pub(super) fetched: i64,
    /// The last stable offset in the latest fetch response.
    pub(super) stable_end: i64,
    /// Whether the consumer has returned all records before that offset.
    pub(super) is_at_stable_end: bool,
    /// The high watermark, and when it was requested.
    pub(super) high_watermark: Option<(i64, Instant)>,
    /// `None` unless the query needs the records that compaction removes.
    pub(super) holes: Option<Holes>,
}

impl Partition {
    pub(super) fn enqueue(&mut self, slice: &Slice) {
        if let Some(holes) = &mut self.holes {
            holes.on_records(slice.entries());
        }
        let chunk = slice.chunk();
        let all = chunk.data().len() + size_of_val(chunk.entries());
        let bytes = all * slice.entries().len() / chunk.entries().len().max(1);
        self.queued_bytes += bytes;
        self.queue.push_back((slice.clone(), bytes));
    }

    /// The first slice, and the index of its next record.
    pub(super) fn front(&self) -> Option<(&Slice, usize)> {
        self.queue.front().map(|it| (&it.0, self.taken))
    }

    /// Moves past records of the first slice.
    pub(super) fn take(&mut self, count: usize) {
        self.taken += count;
        if let Some((_, bytes)) = (self.queue).pop_front_if(|it| it.0.entries().len() == self.taken)
        {
            self.queued_bytes -= bytes;
            self.taken = 0;
        }
    }

    /// Whether to pause it. It resumes well below the limit, so that it does not alternate.
    pub(super) fn needs_pause(&self, limit_bytes: usize) -> bool {
        let limit = if self.is_paused {
            limit_bytes / 4
        } else {
            limit_bytes
        };
        limit < self.queued_bytes
    }

    /// The offset before which all records have been pushed.
    pub(super) fn position(&self) -> i64 {
        let first = (self.front()).and_then(|(slice, next)| slice.entries().get(next));
        first.map_or(self.fetched, |it| it.offset)
    }

    /// Whether no further record can be fetched now, as behind an open transaction or without a
    /// leader. A slow query lets the end expire too, so that counts only while fetches fail.
    pub(super) fn is_blocked(&self, has_outage: bool) -> bool {
        let is_unreachable = self.high_watermark.is_none() || (has_outage && self.end().is_none());
        self.queue.is_empty() && (self.is_at_stable_end || is_unreachable)
    }

    /// The end, including open transactions, if it is recent.
    pub(super) fn end(&self) -> Option<i64> {
        let recent = self
            .high_watermark
            .filter(|it| it.1.elapsed() < MAX_END_AGE);
        recent.map(|(offset, _)| offset.max(self.stable_end))
    }
}
