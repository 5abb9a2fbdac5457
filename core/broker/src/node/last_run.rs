//! Keeps [`last_run::FILE`] up to date with the node's wall clock, so that the next run knows its gap
//! and continues a hold.
//!
//! Only a shutdown waits for this file, and it has no timer of its own. If a write fails or is late, the
//! next gap only looks longer.

use ottla_log::{Progress, Rewrite};
use ottla_machine::{DiskOutput, Emit, Fault, Name, Op, Owner};

use super::{BROKER_FILES, Broker, NodeState};
use crate::limits;
use crate::log_dirs::boot::last_run::{self, LastRun};

/// The owner of the write's operations.
pub(super) const OWNER: Owner = Owner {
    part: BROKER_FILES,
    slot: 1,
    generation: 0,
};

/// The state of the file's write.
#[derive(Clone, Default)]
pub(super) struct LastRunWriter {
    /// The contents of this run's latest write.
    written: Option<LastRun>,
    rewrite: Option<Rewrite>,
    next_seq: u64,
}

impl LastRunWriter {
    pub fn is_writing(&self) -> bool {
        self.rewrite.is_some()
    }
}

impl Broker {
    pub(super) fn write_last_run(&mut self, fx: &mut impl Emit) {
        let runs = matches!(self.state, NodeState::Opening | NodeState::Serving);
        let writer = &mut self.last_run;
        if !runs || writer.is_writing() {
            return;
        }
        let Some((at, gap)) = self.clock.downtime.state() else {
            return;
        };
        let is_current = |it: LastRun| {
            it.gap == gap && it.at.0.abs_diff(at.0) < limits::LAST_RUN_INTERVAL_MS.unsigned_abs()
        };
        if writer.written.is_some_and(is_current) {
            return;
        }
        let bytes = writer.written.insert(LastRun { at, gap }).print().into();
        let name = Name::new(last_run::FILE).expect("the broker's file names are valid");
        let (dir, _) = self.dirs[0];
        let rewrite = Rewrite::begin(
            OWNER,
            writer.next_seq,
            dir,
            name,
            bytes,
            &mut self.names,
            fx,
        );
        writer.rewrite = Some(rewrite);
        writer.next_seq += Rewrite::SEQS;
    }

    pub(super) fn on_last_run_written(
        &mut self,
        op: Op,
        result: Result<DiskOutput, Fault>,
        fx: &mut impl Emit,
    ) {
        let rewrite = self.last_run.rewrite.as_mut();
        let progress = rewrite.map(|rewrite| rewrite.on_done(op.seq, result, fx));
        if !matches!(progress, Some(Progress::Pending)) {
            self.last_run.rewrite = None;
        }
    }
}
