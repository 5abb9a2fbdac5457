//! The index of a log's aborted transactions, which `read_committed` consumers use to skip aborted
//! records.
//!
//! A segment's `.txnindex` file consists of 34-byte big-endian entries: the version (an `i16`,
//! always 0), the producer ID, the first offset, the offset of the abort marker, and the last
//! stable offset at the time of the abort.

use std::collections::BTreeMap;

use ottla_machine::{Offset, shrink};

/// The size of an entry, in bytes.
pub(crate) const ENTRY: usize = 34;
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

/// The aborted transactions of a log.
///
/// They are grouped by their length in offsets, rounded up to a power of two, and ordered by marker
/// within each group. The length bounds how far beyond a range a lookup must search, so one long
/// transaction does not make it scan all the short ones in between.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct AbortedTransactions(BTreeMap<u64, Vec<Aborted>>);

/// The transactions of a group whose markers are in `from..upto`.
fn ending_in(group: &[Aborted], from: i64, upto: i64) -> &[Aborted] {
    let later = &group[group.partition_point(|it| it.last < from)..];
    &later[..later.partition_point(|it| it.last < upto)]
}

fn by_marker<'a>(found: impl Iterator<Item = &'a Aborted>) -> std::vec::IntoIter<Aborted> {
    let mut found: Vec<Aborted> = found.copied().collect();
    found.sort_by_key(|it| it.last);
    found.into_iter()
}

impl AbortedTransactions {
    /// Adds a transaction, unless one with the same marker offset is already present.
    pub(crate) fn add(&mut self, aborted: Aborted) {
        let marker = Offset(aborted.last);
        if self.first_from(marker) != Some(marker) {
            let length = aborted
                .last
                .abs_diff(aborted.first)
                .checked_next_power_of_two();
            let group = self.0.entry(length.unwrap_or(u64::MAX)).or_default();
            group.insert(group.partition_point(|it| it.last < marker.0), aborted);
        }
    }

    /// The producer IDs and first offsets of the transactions that overlap `from..upto`.
    pub(crate) fn within(&self, from: Offset, upto: Offset) -> Vec<(i64, i64)> {
        let overlapping = self.overlapping(from, upto);
        overlapping.map(|a| (a.producer_id, a.first)).collect()
    }

    /// The transactions that overlap `from..upto`, in marker order.
    pub(crate) fn overlapping(&self, from: Offset, upto: Offset) -> impl Iterator<Item = Aborted> {
        by_marker(
            self.candidates(from, upto)
                .filter(move |it| it.first < upto.0),
        )
    }

    /// The transactions that a lookup of `from..upto` examines.
    pub(crate) fn candidates(&self, from: Offset, upto: Offset) -> impl Iterator<Item = &Aborted> {
        self.0.iter().flat_map(move |(length, group)| {
            ending_in(group, from.0, upto.0.saturating_add_unsigned(*length))
        })
    }

    /// The offset of the first abort marker at or after `from`.
    pub(crate) fn first_from(&self, from: Offset) -> Option<Offset> {
        let groups = self.0.values();
        let firsts = groups.filter_map(|group| ending_in(group, from.0, i64::MAX).first());
        firsts.map(|it| Offset(it.last)).min()
    }

    /// The number of transactions whose markers are in `from..upto`.
    pub(crate) fn count(&self, from: Offset, upto: Offset) -> usize {
        let groups = self.0.values();
        groups.map(|it| ending_in(it, from.0, upto.0).len()).sum()
    }

    /// A checksum of the same transactions. It is a sum, so that it needs no sorting.
    pub(crate) fn checksum(&self, from: Offset, upto: Offset) -> u64 {
        let groups = self.0.values();
        let listed = groups.flat_map(|it| ending_in(it, from.0, upto.0));
        let crcs = listed.map(|it| {
            let fields = [it.producer_id, it.first, it.last].map(i64::to_be_bytes);
            u64::from(ottla_record::crc32c(fields.as_flattened()))
        });
        crcs.fold(0, u64::wrapping_add)
    }

    /// Iterates over all transactions in marker order.
    pub(crate) fn iter(&self) -> impl Iterator<Item = Aborted> {
        by_marker(self.0.values().flatten())
    }

    /// Removes the transactions whose markers are in `from..upto`.
    pub(crate) fn forget(&mut self, from: Offset, upto: Offset) {
        self.0.retain(|_, group| {
            group.retain(|a| a.last < from.0 || a.last >= upto.0);
            shrink!(group);
            !group.is_empty()
        });
    }

    /// Serializes the index file for the segment that covers `from..upto`.
    pub(crate) fn to_bytes(&self, from: Offset, upto: Offset) -> Vec<u8> {
        let mut out = Vec::new();
        for a in by_marker(self.0.values().flat_map(|it| ending_in(it, from.0, upto.0))) {
            out.extend_from_slice(&VERSION.to_be_bytes());
            for number in [a.producer_id, a.first, a.last, a.last_stable] {
                out.extend_from_slice(&number.to_be_bytes());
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

    /// An index of transactions with these first offsets and markers.
    fn index(spans: impl Iterator<Item = (i64, i64)>) -> AbortedTransactions {
        let mut index = AbortedTransactions::default();
        for (first, last) in spans {
            index.add(Aborted {
                producer_id: last,
                first,
                last,
                last_stable: 0,
            });
        }
        index
    }

    #[test]
    fn lookup_inside_a_long_transaction_examines_only_nearby_entries() {
        let short = (1..10_000).map(|it| (2 * it, 2 * it + 1));
        let index = index(short.chain([(0, 20_000)]));
        let (from, upto) = (Offset(100), Offset(102));
        assert_eq!(index.within(from, upto), [(101, 100), (20_000, 0)]);
        assert_eq!(index.candidates(from, upto).count(), 2);
    }

    proptest::proptest! {
        #[test]
        fn lookup_matches_a_full_scan(spans: Vec<(u8, u8)>, from: u8, len in 1..40_i64) {
            let spans = spans.iter().map(|(a, b)| (i64::from(*a.min(b)), i64::from(*a.max(b))));
            let (index, from) = (index(spans), i64::from(from));
            let expected = index.iter().filter(|it| from <= it.last && it.first < from + len);
            assert!(expected.eq(index.overlapping(Offset(from), Offset(from + len))));
        }
    }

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
