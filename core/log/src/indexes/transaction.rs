//! The index of a log's aborted transactions, which `read_committed` consumers use to skip aborted
//! records.
//!
//! A segment's `.txnindex` file consists of 34-byte big-endian entries: the version (an `i16`,
//! always 0), the producer ID, the first offset, the offset of the abort marker, and the last
//! stable offset at the time of the abort.

use ottla_machine::Offset;

const ENTRY: usize = 34;
const VERSION: i16 = 0;

/// One aborted transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Aborted {
    pub(crate) producer_id: i64,
    pub(crate) first: i64,
    /// The offset of the abort marker.
    pub(crate) last: i64,
    pub(crate) last_stable: i64,
}

/// The aborted transactions of a log, ordered by marker offset.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct AbortedTransactions(Vec<Aborted>);

impl AbortedTransactions {
    /// Adds a transaction, unless one with the same marker offset is already present.
    pub(crate) fn add(&mut self, aborted: Aborted) {
        let at = self.0.partition_point(|known| known.last < aborted.last);
        if self
            .0
            .get(at)
            .is_none_or(|known| known.last != aborted.last)
        {
            self.0.insert(at, aborted);
        }
    }

    /// The producer IDs and first offsets of the transactions that overlap `from..upto`.
    pub(crate) fn within(&self, from: Offset, upto: Offset) -> Vec<(i64, i64)> {
        let overlapping = self.overlapping(from, upto);
        overlapping.map(|a| (a.producer_id, a.first)).collect()
    }

    /// The transactions that overlap `from..upto`.
    pub(crate) fn overlapping(&self, from: Offset, upto: Offset) -> impl Iterator<Item = Aborted> {
        let first = self.0.partition_point(|known| known.last < from.0);
        let later = self.0[first..].iter().copied();
        later.filter(move |a| a.first < upto.0)
    }

    /// The offset of the first abort marker at or after `from`.
    pub(crate) fn first_from(&self, from: Offset) -> Option<Offset> {
        let first = self.0.partition_point(|known| known.last < from.0);
        self.0.get(first).map(|aborted| Offset(aborted.last))
    }

    /// Iterates over all transactions in marker order.
    pub(crate) fn iter(&self) -> impl Iterator<Item = Aborted> {
        self.0.iter().copied()
    }

    /// Removes the transactions whose markers are in `from..upto`.
    pub(crate) fn forget(&mut self, from: Offset, upto: Offset) {
        self.0.retain(|a| a.last < from.0 || a.last >= upto.0);
    }

    /// Serializes the index file for the segment that covers `from..upto`.
    pub(crate) fn to_bytes(&self, from: Offset, upto: Offset) -> Vec<u8> {
        let mut out = Vec::new();
        for a in &self.0 {
            if a.last >= from.0 && a.last < upto.0 {
                out.extend_from_slice(&VERSION.to_be_bytes());
                for number in [a.producer_id, a.first, a.last, a.last_stable] {
                    out.extend_from_slice(&number.to_be_bytes());
                }
            }
        }
        out
    }

    /// Loads the index file of the segment that covers `from..upto`. Returns `false` if the file is
    /// invalid or torn; the entries before the error are still loaded.
    pub(crate) fn take_file(&mut self, bytes: &[u8], from: Offset, upto: Offset) -> bool {
        let (entries, rest) = bytes.as_chunks::<ENTRY>();
        for entry in entries {
            let number = |at: usize| {
                let mut out = [0; 8];
                out.copy_from_slice(&entry[at..at + 8]);
                i64::from_be_bytes(out)
            };
            let aborted = Aborted {
                producer_id: number(2),
                first: number(10),
                last: number(18),
                last_stable: number(26),
            };
            let fits = (from.0..upto.0).contains(&aborted.last) && aborted.first < aborted.last;
            if entry[..2] != VERSION.to_be_bytes() || !fits {
                return false;
            }
            self.add(aborted);
        }
        rest.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_round_trip_and_are_found_by_range() {
        let mut aborted = AbortedTransactions::default();
        for (producer_id, first, last) in [(7, 10, 20), (8, 5, 30), (9, 40, 50)] {
            aborted.add(Aborted {
                producer_id,
                first,
                last,
                last_stable: first,
            });
        }
        assert_eq!(aborted.within(Offset(21), Offset(40)), vec![(8, 5)]);
        assert_eq!(
            aborted.within(Offset(0), Offset(41)),
            vec![(7, 10), (8, 5), (9, 40)]
        );
        let bytes = aborted.to_bytes(Offset(0), Offset(31));
        assert_eq!(bytes.len(), 68);
        let mut back = AbortedTransactions::default();
        let (from, upto) = (Offset(0), Offset(31));
        assert!(back.take_file(&bytes, from, upto) && back.take_file(&bytes, from, upto));
        aborted.forget(Offset(31), Offset(100));
        assert_eq!(back, aborted);
        assert!(!back.take_file(&bytes[..67], from, upto));
        assert!(!back.take_file(&[1; 34], from, upto));
        assert!(
            !back.take_file(&bytes, Offset(21), upto),
            "entries of another segment"
        );
        assert!(
            !back.take_file(&[0; 34], Offset(5), upto),
            "unused preallocated space"
        );
    }
}
