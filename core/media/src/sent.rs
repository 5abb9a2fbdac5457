//! The bytes of one file that sockets reference after `sendfile`. A peer could receive any change
//! to them.
//!
//! The model assumes the worst case: the peer never reads, and one folio spans the entire file.

use std::collections::BTreeMap;
use std::ops::Range;

use crate::content::Content;

#[derive(Clone, Debug, Default)]
pub(crate) struct SentRanges {
    /// The start and end of each range. The ranges are disjoint.
    ranges: BTreeMap<u64, u64>,
    /// Whether external corruption has hit the file. A write may then repair bytes that were
    /// already wrong when they were sent.
    pub(crate) is_corrupt: bool,
}

impl SentRanges {
    pub(crate) fn add(&mut self, mut from: u64, mut to: u64) {
        if to <= from {
            return;
        }
        while let Some((&start, &end)) = self.ranges.range(..=to).next_back()
            && from <= end
        {
            self.ranges.remove(&start);
            (from, to) = (from.min(start), to.max(end));
        }
        self.ranges.insert(from, to);
    }

    /// Forgets the bytes from position `at` on, because their pages have left the page cache.
    pub(crate) fn forget_from(&mut self, at: u64) {
        self.ranges.split_off(&at);
        if let Some(end) = self.ranges.values_mut().next_back() {
            *end = at.min(*end);
        }
    }

    /// A sent range that this write changes, if there is one.
    pub(crate) fn changed_by_write(
        &self,
        content: &Content,
        at: u64,
        bytes: &[u8],
    ) -> Option<Range<u64>> {
        let until = at + bytes.len() as u64;
        let below = self.ranges.range(..until).rev();
        let overlaps = below.take_while(|(_, end)| at < **end);
        overlaps
            .map(|(start, end)| at.max(*start)..until.min(*end))
            .find(|sent| {
                let new = &bytes[(sent.start - at) as usize..(sent.end - at) as usize];
                !self.is_corrupt && content.read(sent.start, new.len()) != new
            })
    }

    /// The same for a truncation. The kernel drops complete folios unchanged, but zeroes the rest
    /// of a partial one.
    pub(crate) fn changed_by_truncation(&self, len: u64) -> Option<Range<u64>> {
        let (&start, &end) = self.ranges.last_key_value()?;
        (0 < len && len < end).then(|| start.max(len)..end)
    }
}
