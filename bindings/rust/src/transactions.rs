//! Determines the [`RecordState`] of each record of a page from the transaction markers after it.
//!
//! A producer has at most one open transaction per partition, so its next marker decides all
//! records that it wrote since its previous marker.

use std::collections::BTreeMap;

use ottla_record::{ABORT, Batch, COMMIT, control_kind};

use crate::message::{Record, RecordState};

/// The records of a page whose transactions have not ended yet: their indexes, by producer id.
#[derive(Debug, Default)]
pub(crate) struct Undecided(BTreeMap<i64, Vec<usize>>);

impl Undecided {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Adds the record at this index.
    pub fn wait(&mut self, producer: i64, index: usize) {
        self.0.entry(producer).or_default().push(index);
    }

    /// If the batch is a transaction marker, sets the state of its producer's records.
    pub fn end(&mut self, batch: &Batch<'_>, page: &mut [Record]) {
        let state = match marker(batch) {
            Some(COMMIT) => RecordState::Committed,
            Some(ABORT) => RecordState::Aborted,
            _ => return,
        };
        let decided = self.0.remove(&batch.header().producer_id);
        for index in decided.unwrap_or_default() {
            page[index].state = state;
        }
    }
}

/// The record type of a control batch.
fn marker(batch: &Batch<'_>) -> Option<i16> {
    if !batch.header().is_control() {
        return None;
    }
    // A control batch holds one small record.
    let records = batch.records(1 << 10).ok()?;
    let first = records.iter().next()?.ok()?;
    control_kind(first.key).ok()
}
