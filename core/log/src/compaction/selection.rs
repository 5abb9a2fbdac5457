//! Which compaction is due: what of a log is dirty and may be compacted, and how one begins.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use ottla_machine::{Emit, Now, Offset, sometimes};

use super::filter::{Deletions, Met, Open, Rules};
use super::offset_map::OffsetMap;
use super::{Compaction, LEFT, Step};
use crate::segments::Certainty;
use crate::{Log, LogPhase};

impl Log {
    /// Everything below was compacted; what the checkpoint said, until a compaction says more.
    pub fn set_cleaned(&mut self, to: Offset) {
        if let Some(opening) = &mut self.opening {
            opening.log.compaction.cleaned = to;
        }
        self.compaction.cleaned = to;
    }

    /// Everything below was compacted.
    pub fn cleaned(&self) -> Offset {
        self.compaction.cleaned
    }

    /// How much of what may be compacted is dirty, in millionths, when that is enough for `min.cleanable.dirty.ratio`, or some of it is older
    /// than `max.compaction.lag.ms` (a million then). `None`: there is nothing to do.
    pub fn cleanable(&mut self, now: Now, fx: &mut impl Emit) -> Option<u32> {
        let (from, upto) = self.dirty_range(now, fx)?;
        let (mut clean, mut dirty) = (0u64, 0u64);
        let (mut oldest, mut before) = (i64::MAX, i64::MIN);
        for segment in self.segments.range(..upto).map(|(_, segment)| segment) {
            if segment.end.0 <= from {
                clean += segment.size;
            } else {
                dirty += segment.size;
                // Of a segment of an earlier life it is not known; what lies before it is older, and rather too early than too late.
                oldest = oldest.min(segment.first_timestamp.unwrap_or(before));
            }
            before = segment.newest.map_or(before, |newest| newest.timestamp);
        }
        let ratio = dirty.saturating_mul(1_000_000).checked_div(clean + dirty)?;
        let ratio = u32::try_from(ratio).unwrap_or(1_000_000);
        if now.wall.0.saturating_sub(oldest) > self.config.max_compaction_lag_ms {
            sometimes!(fx, "a log was compacted for its age", if ratio <= self.config.min_cleanable_dirty_ratio);
            return Some(1_000_000);
        }
        (ratio > self.config.min_cleanable_dirty_ratio).then_some(ratio)
    }

    /// What is dirty and may be compacted (L1).
    fn dirty_range(&mut self, now: Now, fx: &mut impl Emit) -> Option<(i64, i64)> {
        let able = self.compaction.running.is_none()
            && !self.compaction.uncleanable
            && self.phase == LogPhase::Open;
        let able = able && !self.ops.any(|waiting| *waiting == LEFT);
        if !self.config.compact || !able {
            return None;
        }
        let open = self.producers.first_unstable(self.start);
        let bound = open.unwrap_or(self.high_watermark);
        let bound = bound.min(self.high_watermark).min(self.recovery_point());
        let active = self.active().map(|active| active.base)?;
        let lag = self.config.min_compaction_lag_ms;
        let (mut upto, mut unknown) = (i64::MIN, None);
        for (base, segment) in self.segments.range(..active) {
            let newest = segment.newest.map_or(i64::MIN, |newest| newest.timestamp);
            let young = lag > 0 && newest > now.wall.0.saturating_sub(lag);
            if segment.end > bound || young {
                break;
            }
            if lag > 0 && segment.certainty < Certainty::Matched {
                unknown = Some(*base);
                break;
            }
            upto = segment.end.0;
        }
        if let Some(base) = unknown {
            self.warm(Offset(base), fx);
        }
        let from = self.compaction.cleaned.0.max(*self.segments.keys().next()?);
        (from < upto).then_some((from, upto))
    }

    /// Begins a compaction of what is dirty, with a map of `map_bytes`. Goes on in `settle`, [`Log::take_work`] and [`Log::on_product`] until
    /// [`crate::LogEvent::Cleaned`], which comes at once when there is nothing to do.
    pub fn clean(&mut self, now: Now, map_bytes: usize, deletions: Deletions, fx: &mut impl Emit) {
        let Some((from, upto)) = self.dirty_range(now, fx) else {
            self.compaction.ended = true;
            return;
        };
        let rules = Rules {
            now_ms: now.wall.0,
            delete_retention_ms: self.config.delete_retention_ms,
            deletions,
            aborted: Rules::aborts(self.aborted.iter()),
            newest: self.producers.newest_batches(Offset(upto)).collect(),
            switch: self.switch,
        };
        self.compaction.running = Some(Box::new(Compaction {
            rules: Arc::new(rules),
            step: Step::Opening,
            map: Some(OffsetMap::new(map_bytes, self.switch)),
            met: Met::default(),
            open: Open::default(),
            full: None,
            unknown: Vec::new(),
            from,
            upto,
            source: None,
            group: None,
            next: i64::MIN,
            gone: VecDeque::new(),
            work: None,
            asked: BTreeSet::new(),
            goes_on_at: None,
        }));
        let first = self.segments.range(..=from).next_back();
        let first = first.map_or(from, |(base, _)| *base);
        self.step_compaction(fx, |compaction, log, fx| {
            compaction.map_from(log, first, fx)
        });
    }
}
