//! Holds back deletions by age after a long gap. A restored backup, a machine that was off or asleep,
//! and a clock that is far ahead look the same, and each would expire everything at once. Other
//! nodes cannot help, because they may have had the same gap.
//!
//! | wall-clock time since the gap | data from before it |
//! |---|---|
//! | up to [`limits::GAP_PAUSE_MS`] | does not expire |
//! | up to [`limits::LONG_GAP_MS`] | ages as if there had been no gap |
//! | later | has its full age |
//!
//! - Only the latest gap: the hold ends by the wall clock, so a node that only ever runs briefly
//!   deletes in each run what had expired by the previous one.
//! - No doubtful state: a clock in doubt changes nothing here, because it may be corrected.

use ottla_machine::{Doubt, Emit, Gap, Level, Now, WallMs};

use crate::limits;

#[derive(Clone, Debug, Default)]
pub(crate) struct Downtime {
    /// The last reading without doubt. After a start, that of the previous run.
    last: Option<Now>,
    /// The gap that was held back at that time.
    gap: Gap,
    /// Whether the latest reading had a gap.
    is_holding: bool,
    /// The gap that the log has reported.
    reported: Gap,
}

impl Downtime {
    /// Continues from the result of [`Downtime::state`] in the previous run.
    pub fn resume(&mut self, now: Now, ran_at: WallMs, gap: Gap) {
        self.last = Some(Now::new(now.mono, ran_at));
        self.gap = gap;
    }

    /// The last time at which the node is known to have run, and the gap that it held back then.
    pub fn state(&self) -> Option<(WallMs, Gap)> {
        self.last.map(|last| (last.wall, self.gap))
    }

    pub fn is_holding(&self) -> bool {
        self.is_holding
    }

    /// Returns the gap that does not count as age at this time.
    pub(super) fn read(&mut self, now: Now) -> Gap {
        let gap = remaining(self.gap_since_last(now).unwrap_or(self.gap), now.wall);
        if now.doubt == Doubt::None {
            self.last = Some(now);
            self.gap = gap;
        }
        self.is_holding = gap != Gap::NONE;
        gap
    }

    fn gap_since_last(&self, now: Now) -> Option<Gap> {
        let last = self.last?;
        let running_ms = super::millis(now.mono) - super::millis(last.mono);
        let end = now.wall.0.saturating_sub(running_ms);
        long_gap(end.saturating_sub(last.wall.0), WallMs(end))
    }

    /// Logs the start and the end of a hold.
    pub(super) fn report(&mut self, now: Now, fx: &mut impl Emit) {
        if self.gap == self.reported || now.doubt != Doubt::None {
            return;
        }
        self.reported = self.gap;
        if self.gap == Gap::NONE {
            let text = "deletions by age are no longer held back";
            return fx.note(Level::Info, text.to_owned());
        }
        const HOUR_MS: i64 = 3_600_000;
        let gap_hours = skipped_ms(self.gap) / HOUR_MS;
        let left_ms = hold_end(self.gap).0.saturating_sub(now.wall.0);
        let left_hours = left_ms.unsigned_abs().div_ceil(HOUR_MS.unsigned_abs());
        let text = format!(
            "holding back deletions by age: this node has not run for {gap_hours} hours, or its \
             clock is that far ahead. Within {left_hours} h, even if the node is stopped meanwhile, \
             the gap will count as age, and retention will delete what has expired. Check the \
             clock. To keep the records, raise the topics' retention.ms and start the consumers"
        );
        fx.note(Level::Warn, text);
    }
}

fn long_gap(skipped_ms: i64, end: WallMs) -> Option<Gap> {
    let ms = skipped_ms.saturating_add(limits::GAP_PAUSE_MS);
    (limits::LONG_GAP_MS < skipped_ms).then_some(Gap { ms, end })
}

fn skipped_ms(gap: Gap) -> i64 {
    gap.ms.saturating_sub(limits::GAP_PAUSE_MS)
}

/// The part of a gap that is still held back.
fn remaining(gap: Gap, now: WallMs) -> Gap {
    let set_back_ms = gap.end.0.saturating_sub(now.0);
    if limits::CLOCK_TOLERANCE_MS < set_back_ms {
        // The clock has been corrected, so the gap was that much shorter.
        let skipped_ms = skipped_ms(gap).saturating_sub(set_back_ms);
        return long_gap(skipped_ms, now).unwrap_or(Gap::NONE);
    }
    if now < hold_end(gap) { gap } else { Gap::NONE }
}

/// The time from which a gap counts as age.
pub(crate) fn hold_end(gap: Gap) -> WallMs {
    WallMs(gap.end.0.saturating_add(limits::LONG_GAP_MS))
}
