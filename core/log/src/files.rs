//! Parsers for a segment's index and snapshot files, for use by inspection tools. They use the same
//! code as the log itself and do no I/O.

pub use crate::disk::file_names::{FileName, StrayKind, aside_name};
pub use crate::producer_state::ProducerEntry;

use ottla_machine::Offset;

use crate::indexes::AbortedTransactions;
use crate::indexes::OffsetIndex;
use crate::indexes::TimeIndex;
use crate::producer_state::Producers;

/// An entry of `.index`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct IndexEntry {
    /// The last offset of a batch, relative to the segment's base offset.
    pub relative: u32,
    /// The byte position at which the batch starts.
    pub position: u32,
}

/// An entry of `.timeindex`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimeEntry {
    /// The largest timestamp so far, in milliseconds.
    pub timestamp: i64,
    /// The last offset of the batch with that timestamp, relative to the segment's base offset.
    pub relative: u32,
}

/// An entry of `.txnindex`: an aborted transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AbortedEntry {
    /// The ID of the transaction's producer.
    pub producer_id: i64,
    /// The first offset of the transaction.
    pub first: i64,
    /// The offset of the abort marker.
    pub last: i64,
    /// The last stable offset at the time of the abort.
    pub last_stable: i64,
}

/// Parses the `.index` file of a segment of `segment_bytes` bytes. Returns `None` if the file is
/// malformed, is not strictly increasing, or points beyond the segment.
pub fn offset_index(bytes: &[u8], segment_bytes: u64) -> Option<Vec<IndexEntry>> {
    let index = OffsetIndex::parse(bytes, segment_bytes)?;
    let entry = |&(relative, position): &(u32, u32)| IndexEntry { relative, position };
    Some(index.from(0).iter().map(entry).collect())
}

/// Parses a `.timeindex` file. Returns `None` if it is malformed or not strictly increasing.
pub fn time_index(bytes: &[u8]) -> Option<Vec<TimeEntry>> {
    let index = TimeIndex::parse(bytes)?;
    let entry = |(timestamp, relative)| TimeEntry {
        timestamp,
        relative,
    };
    Some(index.entries().map(entry).collect())
}

/// Parses a `.txnindex` file. Returns the valid entries and whether the entire file was valid.
pub fn transaction_index(bytes: &[u8]) -> (Vec<AbortedEntry>, bool) {
    let mut aborted = AbortedTransactions::default();
    let whole = aborted.take_file(bytes, Offset(0), Offset(i64::MAX));
    let entries = aborted.iter().map(|entry| AbortedEntry {
        producer_id: entry.producer_id,
        first: entry.first,
        last: entry.last,
        last_stable: entry.last_stable,
    });
    (entries.collect(), whole)
}

/// Parses a producer `.snapshot` file. Returns `None` if it is malformed or truncated.
pub fn producer_snapshot(bytes: &[u8]) -> Option<Vec<ProducerEntry>> {
    Some(Producers::parse(bytes)?.entries().collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn malformed_files_yield_no_entries() {
        assert_eq!(offset_index(&[0, 0, 0, 9, 0, 0, 0, 70], 70), None);
        let entry = IndexEntry {
            relative: 9,
            position: 70,
        };
        assert_eq!(
            offset_index(&[0, 0, 0, 9, 0, 0, 0, 70], 71),
            Some(vec![entry])
        );
        assert_eq!(time_index(&[1; 13]), None);
        assert_eq!(transaction_index(&[0; 33]), (Vec::new(), false));
        assert_eq!(producer_snapshot(b"\0\x01junk"), None);
    }
}
