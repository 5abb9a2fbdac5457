//! Joins two streams within an interval of event time.
//!
//! A row's window covers the times of the rows that it can match. The window closes when the
//! watermark passes its end plus the grace period. A row that arrives later is a bad row, and an
//! outer row without a match is emitted then. A stored row expires when the window of every row
//! that could match it has closed, so an accepted row finds all its matches.

use ottla_sql_dialect::Within;

use super::side::{Joined, LEFT, Prepared, Side, in_order};
use crate::codec::read_i64;
use crate::error::{Error, Result};
use crate::headers::HeadersByRecord;
use crate::input::PartitionId;
use crate::output::{BadRow, Cause, Position};
use crate::rows::{Change, Tag, Watermarks};
use crate::store::{Key, Slab, Slot, Timeline, Timers};

/// A key ends in the row's time and a sequence number.
const SUFFIX: usize = 16;
/// The first byte of a value. An unmatched outer row is followed by its headers and its position.
const SETTLED: u8 = 0;
const UNMATCHED: u8 = 1;
const POSITION: usize = 13;

/// A time, a sequence number and the slot of a row.
type Timer = (i64, i64, Slot);

/// The stored rows of one input.
pub(super) struct Buffer {
    pub(super) slab: Slab,
    index: Timeline<SUFFIX>,
    /// The time by which a matching row may follow a row of this input.
    reach_ms: i64,
    /// The unmatched outer rows, by the watermark that closes their windows.
    closing: Timers<Timer>,
    /// All rows, by their times.
    expiring: Timers<Timer>,
}

pub(super) struct IntervalJoin {
    pub(super) buffers: [Buffer; 2],
    grace_ms: i64,
    /// The next sequence number. It orders rows with equal times by their arrival.
    sequence: i64,
}

impl IntervalJoin {
    pub(super) fn new(within: Within, prefix: u8) -> IntervalJoin {
        let buffer = |prefix, reach_ms| Buffer {
            slab: Slab::for_timeline(prefix),
            index: Timeline::default(),
            reach_ms,
            closing: Timers::default(),
            expiring: Timers::default(),
        };
        let buffers = [
            buffer(prefix, within.after_ms),
            buffer(prefix + 1, within.before_ms),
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

    pub(super) fn apply(
        &mut self,
        sides: &[Side; 2],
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
            let (tag, is_outer) = (rows.tags[row], sides[side].is_outer);
            let watermark = watermarks.before(tag.tick);
            self.close(watermark, watermarks, headers, joined)?;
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
            let suffix = (i128::from(tag.time) << 64 | i128::from(self.sequence)).to_be_bytes();
            let Buffer { slab, index, .. } = &mut self.buffers[side];
            let slot = index.insert(slab, key, &suffix, &value);
            self.schedule(side, (tag.time, self.sequence, slot));
        }
        self.close(watermarks.last(), watermarks, headers, joined)?;
        self.expire(watermarks.last());
        watermarks.delay(self.delay_ms(sides));
        Ok(())
    }

    /// The time for which it holds unmatched rows back.
    pub(super) fn delay_ms(&self, sides: &[Side; 2]) -> i64 {
        let outer = (0..2).filter(|it| sides[*it].is_outer);
        outer.map(|it| self.deadline(it, 0)).max().unwrap_or(0)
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
        let Buffer {
            slab,
            index,
            reach_ms,
            ..
        } = &mut self.buffers[1 - side];
        let mut has_match = false;
        for (time, slot) in index.range(slab, key, tag.time.saturating_sub(*reach_ms)..=last) {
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

    fn schedule(&mut self, side: usize, timer @ (time, sequence, slot): Timer) {
        let deadline = self.deadline(side, time);
        let buffer = &mut self.buffers[side];
        buffer.expiring.push(timer);
        if buffer.slab.value(slot)[0] == UNMATCHED {
            buffer.closing.push((deadline, sequence, slot));
        }
        self.sequence = self.sequence.max(sequence.saturating_add(1));
    }

    /// Emits the unmatched rows whose windows have closed.
    fn close(
        &mut self,
        watermark: i64,
        watermarks: &Watermarks,
        headers: &mut HeadersByRecord,
        joined: &mut Joined,
    ) -> Result<()> {
        loop {
            let side = match self.buffers.each_ref().map(|it| it.closing.first()) {
                [Some(left), Some(right)] => usize::from(right < left),
                [None, Some(_)] => 1,
                [_, None] => LEFT,
            };
            let Buffer { slab, closing, .. } = &mut self.buffers[side];
            let Some((deadline, _, slot)) = closing.pop_if(|it| it.0 <= watermark) else {
                return Ok(());
            };
            let value = slab.value(slot);
            if value[0] == UNMATCHED {
                let tag = Tag {
                    tick: watermarks.tick_reaching(deadline),
                    change: Change::Insert,
                    time: suffix(slab, slot).0,
                    origin: value.last_chunk().map(decode_position),
                };
                joined.push_unmatched(side, &value[1..value.len() - POSITION], tag, headers)?;
                slab.value_mut(slot)[0] = SETTLED;
            }
        }
    }

    fn expire(&mut self, watermark: i64) {
        for side in 0..2 {
            let retention_ms = self.deadline(1 - side, self.buffers[side].reach_ms);
            let Buffer {
                slab,
                index,
                expiring,
                ..
            } = &mut self.buffers[side];
            let is_due = |it: &Timer| it.0.saturating_add(retention_ms) <= watermark;
            while let Some((_, _, slot)) = expiring.pop_if(is_due) {
                index.remove(slab, slot);
            }
        }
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
        for side in 0..2 {
            let slab = &self.buffers[side].slab;
            let timer = |slot| {
                let (time, sequence) = suffix(slab, slot);
                (time, sequence, slot)
            };
            let mut timers: Vec<Timer> = slab.slots().map(timer).collect();
            timers.sort_unstable();
            timers.into_iter().for_each(|it| self.schedule(side, it));
        }
    }
}

/// The time and the sequence number of a stored row.
fn suffix(slab: &Slab, slot: Slot) -> (i64, i64) {
    let key = slab.key(slot);
    (
        read_i64(key, key.len() - SUFFIX),
        read_i64(key, key.len() - 8),
    )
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
