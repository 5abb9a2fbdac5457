//! Joins a stream or a table with a table, on the table's key.

use super::side::{Joined, LEFT, Prepared, Side, in_order};
use crate::budget::Budget;
use crate::codec::Keys;
use crate::error::Result;
use crate::rows::{Change, Rows, Tag, unused};
use crate::store::{Key, Map};

/// The new row of a change, or `None` for a deletion.
fn encode<'a>(input: &Prepared, row: usize, buffer: &'a mut Vec<u8>) -> Option<&'a [u8]> {
    input.rows.tags[row].has_values().then(|| {
        buffer.clear();
        input.encoder.write(row, buffer);
        &buffer[..]
    })
}

/// Joins each row of a stream with the table's row at that moment.
pub(super) fn look_up(
    sides: &[Side; 2],
    table: &mut Map,
    inputs: [Prepared; 2],
    budget: &mut Budget,
) -> Result<Rows> {
    let (mut matched, mut decoder, mut buffer) = (Vec::new(), sides[1].decoder(), Vec::new());
    for (side, row) in in_order(&inputs) {
        let keys = &inputs[side].keys;
        let key = Key::new(keys.key(row));
        if side != LEFT {
            table.set(key, encode(&inputs[side], row, &mut buffer))?;
            continue;
        }
        match table.get(key)?.filter(|_| !keys.has_null(row)) {
            Some(other) => {
                budget.spend(1, other.len())?;
                decoder.read(other)?;
            }
            None if sides[LEFT].is_outer => decoder.push_nulls(),
            None => continue,
        }
        matched.push(row as u32);
    }
    let [Prepared { mut rows, .. }, _] = inputs;
    if matched.len() < rows.len() {
        let mut kept = vec![unused(rows.len()); rows.columns.len()];
        for (index, _) in &sides[LEFT].kept {
            kept[*index] = rows.columns[*index].clone();
        }
        rows.columns = kept;
        rows = rows.take(matched)?;
    }
    rows.columns.extend(sides[1].columns(decoder, rows.len())?);
    Ok(rows)
}

/// Turns each change of either table into the change of the joined table.
pub(super) fn join_tables(
    sides: &[Side; 2],
    tables: &mut [Map; 2],
    inputs: [Prepared; 2],
    mut joined: Joined,
) -> Result<Rows> {
    let (mut changed, mut buffer) = (Keys::default(), Vec::new());
    for (side, row) in in_order(&inputs) {
        let key = Key::new(inputs[side].keys.key(row));
        let new = encode(&inputs[side], row, &mut buffer);
        let [left, right] = &mut *tables;
        let stored = [left.get(key)?, right.get(key)?];
        let (old, other) = (stored[side], stored[1 - side]);
        let exists = |own: Option<&[u8]>| match (own, other) {
            (Some(_), Some(_)) => true,
            (Some(_), None) => sides[side].is_outer,
            (None, Some(_)) => sides[1 - side].is_outer,
            (None, None) => false,
        };
        // A deletion has the old row, so that later operators can compute its key.
        let (own, change) = match exists(new) {
            true => (new, Change::Insert),
            false => (old, Change::Delete),
        };
        if exists(own) && (old.is_some() || new.is_some()) {
            joined.push(
                side,
                own,
                other,
                Tag {
                    change,
                    ..inputs[side].rows.tags[row]
                },
            )?;
            changed.push(key.bytes);
        }
        tables[side].set(key, new)?;
    }
    joined.finish(sides, Some(changed))
}
