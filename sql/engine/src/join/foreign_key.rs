//! Joins a table with another table on a foreign key. The result has the left table's key.
//!
//! A left change updates one joined row. A right change updates all left rows that refer to it,
//! which may be millions, so this fan-out runs in slices. The state has each unfinished fan-out,
//! because a checkpoint can come between two slices.
//!
//! Invariant: the output has the join of the current rows for each left row, unless a fan-out of
//! its foreign key is unfinished. A slice joins the current rows, so repeating one is harmless.

use std::collections::HashSet;

use super::interval::{POSITION, decode_position, encode_position};
use super::side::{Joined, LEFT, Prepared, Side, in_order};
use crate::codec::{Keys, read_i64};
use crate::conversion::{Form, Part};
use crate::error::{Error, Result};
use crate::headers::HeadersByRecord;
use crate::rows::{Change, Rows, Tag};
use crate::store::{Key, Map, Slab, SortedMap};

/// The first byte of a stored row, which may have no columns.
const ROW: u8 = 1;
/// The first byte of the key and the value of an unfinished fan-out. Foreign keys start with 0 or 1.
const FAN_OUT: u8 = 2;
/// The position of a deletion that an audit has found, which has no record.
const NO_POSITION: [u8; POSITION] = [0xff; POSITION];
/// The rows of a fan-out's first scan, whose size is not known yet.
const FIRST_SCAN_ROWS: usize = 4;
const MAX_SCAN_ROWS: usize = 512;
/// The size that later joins are assumed to add to a row, until a slice has shown it.
const UNKNOWN_ROW_BYTES: usize = 64 << 10;

pub(super) struct ForeignKeyJoin {
    /// The foreign key of each left row.
    foreign_keys: Map,
    /// The right rows by their keys.
    right: Map,
    /// The left rows by their foreign keys and their own, and then the unfinished fan-outs.
    left: SortedMap,
    /// False if there is certainly no unfinished fan-out.
    may_have_fan_outs: bool,
    /// The source of the right input.
    source: usize,
    is_outer: bool,
    /// If other joins follow, the estimated bytes of a row of a fan-out after all of them.
    later_row_bytes: Option<usize>,
    /// The rows that fan-outs have produced in this step.
    fanned_out: usize,
}

/// The updates that a right change causes.
struct FanOut {
    key: Vec<u8>,
    tag: Tag,
    /// The key in `left` of the last updated row, or `key` at the start.
    after: Vec<u8>,
}

/// The changes of the joined table in one step.
struct Changes<'a> {
    joined: Joined<'a>,
    keys: Keys,
    headers: &'a mut HeadersByRecord,
}

impl Changes<'_> {
    fn push(&mut self, key: &[u8], left: &[u8], right: Option<&[u8]>, tag: Tag) -> Result<()> {
        self.keys.push(key);
        let right = right.map(columns).transpose()?;
        self.joined.push(LEFT, Some(columns(left)?), right, tag)
    }
}

impl ForeignKeyJoin {
    /// `prefixes` are those of the three maps.
    pub(super) fn new(prefixes: [u8; 3], source: usize, is_outer: bool, is_last: bool) -> Self {
        ForeignKeyJoin {
            foreign_keys: Map::new(prefixes[0]),
            right: Map::new(prefixes[1]),
            left: SortedMap::new(prefixes[2]),
            may_have_fan_outs: true,
            source,
            is_outer,
            later_row_bytes: (!is_last).then_some(UNKNOWN_ROW_BYTES),
            fanned_out: 0,
        }
    }

    /// Applies the changes of a step, and continues the unfinished fan-outs in its `last_tick`.
    pub(super) fn apply<'a>(
        &mut self,
        sides: &[Side; 2],
        inputs: &[Prepared; 2],
        last_tick: u32,
        headers: &'a mut HeadersByRecord,
        joined: Joined<'a>,
    ) -> Result<Rows> {
        let keys = Keys::default();
        let mut changes = Changes {
            joined,
            keys,
            headers,
        };
        if let Some(bytes) = &mut self.later_row_bytes
            && inputs[1].rows.len() > 0
        {
            *bytes = UNKNOWN_ROW_BYTES.max(*bytes);
        }
        let (mut stored, mut ticks, mut is_self_join) = (Vec::new(), [None; 2], false);
        for (side, row) in in_order(inputs) {
            let input = &inputs[side];
            ticks[side] = Some(input.rows.tags[row].tick);
            is_self_join |= ticks[0] == ticks[1];
            stored.clear();
            stored.push(ROW);
            input.encoder.write(row, &mut stored);
            match side {
                LEFT => self.change_left(input, row, &stored, &mut changes)?,
                _ => self.change_right(input, row, &stored, &mut changes)?,
            }
        }
        self.resume(last_tick, &mut changes)?;
        let mut rows = changes.joined.finish(sides, Some(changes.keys))?;
        if is_self_join {
            skip_superseded(&mut rows);
        }
        Ok(rows)
    }

    /// Adapts the slices to the bytes that all joins have produced in this step.
    pub(super) fn end_step(&mut self, produced_bytes: usize) {
        let measured = produced_bytes.checked_div(std::mem::take(&mut self.fanned_out));
        if let (Some(bytes), Some(measured)) = (&mut self.later_row_bytes, measured) {
            *bytes = measured.max(*bytes / 2);
        }
    }

    fn change_left(
        &mut self,
        input: &Prepared,
        row: usize,
        stored: &[u8],
        changes: &mut Changes,
    ) -> Result<()> {
        let tag = input.rows.tags[row];
        let keys = input.rows.table_keys.as_ref();
        let key = Key::new(keys.expect("the input is a table").key(row));
        let old = self.foreign_keys.get(key)?.map(<[u8]>::to_vec);
        let new = tag.has_values().then(|| input.keys.key(row));
        if old.as_deref() != new {
            self.foreign_keys.set(key, new)?;
            if let Some(old) = &old {
                self.left.set(&[old, key.bytes].concat(), None)?;
            }
        }
        if let Some(new) = new {
            // No right row has a key with a null, so no fan-out needs such a row.
            if !input.keys.has_null(row) {
                self.left.set(&[new, key.bytes].concat(), Some(stored))?;
            }
            let right = self.right.get(Key::new(new))?;
            if right.is_some() || self.is_outer {
                return changes.push(key.bytes, stored, right, tag);
            }
        }
        if let Some(old) = old
            && self.may_be_joined(&old)?
        {
            // A deletion has valid key columns, from which later operators compute their keys.
            let change = Change::Delete;
            changes.push(key.bytes, stored, None, Tag { change, ..tag })?;
        }
        Ok(())
    }

    /// Whether the output may have a left row with this foreign key.
    fn may_be_joined(&mut self, foreign_key: &[u8]) -> Result<bool> {
        if self.is_outer || self.right.get(Key::new(foreign_key))?.is_some() {
            return Ok(true);
        }
        Ok(self.may_have_fan_outs && self.left.get(&fan_out_key(foreign_key))?.is_some())
    }

    fn change_right(
        &mut self,
        input: &Prepared,
        row: usize,
        stored: &[u8],
        changes: &mut Changes,
    ) -> Result<()> {
        let tag = input.rows.tags[row];
        let key = Key::new(input.keys.key(row));
        let new = tag.has_values().then_some(stored);
        // A change of other columns must not rewrite millions of rows.
        if input.keys.has_null(row) || self.right.get(key)? == new {
            return Ok(());
        }
        self.right.set(key, new)?;
        let mut fan_out = FanOut {
            key: key.bytes.to_vec(),
            tag,
            after: key.bytes.to_vec(),
        };
        if !self.advance(&mut fan_out, changes)? {
            self.suspend(&fan_out, changes.headers)?;
        }
        Ok(())
    }

    /// Updates left rows while the slice has room. Returns whether the fan-out has finished.
    fn advance(&mut self, fan_out: &mut FanOut, changes: &mut Changes) -> Result<bool> {
        let right = self.right.get(Key::new(&fan_out.key))?;
        let change = match right.is_some() || self.is_outer {
            true => Change::Insert,
            false => Change::Delete,
        };
        let tag = Tag {
            change,
            ..fan_out.tag
        };
        let mut limit = FIRST_SCAN_ROWS;
        loop {
            let rows = self.left.scan(&fan_out.key, Some(&fan_out.after), limit)?;
            let is_last = rows.len() < limit;
            let mut largest = self.later_row_bytes.unwrap_or(0);
            for (key, left) in rows {
                if !changes.joined.budget.has_room() {
                    return Ok(false);
                }
                let bytes = key.len() + left.len() + right.map_or(0, <[u8]>::len);
                let counted = bytes.max(self.later_row_bytes.unwrap_or(0));
                changes.joined.budget.work(counted);
                changes.push(&key[fan_out.key.len()..], &left, right, tag)?;
                largest = largest.max(bytes);
                self.fanned_out += 1;
                fan_out.after = key;
            }
            if is_last {
                return Ok(true);
            }
            limit = changes.joined.budget.room_for(largest);
            limit = limit.clamp(1, MAX_SCAN_ROWS);
        }
    }

    fn suspend(&mut self, fan_out: &FanOut, headers: &HeadersByRecord) -> Result<()> {
        let headers: &[u8] = headers.get(&fan_out.tag).map_or(&[], |it| it);
        let position = match fan_out.tag.origin {
            None => NO_POSITION,
            origin => encode_position(origin),
        };
        let value = [
            &[FAN_OUT][..],
            &fan_out.tag.time.to_be_bytes(),
            &position,
            &(headers.len() as u32).to_be_bytes(),
            headers,
            &fan_out.after[fan_out.key.len()..],
        ];
        self.may_have_fan_outs = true;
        (self.left).set(&fan_out_key(&fan_out.key), Some(&value.concat()))
    }

    fn resume(&mut self, tick: u32, changes: &mut Changes) -> Result<()> {
        let mut previous = None;
        while self.may_have_fan_outs {
            let Some((key, value)) = self.left.scan(&[FAN_OUT], previous.as_deref(), 1)?.pop()
            else {
                self.may_have_fan_outs = false;
                break;
            };
            if !changes.joined.budget.has_room() {
                break;
            }
            let fan_out = self.decode_fan_out(&key[1..], &value, tick, changes.headers);
            let mut fan_out = fan_out.ok_or_else(Error::corrupt)?;
            if !self.advance(&mut fan_out, changes)? {
                return self.suspend(&fan_out, changes.headers);
            }
            self.left.set(&key, None)?;
            previous = Some(key);
        }
        Ok(())
    }

    /// Reads a suspended fan-out, and adds the headers of its record to those of the step.
    fn decode_fan_out(
        &self,
        key: &[u8],
        value: &[u8],
        tick: u32,
        headers: &mut HeadersByRecord,
    ) -> Option<FanOut> {
        let (time, rest) = value.strip_prefix(&[FAN_OUT])?.split_first_chunk::<8>()?;
        let (position, rest) = rest.split_first_chunk::<POSITION>()?;
        let (length, rest) = rest.split_first_chunk()?;
        let (own_headers, left_key) = rest.split_at_checked(u32::from_be_bytes(*length) as usize)?;
        let origin = (*position != NO_POSITION).then(|| decode_position(position));
        if let (Some(origin), [_, ..]) = (origin, own_headers) {
            headers.insert(origin, own_headers.into());
        }
        let is_valid =
            key.first() == Some(&1) && origin.is_none_or(|it| it.id.source == self.source);
        is_valid.then(|| FanOut {
            key: key.to_vec(),
            tag: Tag {
                tick,
                change: Change::Insert,
                time: read_i64(time, 0),
                origin,
            },
            after: [key, left_key].concat(),
        })
    }

    /// Applies a state entry. Returns `None` if the join does not have its prefix.
    pub(super) fn restore(
        &mut self,
        prefix: u8,
        key: &[u8],
        value: Option<&[u8]>,
    ) -> Option<Result<()>> {
        if prefix == self.left.slab.prefix {
            return Some(self.left.restore(key, value));
        }
        let mut maps = [&mut self.foreign_keys, &mut self.right].into_iter();
        Some(
            maps.find(|it| it.slab.prefix == prefix)?
                .restore(key, value),
        )
    }

    /// The types in the entries with rows. The fingerprint has those of the left table's key.
    pub(super) fn forms(&self, sides: &[Side; 2]) -> Vec<Form> {
        let prefixes = [self.left.slab.prefix, self.right.slab.prefix];
        let form = |(side, prefix): (&Side, u8)| Form {
            prefix,
            key: side.keys.types.clone(),
            value: vec![Part::Marker(ROW), side.row_part()],
        };
        sides.iter().zip(prefixes).map(form).collect()
    }

    pub(super) fn evict(&mut self) {
        self.foreign_keys.evict();
        self.right.evict();
        self.left.evict();
    }

    pub(super) fn slabs(&mut self) -> Vec<&mut Slab> {
        vec![
            &mut self.foreign_keys.slab,
            &mut self.right.slab,
            &mut self.left.slab,
        ]
    }
}

fn columns(stored: &[u8]) -> Result<&[u8]> {
    stored.strip_prefix(&[ROW]).ok_or_else(Error::corrupt)
}

fn fan_out_key(foreign_key: &[u8]) -> Vec<u8> {
    [&[FAN_OUT], foreign_key].concat()
}

/// In a self-join, one record changes both sides. If its row refers to itself, the first of the
/// two results mixes the new row with the old one, and must not fail a later expression.
fn skip_superseded(rows: &mut Rows) {
    let keys = rows.table_keys.as_ref().expect("the result is a table");
    let mut seen = HashSet::new();
    for (row, tag) in rows.tags.iter_mut().enumerate().rev() {
        if !seen.insert((tag.tick, keys.key(row))) {
            tag.change = Change::Skip;
        }
    }
}
