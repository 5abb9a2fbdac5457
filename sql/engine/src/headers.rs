//! The headers of records. They do not pass through the operators: a row has the position of the
//! record that caused it, and the output looks the headers up by that position.

use std::collections::HashMap;

use crate::input::Headers;
use crate::output::Position;
use crate::rows::{Change, Tag};

/// The headers of the records whose rows are in flight.
#[derive(Default)]
pub(crate) struct HeadersByRecord {
    all: HashMap<Position, Headers, foldhash::fast::RandomState>,
    bytes: usize,
}

impl HeadersByRecord {
    pub(crate) fn insert(&mut self, position: Position, headers: Headers) {
        self.bytes += headers.len() + size_of::<(Position, Headers)>();
        self.all.insert(position, headers);
    }

    pub(crate) fn extend(&mut self, other: HeadersByRecord) {
        self.bytes += other.bytes;
        self.all.extend(other.all);
    }

    pub(crate) fn get(&self, tag: &Tag) -> Option<&Headers> {
        self.all.get(tag.origin.as_ref()?)
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// The headers of each row that is not skipped, or nothing if no record has any.
    pub(crate) fn of_rows(&self, tags: &[Tag]) -> Vec<Option<Headers>> {
        if self.all.is_empty() {
            return Vec::new();
        }
        let rows = tags.iter().filter(|it| it.change != Change::Skip);
        rows.map(|it| self.get(it).cloned()).collect()
    }
}
