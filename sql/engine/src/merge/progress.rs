//! The entry of an input partition in the state.

use std::collections::BTreeMap;

use crate::codec::read_i64;
use crate::input::WriterId;

/// The length of an entry without optional fields.
const FIXED_BYTES: usize = 17;

/// The part of a partition's progress that checkpoints store.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct Progress {
    /// The first offset that the query has not processed.
    pub(super) offset: Option<i64>,
    /// The greatest event time of the processed rows that count, or `i64::MIN`.
    pub(super) greatest_ms: i64,
    /// Whether streams no longer wait for the partition to load.
    pub(super) is_loaded: bool,
    /// The offset that the query had reached before a replacement made it load the table again.
    pub(super) reload_until: Option<i64>,
    /// For each writer of a stream that is ahead of `offset`, the offset after its processed records.
    pub(super) writers: BTreeMap<WriterId, i64>,
}

impl Progress {
    pub(super) fn decode(value: &[u8]) -> Option<Progress> {
        let rest = value.get(FIXED_BYTES..)?;
        let pairs = rest.chunks_exact(16);
        let reload_until = match pairs.remainder().len() {
            0 => None,
            8 if rest.len() == 8 => Some(read_i64(rest, 0)),
            _ => return None,
        };
        let writers = pairs.map(|it| (WriterId(read_i64(it, 0)), read_i64(it, 8)));
        Some(Progress {
            offset: Some(read_i64(value, 0)),
            greatest_ms: read_i64(value, 8),
            is_loaded: value[16] != 0,
            reload_until,
            writers: writers.collect(),
        })
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let offset = self
            .offset
            .expect("only a partition with an offset is stored");
        let mut value = [offset.to_be_bytes(), self.greatest_ms.to_be_bytes()].concat();
        value.push(self.is_loaded.into());
        value.extend(self.reload_until.iter().flat_map(|it| it.to_be_bytes()));
        for (writer, offset) in &self.writers {
            value.extend(writer.0.to_be_bytes());
            value.extend(offset.to_be_bytes());
        }
        value
    }
}

/// Changes the entry of a table's partition, so that the query reads it again before other input.
pub(crate) fn rewind(value: &[u8]) -> Option<Vec<u8>> {
    let mut progress = Progress::decode(value)?;
    if progress.is_loaded {
        progress.reload_until = progress.offset;
    }
    progress.offset = Some(0);
    progress.is_loaded = false;
    Some(progress.encode())
}
