//! Keeps a table healthy between its sink's commits. Each step can be interrupted and repeated.

mod compaction;
mod expiry;
mod sweep;

use std::collections::HashSet;

use crate::error::Result;
use crate::settings::Settings;
use crate::table::Table;

/// A sweep also follows each expiry.
const SWEEP_INTERVAL_MS: u64 = 3_600_000;

/// The schedule of one table's maintenance.
#[derive(Default)]
pub struct Maintenance {
    /// `None` if a sweep is due.
    swept_ms: Option<i64>,
    /// The data files that a compaction could not read.
    unreadable: HashSet<String>,
}

impl Maintenance {
    /// Does a bounded amount of the work that is due. `now_ms` is the wall clock.
    pub fn run(&mut self, table: &mut Table, now_ms: i64) -> Result {
        let settings = Settings::of(&table.metadata().properties)?;
        if !settings.is_maintained {
            return Ok(());
        }
        // A file that cannot be compacted must not let the snapshots pile up.
        let collected = self.collect_garbage(table, &settings, now_ms);
        collected.and(compaction::compact(table, &settings, &mut self.unreadable))
    }

    fn collect_garbage(&mut self, table: &mut Table, settings: &Settings, now_ms: i64) -> Result {
        if !settings.collects_garbage {
            return Ok(());
        }
        expiry::expire_refs(table, settings, now_ms)?;
        if expiry::expire(table, settings, now_ms)? {
            self.swept_ms = None;
        }
        if self
            .swept_ms
            .is_none_or(|it| SWEEP_INTERVAL_MS <= it.abs_diff(now_ms))
        {
            sweep::sweep(table, settings, now_ms)?;
            self.swept_ms = Some(now_ms);
        }
        Ok(())
    }
}
