//! Finds a successor for a lost replica that was the last one eligible to lead.
//!
//! The controller knows only that the other replicas were once out of sync, as happens to all but
//! one when a whole cluster restarts. The lost replica's inventory still shows how far its log
//! reached. It nominates a replica that certainly has all of its committed records, and the
//! controller elects that one. Otherwise the partition waits for an operator.

use ottla_log::inventory::InventoryEntry;
use ottla_machine::{NodeId, sometimes};

use super::peer::{LogEnd, PeerLog};
use super::{Comparison, ComparisonView};
use crate::{Follower, IsrProposal, ShardEffects, ShardReply, limits};

/// Whether the partition has no leader, and only this lost replica can name one. A member of the
/// ELR is worth waiting for, because the inventory may lack the last commits before a crash.
pub(super) fn is_needed(view: &ComparisonView<'_>) -> bool {
    let partition = &*view.partition;
    partition.is_lost(view.dirs)
        && partition.is_marked_lost()
        && partition.is_last_known_leader()
        && partition.metadata.elr.is_empty()
        && partition.inventory_entry(view.dirs).is_some()
}

impl Comparison {
    /// Nominates the longest complete replica that has responded, and probes the others again later.
    pub(super) fn nominate(&mut self, view: &ComparisonView<'_>, fx: &mut ShardEffects) {
        if self.peers.values().any(|it| *it == PeerLog::Probing) {
            return;
        }
        let partition = &*view.partition;
        let entry = partition.inventory_entry(view.dirs);
        let entry = entry.expect("a nomination needs an inventory");
        let mut complete = Vec::new();
        for (node, peer) in &mut self.peers {
            match *peer {
                PeerLog::Unknown | PeerLog::Probing => continue,
                PeerLog::Ends(end) if is_complete(entry, view, *node, end) => {
                    complete.push((*node, end));
                }
                PeerLog::Ends(_) | PeerLog::Reading(_) => {}
                PeerLog::Unavailable | PeerLog::Useless => {}
            }
            *peer = PeerLog::Unknown;
            self.retry_at = view.now.mono.after_ms(limits::NOMINATION_INTERVAL_MS);
        }
        let longest = complete.into_iter().max_by_key(|(_, end)| end.offset);
        let Some((node, end)) = longest else {
            return;
        };
        sometimes!(fx, "a lost replica nominated a successor");
        // With its broker epoch, the controller rejects a replica that has restarted since the probe.
        let epoch = end.broker_epoch;
        fx.reply(ShardReply::Alter(IsrProposal {
            partition: partition.id,
            leader_epoch: partition.metadata.leader_epoch,
            partition_epoch: partition.metadata.partition_epoch,
            isr: vec![Follower { node, epoch }],
        }));
    }
}

/// Whether the replica on `node` has every committed record of the log that `entry` describes.
fn is_complete(
    entry: &InventoryEntry,
    view: &ComparisonView<'_>,
    node: NodeId,
    end: LogEnd,
) -> bool {
    if entry.complete_replicas.contains(&node) {
        // It may have lost its disk since.
        return entry.high_watermark <= end.offset;
    }
    // After a crash, the log may have grown beyond its inventory.
    view.dirs.was_clean() && end.epoch == entry.log.last_epoch() && entry.log.end <= end.offset
}
