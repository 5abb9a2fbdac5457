//! Ranges of offsets with a delivery state, and how overlapping ranges combine.
//!
//! Each offset takes the highest delivery count that any range gives it, and with equal counts the
//! highest state. The result does not depend on the order of the ranges, so a write that is
//! repeated or arrives late cannot undo a newer one.

use std::collections::BinaryHeap;

use ottla_machine::Offset;

/// Consecutive offsets with the same delivery state and count.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StateBatch {
    /// The first offset.
    pub first_offset: Offset,
    /// The last offset, inclusive.
    pub last_offset: Offset,
    /// One of the constants of this type.
    pub delivery_state: i8,
    /// How often the records have been delivered.
    pub delivery_count: i16,
}

impl StateBatch {
    /// The records can be delivered again.
    pub const AVAILABLE: i8 = 0;
    /// A consumer has accepted the records.
    pub const ACKNOWLEDGED: i8 = 2;
    /// The records are being written to the dead-letter topic.
    pub const ARCHIVING: i8 = 3;
    /// The records are not delivered again.
    pub const ARCHIVED: i8 = 4;
}

/// Combines ranges into sorted, disjoint and maximal ones, without the offsets below `start`.
pub(super) fn combine<'a>(
    batches: impl IntoIterator<Item = &'a StateBatch>,
    start: Offset,
) -> Vec<StateBatch> {
    let mut sorted: Vec<&StateBatch> = batches.into_iter().collect();
    sorted.sort_by_key(|it| it.first_offset);
    let mut upcoming = sorted.into_iter().peekable();
    // The ranges that have started at or before `at`, with the winning one on top.
    let mut started = BinaryHeap::new();
    let mut combined = Vec::new();
    let mut at = start;
    loop {
        while let Some(it) = upcoming.next_if(|it| it.first_offset <= at) {
            started.push((it.delivery_count, it.delivery_state, it.last_offset));
        }
        while started.peek().is_some_and(|(.., last)| *last < at) {
            started.pop();
        }
        let next_start = upcoming.peek().map(|it| it.first_offset);
        let Some(&(delivery_count, delivery_state, last)) = started.peek() else {
            match next_start {
                Some(next) => at = next,
                None => return combined,
            }
            continue;
        };
        let batch = StateBatch {
            first_offset: at,
            last_offset: next_start.map_or(last, |next| last.min(next.plus(-1))),
            delivery_state,
            delivery_count,
        };
        push(&mut combined, batch);
        match batch.last_offset.0.checked_add(1) {
            Some(next) => at = Offset(next),
            None => return combined,
        }
    }
}

/// Appends a range, or extends the last one with it.
fn push(combined: &mut Vec<StateBatch>, batch: StateBatch) {
    match combined.last_mut() {
        Some(last)
            if last.last_offset.plus(1) == batch.first_offset
                && last.delivery_count == batch.delivery_count
                && last.delivery_state == batch.delivery_state =>
        {
            last.last_offset = batch.last_offset;
        }
        _ => combined.push(batch),
    }
}
