//! Removes members that have left or timed out. Their partitions are free immediately.

use std::collections::BTreeSet;
use std::sync::Arc;

use ottla_machine::Emit;

use super::draft::Draft;
use super::members::log_member;
use super::migration;
use super::soft::ConsumerGroups;
use crate::group::classic::ClassicGroups;
use crate::group::record::{Consumer, ModernRecord, TargetEpoch};
use crate::group::state::ConsumerGroup;
use crate::group::turn::Turn;

/// Removes the members `ids`, and converts the group if only classic members remain.
pub(super) fn remove<E: Emit>(
    soft: &mut ConsumerGroups,
    classic: &mut ClassicGroups,
    turn: &mut Turn<'_, E>,
    group_id: &Arc<str>,
    group: &ConsumerGroup,
    ids: BTreeSet<Arc<str>>,
    event: &str,
) {
    for id in &ids {
        log_member(turn, group_id, id, event);
    }
    let mut draft = Draft::new(group_id, group).without(ids);
    if migration::may_downgrade(soft, turn, &draft) {
        return migration::downgrade(classic, turn, &draft, None);
    }
    draft.write_removals(soft, turn);
    draft.update_epoch(soft, turn);
    if draft.members().next().is_none() {
        // An empty group needs no assignor, and the retention of its offsets starts now.
        let epoch = TargetEpoch {
            epoch: draft.epoch,
            timestamp: turn.wall(),
        };
        turn.write::<Consumer>(group_id, ModernRecord::TargetEpoch(Some(epoch)));
    }
}
