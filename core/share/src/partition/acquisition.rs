//! Chooses the records of the next delivery, and locks them.
//!
//! A record that keeps failing may be crashing its consumers, and would take the other records of
//! its deliveries to the limit with it. From half the delivery limit on, such records are therefore
//! not mixed with others and each delivery is half as large. The last one has a single record.
//!
//! Archived offsets do not count as in flight, because most have no record, and one range of them
//! can exceed any limit.

use std::ops::Range;

use ottla_machine::{Offset, Time};

use super::SharePartition;
use crate::ranges::{Delivery, State, len};
use crate::{AcquireMode, Acquired, Demand, Lock, Settings, limits};

impl SharePartition {
    /// The offsets to read for a member that wants `max_records`, or `None` if the in-flight limit
    /// allows no delivery. They may be beyond the end of the log.
    pub fn next_read(&self, max_records: u32, settings: &Settings) -> Option<Range<Offset>> {
        let all = self.ranges.start()..Offset(i64::MAX);
        let chosen = self.choose(all, max_records, AcquireMode::RecordLimit, settings);
        let longest_hole = limits::PASSED_OFFSETS.max(max_records.into());
        let mut read = chosen.first()?.offsets.clone();
        for next in &chosen[1..] {
            if longest_hole < len(&(read.end..next.offsets.start)) {
                break;
            }
            read.end = next.offsets.end;
        }
        Some(read)
    }

    /// Archives the available offsets of a range that has no deliverable records: a deleted or
    /// compacted range, a control batch, or an aborted batch under `read_committed`.
    pub fn skip(&mut self, offsets: Range<Offset>) {
        let is_available = |it: &Delivery| it.state == State::Available;
        let has_new = self.ranges.end().max(offsets.start) < offsets.end;
        if has_new || (self.ranges.within(offsets.clone())).any(|(_, it)| is_available(it)) {
            self.ranges.update(offsets, |it| {
                if is_available(it) {
                    it.change(State::Archived);
                }
            });
            // Skipping is repeatable, so it can wait for the write that ends a lock.
            let needs_write = self.needs_write;
            self.on_changed();
            self.needs_write = needs_write;
        }
    }

    /// Moves the start offset to the log start offset. Locks on deleted records end, and their
    /// owners' acknowledgements are ignored.
    pub fn on_log_start(&mut self, log_start: Offset) {
        let deleted = self.ranges.start()..log_start;
        if !deleted.is_empty() {
            self.ranges.update(deleted, |it| it.change(State::Archived));
            self.on_changed();
        }
    }

    /// Whether [`SharePartition::acquire`] would start a record's last attempt.
    pub fn is_last_attempt_next(&self, read: Range<Offset>, settings: &Settings) -> bool {
        let first = self
            .ranges
            .within(read)
            .find(|(_, it)| is_offered(it, settings));
        first.is_some_and(|(_, it)| has_one_attempt_left(it, settings))
    }

    /// Whether [`Settings::defers_last_attempts`] applies to an available record.
    pub fn has_deferred(&self, settings: &Settings) -> bool {
        let waits = |it: &Delivery| {
            it.state == State::Available && it.backoff_since.is_none() && is_deferred(it, settings)
        };
        0 < self.ranges.counts().available && self.ranges.iter().any(|(_, it)| waits(it))
    }

    /// Locks records for a member. `read` has the offsets of the complete batches that were read
    /// for [`SharePartition::next_read`], and that the member will receive.
    pub fn acquire(
        &mut self,
        now: Time,
        demand: &Demand,
        read: Range<Offset>,
        settings: &Settings,
    ) -> Vec<Acquired> {
        let chosen = self.choose(read, demand.max_records, demand.mode, settings);
        let until = now.after_ms(settings.lock_duration_ms.into());
        let total: i64 = chosen.iter().map(|it| len(&it.offsets)).sum();
        for acquired in &chosen {
            self.ranges.update(acquired.offsets.clone(), |it| {
                it.state = State::Acquired(Lock {
                    owner: demand.member.clone(),
                    until,
                    is_last_attempt: has_one_attempt_left(it, settings),
                });
                (it.count, it.is_released) = (acquired.delivery_count, false);
                if it.first_size == 0 {
                    it.first_size = u32::try_from(total).unwrap_or(u32::MAX);
                }
            });
            self.on_locked(until);
        }
        chosen
    }

    /// The records within `offsets` that the next delivery would have.
    fn choose(
        &self,
        offsets: Range<Offset>,
        max_records: u32,
        mode: AcquireMode,
        settings: &Settings,
    ) -> Vec<Acquired> {
        let archived = self.ranges.counts().archived;
        let reach = limits::IN_FLIGHT + (archived - self.ranges.range_count()).max(0);
        let offsets = offsets.start..offsets.end.min(self.ranges.start().plus(reach));
        let mut chosen = Vec::new();
        let mut left = i64::from(max_records);
        let finishes_batch = mode == AcquireMode::BatchOptimized;
        let mut suspects = None;
        let known =
            (0 < self.ranges.counts().available).then(|| self.ranges.within(offsets.clone()));
        for (part, delivery) in known.into_iter().flatten() {
            if !is_offered(delivery, settings) {
                continue;
            }
            let limit = shrunk_delivery(delivery, settings);
            if chosen.is_empty()
                && let Some(limit) = limit
            {
                left = left.min(limit);
                suspects = Some(delivery.count);
            }
            if suspects != limit.map(|_| delivery.count) {
                return chosen;
            }
            let is_exact = suspects.is_some() || !finishes_batch;
            let size = if is_exact { left } else { i64::MAX }.min(len(&part));
            left -= size;
            push(&mut chosen, part.start, size, delivery.count);
        }
        let first = self.ranges.end().max(offsets.start);
        let in_flight = len(&(self.ranges.start()..first)) - archived;
        let capacity = i64::from(settings.max_in_flight) - in_flight;
        if suspects.is_none() && 0 < capacity && 0 < max_records {
            let most = if finishes_batch {
                i64::MAX
            } else {
                left.min(capacity)
            };
            push(&mut chosen, first, most.min(len(&(first..offsets.end))), 0);
        }
        chosen
    }
}

/// Adds `size` records that have been delivered `count` times.
fn push(chosen: &mut Vec<Acquired>, first: Offset, size: i64, count: i16) {
    let delivery_count = count.saturating_add(1);
    match chosen.last_mut() {
        _ if size <= 0 => {}
        Some(last) if last.offsets.end == first && last.delivery_count == delivery_count => {
            last.offsets.end = first.plus(size);
        }
        _ => chosen.push(Acquired {
            offsets: first..first.plus(size),
            delivery_count,
        }),
    }
}

fn is_offered(delivery: &Delivery, settings: &Settings) -> bool {
    delivery.is_acquirable() && !is_deferred(delivery, settings)
}

fn is_deferred(delivery: &Delivery, settings: &Settings) -> bool {
    settings.defers_last_attempts
        && !delivery.is_released
        && has_one_attempt_left(delivery, settings)
}

fn has_one_attempt_left(delivery: &Delivery, settings: &Settings) -> bool {
    settings.delivery_limit <= delivery.count.saturating_add(1)
}

/// The size limit of a delivery with this record, if it has failed often enough to have one.
fn shrunk_delivery(delivery: &Delivery, settings: &Settings) -> Option<i64> {
    let (count, limit) = (
        i64::from(delivery.count),
        i64::from(settings.delivery_limit),
    );
    let threshold = (limit + 1) / 2;
    if count < threshold {
        return None;
    }
    let halvings = (count - threshold + 1).min(32);
    let is_last = has_one_attempt_left(delivery, settings);
    let size = i64::from(delivery.first_size) >> halvings;
    Some(if is_last { 1 } else { size.max(1) })
}
