//! Keeps the files of a lost replica in place until its leader has shown a log whose end is not in
//! doubt.
//!
//! The metadata is no proof of that: when all nodes start, it can name a leader that has yet to
//! report its own corruption. An empty replacement would then be the only replica that an unclean
//! election could choose.

use super::peer::Response;
use super::{Comparison, ComparisonView, Verdict};

/// Whether the replica is lost, and the metadata allows its replacement.
pub(super) fn is_needed(view: &ComparisonView<'_>) -> bool {
    let partition = &*view.partition;
    partition.is_lost(view.dirs) && partition.is_marked_lost() && partition.has_successor()
}

impl Comparison {
    /// Returns the verdict if the leader has such a log.
    pub(super) fn check_leader(&self, view: &ComparisonView<'_>) -> Option<Verdict> {
        let has_log = match self.peers.get(&view.partition.metadata.leader)?.response {
            Response::Log(log) => log.unconfirmed_end.is_none(),
            Response::Leads => true,
            Response::None | Response::Unavailable | Response::Unsupported => false,
        };
        has_log.then_some(Verdict::Replaceable)
    }
}
