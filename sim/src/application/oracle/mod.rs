//! The oracles of the applications, and the state that all applications of a run share.

pub mod consumers;
pub mod deliveries;
pub mod logs;
mod queue;
mod recreated;

use std::collections::BTreeSet;

use ottla_client_core::{Batch, Error, TopicPartition};

use crate::ids::Partition;
use crate::oracle::{Verdict, Violation};
use crate::script::Nanos;
use consumers::Consumers;
use deliveries::Deliveries;
use logs::{Change, Logs, is_volatile};
use queue::Queue;

/// The oracles, and what the applications may know about the run.
#[derive(Debug, Default)]
pub struct Oracles {
    pub now: Nanos,
    /// The wall clock, in milliseconds.
    pub wall: i64,
    pub logs: Logs,
    pub deliveries: Deliveries,
    pub consumers: Consumers,
    pub queue: Queue,
    /// Whether the faults have ended and the cluster has recovered.
    pub is_healed: bool,
    /// The producers, processors and consumers that still have work, by application.
    pub unfinished: [BTreeSet<u32>; 3],
    /// The first violation.
    pub violation: Option<Violation>,
    /// Trace lines by application, if the run is traced.
    pub lines: Option<Vec<(u32, String)>>,
}

impl Oracles {
    /// Keeps the first violation.
    pub fn note(&mut self, verdict: Verdict) {
        self.violation = self.violation.take().or(verdict.err());
    }

    pub fn fire(&mut self, oracle: &'static str, what: String) {
        self.note(Err(Violation { oracle, what }));
    }

    /// Reports an error that no fault of the simulator justifies.
    pub fn on_unexpected(&mut self, call: &str, error: &Error) {
        self.fire("client-errors", format!("{call} failed: {error:?}"));
    }

    pub fn trace(&mut self, application: u32, line: impl FnOnce() -> String) {
        if let Some(lines) = &mut self.lines {
            lines.push((application, line()));
        }
    }

    /// Whether the first `stages` kinds of `unfinished` applications have written their last record.
    pub fn is_written(&self, stages: usize) -> bool {
        let has_finished = self.unfinished[..stages].iter().all(BTreeSet::is_empty);
        self.is_healed && has_finished && !self.logs.has_open_transactions()
    }

    /// Checks the records that a share consumer has returned.
    pub fn on_shared_records(&mut self, batch: &Batch) {
        self.note(queue::check_records(&self.logs, batch));
    }

    /// Checks a batch that a high watermark has passed.
    pub fn on_batch(&mut self, partition: Partition, id: &TopicPartition, bytes: &[u8]) {
        for change in self.logs.on_batch(self.now, id, bytes) {
            let verdict = match change {
                Change::Stored(record, offset) => {
                    if is_volatile(id) {
                        self.logs.incarnations.on_stored(partition, record);
                    }
                    self.deliveries.on_stored(&self.logs, record, id, offset)
                }
                Change::Decided(Some(record), is_visible) if self.violation.is_none() => {
                    self.deliveries.on_decided(&self.logs, record, is_visible)
                }
                Change::Decided(..) => Ok(()),
                Change::Committed(key, topic, at) => {
                    self.consumers.on_committed(&self.logs, &key, topic, at)
                }
            };
            self.note(verdict);
        }
    }
}
