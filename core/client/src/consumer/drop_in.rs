//! The rules of the clients that the drop-in modules replace. Those prefetch one fetch per
//! partition, so programs rely on `max.partition.fetch.bytes` to bound a poll. This consumer
//! prefetches more, and returns it in *rounds* of about that many bytes per partition.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use super::records::Slice;
use crate::offsets::TopicPartition;

/// What the last fetch of a partition has shown.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct LastFetch {
    /// The offset after the last replicated record.
    pub high_watermark: i64,
    /// The first offset of an open transaction, or else the high watermark.
    pub last_stable_offset: i64,
    /// The time from the request to the client's last turn.
    pub age: Duration,
}

#[derive(Debug)]
pub(super) struct DropIn {
    /// `max.partition.fetch.bytes`.
    round_bytes: usize,
    /// The bytes that each slot has left in this round, once it has used any.
    left: BTreeMap<usize, usize>,
    /// The markers and aborted records after the last record that each partition has returned.
    pub(super) skipped: BTreeMap<TopicPartition, Range<i64>>,
}

impl DropIn {
    pub(super) fn new(round_bytes: usize) -> DropIn {
        DropIn {
            round_bytes,
            left: BTreeMap::new(),
            skipped: BTreeMap::new(),
        }
    }

    pub(super) fn has_turn(&self, slot: usize) -> bool {
        self.left.get(&slot) != Some(&0)
    }

    pub(super) fn start_round(&mut self) {
        self.left.clear();
    }

    /// Accounts for records that a poll has taken from the position `from`.
    pub(super) fn on_taken(&mut self, slot: usize, from: i64, taken: &Slice) {
        let chunk = &taken.chunk;
        let last = taken.entries().last();
        if last.is_some() {
            self.skipped.remove(&chunk.partition);
        }
        if taken.range.end < chunk.entries.len() {
            return;
        }
        let len = chunk.data.len();
        let left = self.left.entry(slot).or_insert(self.round_bytes);
        *left = left.saturating_sub(len);
        if *left < len {
            // Another chunk of this size would not fit.
            *left = 0;
        }
        let first = last.map_or(from, |it| it.offset.saturating_add(1));
        if first < chunk.next.offset {
            let skipped = self.skipped.entry(chunk.partition.clone());
            skipped.or_insert(first..first).end = chunk.next.offset;
        }
    }
}
