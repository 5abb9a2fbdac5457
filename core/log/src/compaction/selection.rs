//! Determines the cleanable range and the dirty ratio of a log, and starts a compaction.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use ottla_machine::{CollectBTree, Emit, Now, Offset, sometimes};

use super::filter::{CleaningRules, Deletions, OpenTransactions, ProducersWithData};
use super::offset_map::OffsetMap;
use super::{CleanerStep, Compaction, REMOVE_ABANDONED};
use crate::segments::Certainty;
use crate::{Log, LogPhase};

impl Log {
    /// Sets the offset below which the log is compacted, from `cleaner-offset-checkpoint`.
    pub fn set_cleaned(&mut self, to: Offset) {
        if let Some(opening) = &mut self.opening {
            opening.log.compaction.cleaned = to;
        }
        self.compaction.cleaned = to;
    }

    /// The offset below which the log is compacted.
    pub fn cleaned(&self) -> Offset {
        self.compaction.cleaned
    }

    /// The dirty ratio in millionths, or `None` if it does not exceed `min.cleanable.dirty.ratio`.
    /// Returns one million if a dirty record is older than `max.compaction.lag.ms`.
    pub fn cleanable(&mut self, now: Now, fx: &mut impl Emit) -> Option<u32> {
        let (from, upto) = self.dirty_range(now, fx)?;
        let (mut clean, mut dirty) = (0u64, 0u64);
        let (mut oldest, mut before) = (i64::MAX, i64::MIN);
        for segment in self.segments.range(..upto).map(|(_, segment)| segment) {
            if segment.end.0 <= from {
                clean += segment.size;
            } else {
                dirty += segment.size;
                // The first timestamp of a segment from an earlier run is unknown. Use the previous
                // segment's newest timestamp, which errs towards compacting early.
                oldest = oldest.min(segment.first_timestamp.unwrap_or(before));
            }
            before = segment.newest.map_or(before, |newest| newest.timestamp);
        }
        let ratio = dirty.saturating_mul(1_000_000).checked_div(clean + dirty)?;
        let ratio = u32::try_from(ratio).unwrap_or(1_000_000);
        if now.age_ms(oldest) > self.config.max_compaction_lag_ms {
            sometimes!(fx, "a log was compacted for its age", if ratio <= self.config.min_cleanable_dirty_ratio);
            return Some(1_000_000);
        }
        (ratio > self.config.min_cleanable_dirty_ratio).then_some(ratio)
    }

    /// The range of dirty offsets that may be compacted.
    fn dirty_range(&mut self, now: Now, fx: &mut impl Emit) -> Option<(i64, i64)> {
        let able = self.compaction.running.is_none()
            && !self.compaction.uncleanable
            && self.compaction.opened_end <= self.high_watermark
            && self.phase == LogPhase::Open;
        let able = able && !self.ops.any(|waiting| *waiting == REMOVE_ABANDONED);
        if !self.config.compact || !able {
            return None;
        }
        if self.is_replacing() || self.corrupt_ranges().next().is_some() {
            return None;
        }
        let open = self.first_unstable_offset();
        let bound = open.unwrap_or(self.high_watermark);
        let bound = bound.min(self.high_watermark).min(self.recovery_point());
        let active = self.active().map(|active| active.base)?;
        let lag = self.config.min_compaction_lag_ms;
        let (mut upto, mut unknown) = (i64::MIN, None);
        for (base, segment) in self.segments.range(..active) {
            let newest = segment.newest.map_or(i64::MIN, |newest| newest.timestamp);
            let young = lag > 0 && now.age_ms(newest) < lag;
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

    /// Starts a compaction with an offset map of `map_bytes`. It proceeds through [`Log::settle`],
    /// [`Log::take_work`] and [`Log::on_product`], and ends with [`crate::LogEvent::Cleaned`], even
    /// if there is nothing to compact.
    pub fn clean(&mut self, now: Now, map_bytes: usize, deletions: Deletions, fx: &mut impl Emit) {
        let Some((from, upto)) = self.dirty_range(now, fx) else {
            self.compaction.ended = true;
            return;
        };
        let epochs = self.epochs.known().entries().iter();
        let later_epochs = epochs.filter(|(epoch, _)| epoch.0 > 0);
        let rules = CleaningRules {
            now,
            delete_retention_ms: self.config.delete_retention_ms,
            max_message_bytes: self.config.max_message_bytes,
            deletions,
            aborted: CleaningRules::aborts(self.aborted.iter()),
            newest: self.producers.newest_batches(Offset(upto)).collect_btree(),
            epoch_starts: later_epochs.map(|(_, start)| start.0).collect_btree(),
            switch: self.switch,
        };
        self.compaction.running = Some(Box::new(Compaction {
            rules: Arc::new(rules),
            step: CleanerStep::Opening,
            map: Some(OffsetMap::new(map_bytes)),
            with_data: ProducersWithData::default(),
            open: OpenTransactions::default(),
            full: None,
            unknown: Vec::new(),
            from,
            upto,
            source: None,
            group: None,
            next: i64::MIN,
            to_remove: VecDeque::new(),
            work: None,
            waiting_readers: BTreeSet::new(),
            resume_at: None,
        }));
        let first = self.segments.range(..=from).next_back();
        let first = first.map_or(from, |(base, _)| *base);
        self.step_compaction(fx, |compaction, log, fx| {
            compaction.map_from(log, first, fx)
        });
    }
}
