//! Checks of an open log that only the simulator runs: each step in progress has the operation that
//! will end it, and the state that is derived from the batches stays within the log.

use ottla_machine::Offset;

use crate::append::writer::WriteStep;
use crate::disk::ops::PendingOp;
use crate::{Log, LogConfig, LogPhase};

impl Log {
    /// Panics if the state of an open log contradicts its operations or its offsets.
    pub fn check_derived(&self) {
        if self.phase != LogPhase::Open {
            return;
        }
        self.check_write_step();
        self.check_unsynced();
        self.check_retention();
        self.check_markers();
        let name = &self.directory.name;
        let end = self.assigned();
        let cleaned = self.compaction.cleaned;
        assert!(
            cleaned <= end,
            "{name}: it is compacted up to offset {cleaned}, but ends at {end}"
        );
        let latest = self.epochs.known().entries().last();
        assert!(
            latest.is_none_or(|(_, start)| *start <= end),
            "{name}: leader epoch {latest:?} starts after the log end offset {end}"
        );
    }

    /// Panics unless the log uses this configuration.
    pub fn check_config(&self, expected: &LogConfig) {
        let name = &self.directory.name;
        assert_eq!(*self.config, *expected, "{name}: the log's config is stale");
    }

    /// Panics if local retention could delete records after `end`, where the remote ones end.
    pub fn check_uploaded(&self, end: Offset) {
        let name = &self.directory.name;
        let uploaded = self.tiered.uploaded;
        assert!(
            uploaded <= end,
            "{name}: records up to offset {uploaded} count as uploaded, but the store ends at {end}"
        );
    }

    fn check_write_step(&self) {
        let name = &self.directory.name;
        let step = self.writer.step;
        let check = |is_in_step: bool, is_its_operation: fn(&PendingOp) -> bool| {
            assert_eq!(
                is_in_step,
                self.ops.any(is_its_operation),
                "{name}: the write step {step:?} does not match the operations in flight"
            );
        };
        check(matches!(step, WriteStep::Writing(_)), |it| {
            *it == PendingOp::Written
        });
        check(matches!(step, WriteStep::Clearing(_)), |it| {
            *it == PendingOp::StaleRemoved
        });
        check(step == WriteStep::Allocating, |it| {
            matches!(it, PendingOp::Allocated { needed: true, .. })
        });
        check(step == WriteStep::Rolling, |it| {
            matches!(it, PendingOp::Sealed { .. } | PendingOp::Rolled { .. })
        });
        check(step == WriteStep::Truncating, |it| {
            matches!(it, PendingOp::Truncate(_) | PendingOp::TruncateSynced)
        });
    }

    fn check_unsynced(&self) {
        let name = &self.directory.name;
        for unsynced in &self.writer.unsynced {
            let is_syncing = self.ops.any(|it| *it == PendingOp::Named(unsynced.file));
            assert_ne!(
                unsynced.named, is_syncing,
                "{name}: a segment's name counts as durable exactly when its sync has completed"
            );
        }
        let has_records = self.active().is_some_and(|active| active.size > 0);
        if has_records && self.flushed < self.written {
            let tracked = self.writer.unsynced.last().map(|it| it.to);
            assert_eq!(
                tracked,
                Some(self.written),
                "{name}: no sync would cover the last write"
            );
        }
    }

    fn check_retention(&self) {
        let name = &self.directory.name;
        let is_removal =
            |it: &PendingOp| matches!(it, PendingOp::Dropped(_) | PendingOp::DroppedSynced(_));
        assert_eq!(
            self.retention.removing,
            self.ops.any(is_removal),
            "{name}: retention waits for a removal exactly while one is in flight"
        );
        if let Some(remote) = self.tiered.start {
            assert!(
                self.config.tiered && remote < self.start,
                "{name}: remote records start at offset {remote}, and local ones at {}",
                self.start
            );
        }
    }

    fn check_markers(&self) {
        let name = &self.directory.name;
        let end = self.assigned();
        assert!(
            self.aborted.first_from(end).is_none(),
            "{name}: an aborted transaction ends after the log end offset {end}"
        );
        let unstable = self.first_unstable_offset().unwrap_or(Offset(0));
        assert!(
            unstable <= end,
            "{name}: a transaction starts at offset {unstable}, after the log end offset {end}"
        );
    }
}
