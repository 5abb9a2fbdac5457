//! Orders the records of a partition that several queries write.
//!
//! Their offsets show only which query was faster. So they are merged by time, as if each writer had
//! a partition of its own. A *round* first reads up to the end that came with a horizon, because a
//! slow writer's oldest record can be the last one. It then releases all records before that horizon.
//!
//! No record is stored. The partition's offset is that of its first unprocessed record, and a
//! checkpoint adds the offsets of the writers that are ahead of it.

use std::collections::HashMap;

use datafusion::arrow::datatypes::SchemaRef;

use super::lanes::{self, Lanes};
use super::progress::Progress;
use crate::error::Result;
use crate::input::{Input, WriterId};

/// The most records that it releases at a time.
const RELEASED_RECORDS: usize = 4096;

#[derive(Default)]
pub(super) struct Interleaving {
    /// The records that it has not released.
    pub(super) lanes: Lanes,
    /// The round that has been read, and has records left.
    round: Option<Round>,
    /// The round that is being read.
    next: Option<Round>,
    released: Vec<Released>,
    /// The index in `released` of each offset.
    ranks: HashMap<i64, usize, foldhash::fast::RandomState>,
    /// The number of those records that the query has processed.
    processed: usize,
}

#[derive(Clone, Copy)]
pub(super) struct Round {
    pub(super) horizon: i64,
    /// No record from this offset on is older than one before the horizon.
    pub(super) end: i64,
}

struct Released {
    writer: WriterId,
    offset: i64,
    /// The least offset of this record and the later ones.
    least_offset: i64,
}

impl Interleaving {
    /// A round wants no records while it is released, because they could prolong it forever.
    pub(super) fn wants(&self, max_bytes: usize) -> bool {
        self.round.is_none() && (self.next.is_some() || self.lanes.bytes() < max_bytes)
    }

    /// `latest` is the round that could start now, and `position` is the offset after the pushed
    /// records. An end is often within an open transaction, so the next round is chosen early.
    pub(super) fn follow(&mut self, latest: Option<Round>, position: Option<i64>) {
        let first = self.lanes.first_offset();
        let has_work = |round: &Round| first.is_some_and(|it| it < round.horizon);
        self.round = self.round.filter(has_work);
        self.next = self.next.filter(has_work).or(latest.filter(has_work));
        if self.round.is_none() {
            self.round = self.next.take_if(|it| Some(it.end) <= position);
        }
    }

    /// The next records, once the query has processed the earlier ones.
    pub(super) fn release(&mut self, schema: &SchemaRef) -> Result<Option<Input>> {
        assert_eq!(self.processed, self.released.len());
        let Some(round) = self.round else {
            return Ok(None);
        };
        let records = self.lanes.merge(round.horizon, RELEASED_RECORDS);
        if records.is_empty() {
            return Ok(None);
        }
        self.ranks = records.iter().map(|it| it.offset).zip(0..).collect();
        self.processed = 0;
        self.released.clear();
        let mut least_offset = i64::MAX;
        for record in records.iter().rev() {
            least_offset = least_offset.min(record.offset);
            self.released.push(Released {
                writer: record.writer,
                offset: record.offset,
                least_offset,
            });
        }
        self.released.reverse();
        lanes::assemble(&records, schema).map(Some)
    }

    /// The place of an offset among the released records.
    pub(super) fn rank(&self, offset: i64) -> Option<usize> {
        self.ranks.get(&offset).copied()
    }

    /// Whether this is one of the released records, and the query has processed it.
    pub(super) fn has_processed(&self, offset: i64) -> bool {
        self.rank(offset).is_some_and(|it| it < self.processed)
    }

    /// Moves the progress past the released records before the one at offset `next`, or past all.
    pub(super) fn advance(
        &mut self,
        progress: &mut Progress,
        next: Option<i64>,
        position: Option<i64>,
    ) {
        // A row that was queued before the interleaving began has no rank.
        let rank = next.and_then(|it| self.rank(it));
        let processed = rank.unwrap_or(self.released.len());
        for record in &self.released[self.processed..processed] {
            progress.writers.insert(record.writer, record.offset + 1);
        }
        self.processed = processed;
        let released = self.released.get(processed).map(|it| it.least_offset);
        let candidates = [next, released, self.lanes.first_offset(), position];
        let first = candidates.into_iter().flatten().min();
        progress.offset = first;
        progress.writers.retain(|_, it| first < Some(*it));
    }
}
