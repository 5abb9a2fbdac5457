//! The offset index: a sparse map from offsets to byte positions in a segment.
//!
//! The file consists of 8-byte big-endian entries. Each has the last offset of a batch, relative to
//! the segment's base offset, and the position at which that batch starts.
//!
//! Invariants:
//! - Increasing entries: offsets and positions are strictly increasing.

/// The size of an entry on disk.
pub(crate) const ENTRY: usize = 8;

/// An in-memory offset index.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct OffsetIndex(Vec<(u32, u32)>);

impl OffsetIndex {
    /// Adds the batch that starts at `position` and whose last relative offset is `relative`.
    pub(crate) fn push(&mut self, relative: u32, position: u32) {
        if let Some((last, before)) = self.0.last() {
            assert!(
                relative > *last && position > *before,
                "increasing entries: ({relative}, {position}) after ({last}, {before})"
            );
        }
        self.0.push((relative, position));
    }

    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    pub(crate) fn last(&self) -> Option<(u32, u32)> {
        self.0.last().copied()
    }

    /// The last relative offset of the batch at `position`, if that batch has an entry.
    pub(crate) fn at(&self, position: u32) -> Option<u32> {
        let at = self.0.binary_search_by_key(&position, |(_, at)| *at);
        at.ok().map(|at| self.0[at].0)
    }

    /// The position of the last indexed batch that starts at or before `position`.
    pub(crate) fn last_until(&self, position: u64) -> Option<u64> {
        let after = self.0.partition_point(|(_, at)| u64::from(*at) <= position);
        after.checked_sub(1).map(|at| u64::from(self.0[at].1))
    }

    /// The position from which to scan for the batch that contains `relative`.
    pub(crate) fn floor(&self, relative: u32) -> u32 {
        self.floor_entry(relative)
            .map_or(0, |(_, position)| position)
    }

    /// The last entry whose offset is at most `relative`.
    pub(crate) fn floor_entry(&self, relative: u32) -> Option<(u32, u32)> {
        let after = self.0.partition_point(|(last, _)| *last <= relative);
        after.checked_sub(1).map(|at| self.0[at])
    }

    /// The entries of batches at or beyond `position`.
    pub(crate) fn from(&self, position: u64) -> &[(u32, u32)] {
        let before = self.0.partition_point(|(_, at)| u64::from(*at) < position);
        &self.0[before..]
    }

    /// Removes the entries of batches at or beyond `position`.
    pub(crate) fn truncate(&mut self, position: u64) {
        self.0.retain(|(_, at)| u64::from(*at) < position);
    }

    pub(crate) fn to_bytes(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(self.0.len() * ENTRY);
        for (relative, position) in &self.0 {
            out.extend_from_slice(&relative.to_be_bytes());
            out.extend_from_slice(&position.to_be_bytes());
        }
        out
    }

    /// Parses the index file of a segment of `size` bytes, ignoring trailing zeros (unused
    /// preallocated space). Returns `None` if the file is invalid.
    pub(crate) fn parse(bytes: &[u8], size: u64) -> Option<OffsetIndex> {
        let (entries, rest) = bytes.as_chunks::<ENTRY>();
        let used = entries.iter().rposition(|entry| entry != &[0; ENTRY]);
        let entries = &entries[..used.map_or(0, |at| at + 1)];
        if !rest.is_empty() {
            return None;
        }
        let mut index = OffsetIndex(Vec::with_capacity(entries.len()));
        for entry in entries {
            let [a, b, c, d, e, f, g, h] = *entry;
            let (relative, position) = (
                u32::from_be_bytes([a, b, c, d]),
                u32::from_be_bytes([e, f, g, h]),
            );
            let rises = match index.last() {
                None => position > 0,
                Some((last, before)) => relative > last && position > before,
            };
            if !rises || u64::from(position) >= size || relative > i32::MAX as u32 {
                return None;
            }
            index.0.push((relative, position));
        }
        Some(index)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn floor_is_a_batch_at_or_before() {
        let mut index = OffsetIndex::default();
        index.push(9, 100);
        index.push(19, 200);
        assert_eq!((index.at(100), index.at(150)), (Some(9), None));
        assert_eq!(index.floor(0), 0);
        assert_eq!(index.floor(8), 0);
        assert_eq!(index.floor(9), 100);
        assert_eq!(index.floor(18), 100);
        assert_eq!(index.floor(500), 200);
        assert_eq!(
            [99, 100, 199, 200].map(|at| index.last_until(at)),
            [None, Some(100), Some(100), Some(200)]
        );
        index.truncate(200);
        assert_eq!(index.last(), Some((9, 100)));
    }

    #[test]
    fn padding_is_ignored_and_malformed_index_is_rejected() {
        let mut index = OffsetIndex::default();
        index.push(9, 100);
        let mut bytes = index.to_bytes();
        bytes.extend_from_slice(&[0; 80]);
        assert_eq!(OffsetIndex::parse(&bytes, 101), Some(index));
        assert_eq!(OffsetIndex::parse(&bytes, 100), None);
        assert_eq!(
            OffsetIndex::parse(&[0; 4096], 0),
            Some(OffsetIndex::default())
        );
        assert_eq!(OffsetIndex::parse(&bytes[..9], 101), None);
        bytes[80..88].copy_from_slice(&[0, 0, 0, 9, 0, 0, 0, 101]);
        assert_eq!(OffsetIndex::parse(&bytes, 1000), None);
    }

    proptest! {
        #[test]
        fn index_round_trips(gaps: Vec<(u8, u8)>) {
            let mut index = OffsetIndex::default();
            let (mut relative, mut position) = (0, 0);
            for (a, b) in gaps {
                relative += u32::from(a) + 1;
                position += u32::from(b) + 1;
                index.push(relative, position);
            }
            prop_assert_eq!(OffsetIndex::parse(&index.to_bytes(), u64::from(position) + 1), Some(index));
        }
    }
}
