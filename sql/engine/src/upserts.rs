//! The output of a query over tables without an aggregate. It emits the last change of each key at
//! the next checkpoint, or earlier if the changes take too much memory. A query that keeps its
//! history emits all changes.

use std::collections::HashMap;

use datafusion::arrow::datatypes::SchemaRef;

use crate::error::Result;
use crate::headers::HeadersByRecord;
use crate::options::Options;
use crate::output::Output;
use crate::rows::{Change, Rows};
use crate::store::{FIRST_SLAB, Key, Map};

/// The last part of the layout of a state that has the keys of the output.
pub(crate) const SHOWN_LAYOUT: &str = "shown";

pub(crate) struct Upserts {
    pending: Vec<Rows>,
    pending_headers: HeadersByRecord,
    pending_bytes: usize,
    max_pending_bytes: usize,
    keeps_history: bool,
    /// The keys that the output has, if `tracks_keys`. The other keys need no tombstone.
    pub(crate) shown: Map,
    /// Whether the query had a `WHERE` clause when its state was new.
    pub(crate) tracks_keys: bool,
    /// Whether it emits each change at once, even if a later one replaces it.
    pub(crate) emits_all: bool,
}

impl Upserts {
    pub(crate) fn new(has_filter: bool, options: &Options) -> Upserts {
        Upserts {
            pending: Vec::new(),
            pending_headers: HeadersByRecord::default(),
            pending_bytes: 0,
            max_pending_bytes: options.limits.held_bytes(),
            keeps_history: options.keeps_history,
            shown: Map::new(FIRST_SLAB),
            tracks_keys: has_filter,
            emits_all: false,
        }
    }

    /// Follows the stored layout after `CREATE OR REPLACE` has added or removed `WHERE`. A state
    /// without the keys of the output cannot get them later, so any key may then need a tombstone.
    pub(crate) fn adopt_layout(&mut self, layout: &mut String, stored: &[u8]) {
        fn without_keys(layout: &str) -> &str {
            let joins = layout.strip_suffix(SHOWN_LAYOUT);
            joins.map_or(layout, |it| it.trim_end_matches(';'))
        }
        if let Ok(stored) = str::from_utf8(stored)
            && without_keys(stored) == without_keys(layout)
        {
            self.tracks_keys = stored.ends_with(SHOWN_LAYOUT);
            stored.clone_into(layout);
        }
    }

    pub(crate) fn push(
        &mut self,
        rows: Rows,
        headers: HeadersByRecord,
        schema: &SchemaRef,
        output: &mut Output,
    ) -> Result<()> {
        if rows.len() > 0 {
            let columns = rows.columns.iter().map(|it| it.get_array_memory_size());
            self.pending_bytes += columns.sum::<usize>() + size_of_val(&rows.tags[..]);
            self.pending.push(rows);
            self.pending_bytes += headers.bytes();
            self.pending_headers.extend(headers);
        }
        if self.emits_all || self.max_pending_bytes < self.pending_bytes {
            self.on_checkpoint(schema, output)?;
        }
        Ok(())
    }

    pub(crate) fn on_checkpoint(&mut self, schema: &SchemaRef, output: &mut Output) -> Result<()> {
        self.pending_bytes = 0;
        let mut pending = std::mem::take(&mut self.pending);
        let headers = std::mem::take(&mut self.pending_headers);
        let keys: Vec<_> = pending
            .iter_mut()
            .filter_map(|it| it.table_keys.take())
            .collect();
        let mut last = HashMap::new();
        if !self.emits_all {
            for (batch, rows) in pending.iter().enumerate() {
                last.extend((0..rows.len()).map(|row| (keys[batch].key(row), (batch, row))));
            }
        }
        for (batch, mut rows) in pending.into_iter().enumerate() {
            for (row, tag) in rows.tags.iter_mut().enumerate() {
                let key = keys[batch].key(row);
                let is_replaced =
                    !self.keeps_history && last.get(key).is_some_and(|it| *it != (batch, row));
                if is_replaced || !self.is_needed(Key::new(key), tag.has_values())? {
                    tag.change = Change::Skip;
                }
            }
            let headers = headers.of_rows(&rows.tags);
            output.push_with_headers(rows.into_batch(schema)?, headers);
        }
        Ok(())
    }

    /// Records a change, and returns false if it deletes a key that the output does not have.
    fn is_needed(&mut self, key: Key, exists: bool) -> Result<bool> {
        if !self.tracks_keys {
            return Ok(true);
        }
        let existed = self.shown.get(key)?.is_some();
        if existed != exists {
            self.shown.set(key, exists.then_some(&[1]))?;
        }
        Ok(existed || exists)
    }
}
