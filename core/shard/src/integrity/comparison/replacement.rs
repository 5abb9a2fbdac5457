//! Keeps the files of a lost replica in place until its leader has shown an open log.
//!
//! The metadata is no proof of that: when all nodes start, it can name a leader that has yet to
//! report its own corruption. An empty replacement would then be the only replica that an unclean
//! election could choose.

use super::peer::PeerLog;
use super::{Comparison, ComparisonView, Verdict};
use crate::limits;

/// Whether the replica is lost, and the metadata allows its replacement.
pub(super) fn is_needed(view: &ComparisonView<'_>) -> bool {
    let partition = &*view.partition;
    partition.is_lost(view.dirs) && partition.is_marked_lost() && partition.has_successor()
}

impl Comparison {
    /// Returns the verdict if the leader has a log. Otherwise the leader is probed again later.
    pub(super) fn check_leader(&mut self, view: &ComparisonView<'_>) -> Option<Verdict> {
        let leader = self.peers.get_mut(&view.partition.metadata.leader)?;
        match leader {
            PeerLog::Ends(_) | PeerLog::Useless => return Some(Verdict::Replaceable),
            PeerLog::Unavailable => {
                *leader = PeerLog::Unknown;
                self.retry_at = view.now.mono.after_ms(limits::REPLICATION_BACKOFF_MS);
            }
            PeerLog::Unknown | PeerLog::Probing | PeerLog::Reading(_) => {}
        }
        None
    }
}
