//! Converts a classic group into a consumer group and back, while its members keep their
//! partitions. Each conversion is one batch: the old group's tombstones, then the new one's records.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use ottla_machine::{Emit, Level, quoted};
use ottla_metadata::Image;
use ottla_protocol::{ErrorCode, Uuid};

use super::draft::Draft;
use super::members::{Rejection, Sender};
use super::soft::ConsumerGroups;
use super::timeouts::MemberTimers;
use super::{embedded, settings};
use crate::group::classic::{ClassicGroups, MigratingMember};
use crate::group::record::{
    AssignedPartitions, CONSUMER, ClassicMember, Consumer, ConsumerAssignment, ConsumerMember,
    ConsumerRecord, GroupEpoch, MemberState, ModernRecord, Partitions, StoredMember, TargetEpoch,
    without_epochs,
};
use crate::group::state::{ConsumerGroup, ModernGroup};
use crate::group::turn::Turn;

/// Replaces a classic group, if there is one, and returns the consumer group as the records that
/// this writes describe it.
pub(super) fn upgrade<E: Emit>(
    soft: &mut ConsumerGroups,
    classic: &mut ClassicGroups,
    turn: &mut Turn<'_, E>,
    id: &Arc<str>,
) -> Result<ConsumerGroup, Rejection> {
    let mut group = ConsumerGroup::default();
    let is_vacant = classic.is_vacant(turn, id);
    let Some(live) = (!is_vacant)
        .then(|| classic.get_or_restore(turn, id))
        .flatten()
    else {
        classic.hand_over(turn, id);
        return Ok(group);
    };
    let mut stored = turn.metadata(id).into_iter().flat_map(|it| &it.members);
    let records = if !settings::allows_migration(turn.view, "upgrade") {
        Err("group.consumer.migration.policy does not allow it")
    } else if *live.protocol_type != *CONSUMER {
        Err("its members are not consumers")
    } else if settings::max_size(turn.view) < live.members.len() {
        Err("it has more members than group.consumer.max.size allows")
    } else if stored.any(embedded::has_assignor_data) {
        Err("its assignor stores user data; switch to a built-in assignor first")
    } else {
        upgraded(
            &turn.view.image,
            live.generation,
            live.migrating_members(turn),
        )
    };
    let records = records.map_err(|why| {
        let message = format!("Cannot upgrade classic group {id} to a consumer group: {why}.");
        (ErrorCode::GroupIdNotFound, message)
    })?;
    classic.hand_over(turn, id);
    for record in records {
        group.apply(&record);
        turn.write::<Consumer>(id, record);
    }
    for (member_id, member) in &group.membership.members {
        let timers = MemberTimers::of(id, member_id);
        // The member may have timers from before a downgrade.
        timers.stop_all(soft, turn);
        timers.extend_session(turn, member);
    }
    let text = format!("group {}: upgrading to the consumer protocol", quoted(id));
    turn.fx.note(Level::Info, text);
    Ok(group)
}

/// The records of the consumer group. The generation becomes every epoch.
fn upgraded(
    image: &Image,
    epoch: i32,
    members: Vec<MigratingMember>,
) -> Result<Vec<ConsumerRecord>, &'static str> {
    const MALFORMED: &str = "a member's subscription or assignment is malformed";
    let mut records = Vec::new();
    let mut holdings = Vec::new();
    let mut taken = BTreeSet::new();
    for MigratingMember { stored, protocols } in members {
        let subscription = embedded::decode_subscription(image, &stored.subscription);
        let subscription = subscription.ok_or(MALFORMED)?;
        let assigned = embedded::decode_assignment(image, &stored.assignment).ok_or(MALFORMED)?;
        let member = ConsumerMember {
            instance: stored.instance,
            rack: subscription.rack,
            client_id: stored.client_id,
            client_host: stored.client_host,
            topics: subscription.topics,
            rebalance_timeout_ms: stored.rebalance_timeout_ms,
            classic: Some(ClassicMember {
                session_timeout_ms: stored.session_timeout_ms,
                protocols,
            }),
            ..ConsumerMember::default()
        };
        records.push(ModernRecord::Member(
            Arc::clone(&stored.id),
            Some(Arc::new(member)),
        ));
        holdings.push((
            stored.id,
            claim(&mut taken, &assigned, epoch),
            subscription.owned,
        ));
    }
    // The heartbeat that caused the upgrade starts the next epoch, which has the real hash.
    records.push(ModernRecord::Group(Some(GroupEpoch {
        epoch,
        metadata_hash: 0,
    })));
    records.push(ModernRecord::TargetEpoch(Some(TargetEpoch {
        epoch,
        timestamp: 0,
    })));
    for (id, assigned, owned) in holdings {
        // During a cooperative rebalance, a member still consumes partitions that are not assigned.
        let revoking = claim(&mut taken, &owned, epoch);
        let target = Arc::new(without_epochs(&assigned));
        let current = ConsumerAssignment {
            epoch,
            previous_epoch: epoch,
            state: match revoking.is_empty() {
                true => MemberState::Stable,
                false => MemberState::Unrevoked,
            },
            assigned,
            revoking,
        };
        records.push(ModernRecord::Target(Arc::clone(&id), Some(target)));
        records.push(ModernRecord::Current(id, Some(Arc::new(current))));
    }
    Ok(records)
}

/// Takes those of `wanted` that no member has yet. Kafka does not load a log with two owners.
fn claim(taken: &mut BTreeSet<(Uuid, i32)>, wanted: &Partitions, epoch: i32) -> AssignedPartitions {
    let mut claimed = AssignedPartitions::new();
    for (topic, partitions) in wanted {
        for partition in partitions.iter().filter(|it| taken.insert((*topic, **it))) {
            claimed.entry(*topic).or_default().insert(*partition, epoch);
        }
    }
    claimed
}

/// Whether the group has only classic members, and is to become a classic group now.
pub(super) fn may_downgrade<E>(
    soft: &mut ConsumerGroups,
    turn: &mut Turn<'_, E>,
    draft: &Draft<'_>,
) -> bool {
    should_downgrade(turn, draft) && soft.may_rewrite(turn, draft.id, draft.stored)
}

/// As [`may_downgrade`], regardless of the backoff.
pub(super) fn should_downgrade<E>(turn: &Turn<'_, E>, draft: &Draft<'_>) -> bool {
    draft.members().all(|(_, member)| member.classic.is_some())
        && (1..=turn.view.settings.max_size).contains(&draft.members().count())
        && settings::allows_migration(turn.view, "downgrade")
}

/// Replaces the consumer group with a classic one, whose generation is the group epoch. `joining`
/// is the classic member that replaces the last static member of the consumer protocol.
pub(super) fn downgrade<E: Emit>(
    classic: &mut ClassicGroups,
    turn: &mut Turn<'_, E>,
    draft: &Draft<'_>,
    joining: Option<&Sender>,
) {
    let group = draft.stored;
    let is_joining = |id: &Arc<str>| joining.is_some_and(|it| it.id == *id);
    let is_assigned = draft.epoch == group.assignment_epoch();
    let is_stable = joining.is_some()
        && is_assigned
        && draft
            .members()
            .all(|(id, _)| is_joining(id) || group.is_reconciled(id));
    let members = draft.members().filter_map(|(id, member)| {
        let classic = member.classic.as_ref()?;
        // Until the rebalance, the record shows what members hold, in case of another upgrade.
        let partitions = match is_stable {
            true => draft.stored_target(id).map(|it| (**it).clone()),
            false => group.membership.currents.get(id).map(|it| it.held()),
        };
        let partitions = partitions.unwrap_or_default();
        let stored = StoredMember {
            id: Arc::clone(id),
            instance: member.instance.clone(),
            client_id: Arc::clone(&member.client_id),
            client_host: Arc::clone(&member.client_host),
            rebalance_timeout_ms: member.rebalance_timeout_ms,
            session_timeout_ms: classic.session_timeout_ms,
            subscription: Bytes::new(),
            assignment: embedded::encode_assignment(&turn.view.image, classic, &partitions),
        };
        let protocols = classic.protocols.clone();
        Some(MigratingMember { stored, protocols })
    });
    let members = members.collect();
    // The tombstones supersede whatever the draft has written.
    turn.decision.records.clear();
    for tombstone in group.tombstones() {
        turn.write::<Consumer>(draft.id, tombstone);
    }
    classic.take_over(turn, draft.id, group.epoch(), members, !is_stable);
    let text = format!(
        "group {}: downgrading to the classic protocol",
        quoted(draft.id)
    );
    turn.fx.note(Level::Info, text);
}
