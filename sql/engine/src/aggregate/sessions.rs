//! Session windows. A row joins the open sessions of its key that are at most the gap away, which
//! are at most two. A session closes when the watermark passes its end plus the gap and the grace
//! period. A row is late if it would start a session that is already closed.

use super::functions::TIME;
use super::groups::{Groups, Rejection, Row, late};
use crate::codec::read_i64;
use crate::error::Result;
use crate::store::{Slab, Slot, Timeline, Timers};

pub(super) struct Sessions {
    gap_ms: i64,
    grace_ms: i64,
    /// The sessions of each key, by their starts.
    pub(super) index: Timeline<8>,
    /// An end and a slot. The session may have grown since, and its slot may have been reused.
    timers: Timers<(i64, Slot)>,
}

fn end(slab: &Slab, slot: Slot) -> i64 {
    read_i64(slab.value(slot), TIME)
}

impl Sessions {
    pub(super) fn new(gap_ms: i64, grace_ms: i64) -> Sessions {
        Sessions {
            gap_ms,
            grace_ms,
            index: Timeline::default(),
            timers: Timers::default(),
        }
    }

    /// The least end of an open session.
    fn horizon(&self, watermark: i64) -> i64 {
        watermark
            .saturating_sub(self.gap_ms)
            .saturating_sub(self.grace_ms)
    }

    pub(super) fn add(&mut self, groups: &mut Groups, row: &Row) -> Result<Rejection> {
        self.close(groups, row.watermark);
        let starts = i64::MIN..=row.time.saturating_add(self.gap_ms);
        let (mut earlier, mut later) = (None, None);
        for (start, slot) in self.index.range(&groups.slab, row.key, starts).rev() {
            if row.time < start {
                later = Some(slot);
                continue;
            }
            let reach = end(&groups.slab, slot).saturating_add(self.gap_ms);
            earlier = (row.time <= reach).then_some(slot);
            break;
        }
        let rejection = match (earlier, later) {
            (None, None) if row.time < self.horizon(row.watermark) => late("the session", row),
            (Some(earlier), Some(later)) => groups.check(&[earlier, later], row),
            _ => groups.check(earlier.or(later).as_slice(), row),
        };
        if rejection.is_some() {
            return Ok(rejection);
        }
        let Groups {
            slab, functions, ..
        } = groups;
        if let Some(later) = later {
            self.index.remove(slab, later);
        }
        let slot = earlier.unwrap_or_else(|| {
            let slot = self
                .index
                .insert(slab, row.key, &row.time.to_be_bytes(), &functions.empty);
            self.timers.push((row.time, slot));
            slot
        });
        if let Some(later) = later {
            functions.merge(slab, slot, later)?;
        }
        groups.update(slot, row)?;
        Ok(None)
    }

    /// Closes sessions in the order of their ends and keys.
    pub(super) fn close(&mut self, groups: &mut Groups, watermark: i64) {
        let (horizon, known) = (self.horizon(watermark), groups.closed.len());
        let Groups { slab, closed, .. } = groups;
        while let Some((_, slot)) = self.timers.pop_if(|it| it.0 < horizon) {
            if slab.is_removed(slot) {
                continue;
            }
            if horizon <= end(slab, slot) {
                self.timers.push((end(slab, slot), slot));
                continue;
            }
            closed.push((slot, slab.is_changed(slot)));
            self.index.remove(slab, slot);
        }
        closed[known..].sort_unstable_by_key(|it| (end(slab, it.0), slab.key(it.0)));
    }

    /// Sets the timers of the restored sessions.
    pub(super) fn start(&mut self, slab: &Slab) {
        let mut timers: Vec<_> = slab.slots().map(|it| (end(slab, it), it)).collect();
        timers.sort_unstable();
        timers.into_iter().for_each(|it| self.timers.push(it));
    }
}
