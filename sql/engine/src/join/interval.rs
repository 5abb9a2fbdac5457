//! Joins two streams within an interval of event time.
//!
//! A row's window covers the times of the rows that it can match. The window closes when the
//! watermark passes its end plus the grace period. A row that arrives later is a bad row, and an
//! outer row without a match is emitted then. A stored row expires when the window of every row
//! that could match it has closed, so an accepted row finds all its matches.

use ottla_sql_dialect::Within;

use super::buffer::{Buffer, SETTLED, UNMATCHED};
use super::side::{Joined, Prepared, Side, in_order};
use crate::budget::Budget;
use crate::codec::read_i64;
use crate::error::{Error, Result};
use crate::headers::HeadersByRecord;
use crate::input::PartitionId;
use crate::output::{BadRow, Cause, Position};
use crate::rows::{Change, Tag, Watermarks};
use crate::store::Key;

/// An unmatched outer row is followed by its headers, and by its position for later errors.
const POSITION: usize = 13;

pub(super) struct IntervalJoin {
    pub(super) buffers: [Buffer; 2],
    grace_ms: i64,
    /// The next sequence number. It orders rows with equal times by their arrival.
    sequence: i64,
}

impl IntervalJoin {
    pub(super) fn new(within: Within, sides: &[Side; 2], prefix: u8) -> IntervalJoin {
        let buffers = [
            Buffer::new(prefix, within.after_ms, sides[0].is_outer),
            Buffer::new(prefix + 1, within.before_ms, sides[1].is_outer),
        ];
        IntervalJoin {
            buffers,
            grace_ms: within.grace_ms,
            sequence: 0,
        }
    }

    /// The watermark that closes the window of a row.
    fn deadline(&self, side: usize, time: i64) -> i64 {
        let open_ms = self.buffers[side].reach_ms.saturating_add(self.grace_ms);
        time.saturating_add(open_ms).saturating_add(1)
    }

    /// The time by which the join holds back the watermark of later operators.
    pub(super) fn delay_ms(&self) -> i64 {
        let outer = (0..2).filter(|it| self.buffers[*it].is_outer);
        outer.map(|it| self.deadline(it, 0)).max().unwrap_or(0)
    }

    pub(super) fn max_watermark(&mut self, after: i64, budget: &Budget) -> Result<i64> {
        let mut least = after.saturating_add(self.delay_ms());
        for side in 0..2 {
            if let Some(time) = self.buffers[side].end_of_slice(budget)? {
                least = least.min(self.deadline(side, time) - 1);
            }
        }
        Ok(least)
    }

    pub(super) fn apply(
        &mut self,
        inputs: &[Prepared; 2],
        watermarks: &mut Watermarks,
        headers: &mut HeadersByRecord,
        joined: &mut Joined,
        bad_rows: &mut Vec<BadRow>,
    ) -> Result<()> {
        let mut value = Vec::new();
        for (side, row) in in_order(inputs) {
            let Prepared {
                rows,
                keys,
                encoder,
            } = &inputs[side];
            let (tag, is_outer) = (rows.tags[row], self.buffers[side].is_outer);
            let watermark = watermarks.before(tag.tick);
            self.close(watermark, false, watermarks, headers, joined)?;
            if self.deadline(side, tag.time) <= watermark {
                let reason = format!(
                    "the join window of event time {} had closed, because the watermark was \
                     {watermark}; raise the GRACE PERIOD to accept such rows",
                    tag.time
                );
                bad_rows.push(tag.bad_row(Cause::Late, reason));
                continue;
            }
            value.clear();
            value.push(SETTLED);
            encoder.write(row, &mut value);
            // A null key never matches, so the row need not wait.
            if keys.has_null(row) {
                if is_outer {
                    joined.push(side, Some(&value[1..]), None, tag)?;
                }
                continue;
            }
            let key = Key::new(keys.key(row));
            if !self.probe(side, key, &value[1..], tag, joined)? && is_outer {
                value[0] = UNMATCHED;
                value.extend_from_slice(headers.get(&tag).map_or(&[], |it| it));
                value.extend_from_slice(&encode_position(tag.origin));
            }
            self.buffers[side].insert(key, (tag.time, self.sequence), &value);
            self.sequence = self.sequence.saturating_add(1);
        }
        self.close(
            watermarks.before(watermarks.last_tick()),
            false,
            watermarks,
            headers,
            joined,
        )?;
        if self.close(watermarks.last(), true, watermarks, headers, joined)? {
            self.expire(watermarks.last(), joined.budget)?;
        } else {
            watermarks.hold();
        }
        watermarks.delay(self.delay_ms());
        Ok(())
    }

    /// Joins a row with the other input's rows, and returns whether there were any.
    fn probe(
        &mut self,
        side: usize,
        key: Key,
        row: &[u8],
        tag: Tag,
        joined: &mut Joined,
    ) -> Result<bool> {
        let last = tag.time.saturating_add(self.buffers[side].reach_ms);
        let other = &mut self.buffers[1 - side];
        let times = tag.time.saturating_sub(other.reach_ms)..=last;
        other.load(key, times.clone(), joined.budget)?;
        let Buffer { slab, index, .. } = other;
        let mut has_match = false;
        for (time, slot) in index.range(slab, key, times) {
            let tag = Tag {
                time: time.max(tag.time),
                ..tag
            };
            joined.push(side, Some(row), Some(&slab.value(slot)[1..]), tag)?;
            if slab.value(slot)[0] == UNMATCHED {
                slab.value_mut(slot)[0] = SETTLED;
            }
            has_match = true;
        }
        Ok(has_match)
    }

    /// Emits the unmatched rows whose windows have closed. Returns false if it `is_sliced`, and
    /// some are left.
    fn close(
        &mut self,
        watermark: i64,
        is_sliced: bool,
        watermarks: &Watermarks,
        headers: &mut HeadersByRecord,
        joined: &mut Joined,
    ) -> Result<bool> {
        loop {
            let mut next = None;
            for side in 0..2 {
                if let Some((time, sequence)) = self.buffers[side].first_closing()? {
                    let own = (self.deadline(side, time), sequence, side, time);
                    next = Some(next.map_or(own, |other| own.min(other)));
                }
            }
            let Some((deadline, sequence, side, time)) = next.filter(|it| it.0 <= watermark) else {
                return Ok(true);
            };
            if is_sliced && !joined.budget.has_room() {
                return Ok(false);
            }
            let buffer = &mut self.buffers[side];
            let slot = buffer.pop_closing((time, sequence))?;
            if is_sliced {
                let bytes = slot.map_or(0, |it| buffer.slab.value(it).len());
                joined.budget.work(bytes);
            }
            if let Some(slot) = slot {
                let value = buffer.slab.value(slot);
                let tag = Tag {
                    tick: watermarks.tick_reaching(deadline),
                    change: Change::Insert,
                    time,
                    origin: value.last_chunk().map(decode_position),
                };
                joined.push_unmatched(side, &value[1..value.len() - POSITION], tag, headers)?;
                buffer.slab.value_mut(slot)[0] = SETTLED;
            }
        }
    }

    fn expire(&mut self, watermark: i64, budget: &mut Budget) -> Result<()> {
        for side in 0..2 {
            let retention_ms = self.deadline(1 - side, self.buffers[side].reach_ms);
            let is_due = |time: i64| time.saturating_add(retention_ms) <= watermark;
            self.buffers[side].expire(is_due, budget)?;
        }
        Ok(())
    }

    pub(super) fn restore(&mut self, side: usize, key: &[u8], value: Option<&[u8]>) -> Result<()> {
        match value {
            None | Some([SETTLED, ..]) => {}
            Some([UNMATCHED, rest @ ..]) if POSITION <= rest.len() => {}
            Some(_) => return Err(Error::corrupt()),
        }
        let Buffer { slab, index, .. } = &mut self.buffers[side];
        index.restore(slab, key, value)
    }

    /// Sets the timers of the restored rows.
    pub(super) fn start(&mut self) {
        let [left, right] = self.buffers.each_mut().map(Buffer::start);
        self.sequence = left.max(right).saturating_add(1);
    }

    pub(super) fn evict(&mut self) {
        self.buffers.iter_mut().for_each(Buffer::evict);
    }
}

fn encode_position(position: Option<Position>) -> [u8; POSITION] {
    let Position { id, offset } = position.expect("the rows of a stream have a position");
    let mut bytes = [id.source as u8; POSITION];
    bytes[1..5].copy_from_slice(&id.partition.to_be_bytes());
    bytes[5..].copy_from_slice(&offset.to_be_bytes());
    bytes
}

fn decode_position(bytes: &[u8; POSITION]) -> Position {
    let partition = (read_i64(bytes, 1) >> 32) as i32;
    let id = PartitionId {
        source: bytes[0].into(),
        partition,
    };
    Position {
        id,
        offset: read_i64(bytes, 5),
    }
}
