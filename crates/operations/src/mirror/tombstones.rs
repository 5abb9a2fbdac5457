//! Compaction removes a tombstone `delete.retention.ms` after it first sees it. A mirror that is
//! further behind never copies it, and the target keeps the deleted key. The clock only decides
//! when to look for such a key: a comparison of the clusters then shows whether there is one.

use serde::{Deserialize, Serialize};

/// A time up to which the target has all tombstones of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Checked {
    pub(super) time_ms: i64,
    /// The `delete.retention.ms` at that time. Raising it brings no tombstone back.
    pub(super) tombstone_ms: i64,
}

impl Checked {
    /// Whether the source may have removed a later tombstone, if it now keeps them for
    /// `tombstone_ms`. Half of that time allows for clocks that differ.
    pub(super) fn is_overdue(self, tombstone_ms: i64, now_ms: i64) -> bool {
        self.tombstone_ms.min(tombstone_ms) / 2 <= now_ms.saturating_sub(self.time_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn check_lasts_half_of_the_lowest_retention() {
        let checked = Checked {
            time_ms: 1_000,
            tombstone_ms: 100,
        };
        assert!(!checked.is_overdue(100, 1_049));
        assert!(checked.is_overdue(100, 1_050));
        assert!(checked.is_overdue(i64::MAX, 1_050));
        assert!(checked.is_overdue(20, 1_010));
    }
}
