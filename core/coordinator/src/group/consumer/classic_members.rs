//! Serves classic consumers inside a consumer group. No member is the leader: JoinGroup reconciles
//! the member, SyncGroup returns its assignment, and Heartbeat tells it when to join again. Its
//! generation is its member epoch.

use std::collections::BTreeSet;
use std::sync::Arc;

use ottla_machine::{CollectBTree, Emit, Ticket};
use ottla_protocol::ErrorCode;

use super::draft::Draft;
use super::members::{Sender, check_capacity};
use super::reconcile::reconcile;
use super::settings::allows_migration;
use super::soft::ConsumerGroups;
use super::timeouts::MemberTimers;
use super::{embedded, migration, removal, targets};
use crate::group::classic::{ClassicGroups, validate_join};
use crate::group::messages::{
    JoinGroup, JoinGroupResult, MemberIdentity, Response, SyncGroup, SyncGroupResult,
};
use crate::group::record::{
    CONSUMER, ClassicMember, ConsumerMember, MemberState, Partitions, without_epochs,
};
use crate::group::state::ConsumerGroup;
use crate::group::turn::Turn;
use crate::group::view::MemberTimeout;

/// The consumer group that serves a classic request. An empty one is converted instead.
pub(in crate::group) fn with_members<'a, E>(
    turn: &Turn<'a, E>,
    group: &str,
) -> Option<&'a ConsumerGroup> {
    let group = turn.consumer_group(group);
    group.filter(|it| !it.membership.members.is_empty())
}

pub(in crate::group) fn classic_join<E: Emit>(
    soft: &mut ConsumerGroups,
    classic: &mut ClassicGroups,
    turn: &mut Turn<'_, E>,
    ticket: Ticket,
    group: &ConsumerGroup,
    join: &JoinGroup,
) {
    let result = on_join(soft, classic, turn, group, join);
    let result = result.unwrap_or_else(|error| JoinGroupResult::error_result(error, &join.member));
    turn.respond_when_committed(&join.group, ticket, Response::Joined(Box::new(result)));
}

fn on_join<E: Emit>(
    soft: &mut ConsumerGroups,
    classic: &mut ClassicGroups,
    turn: &mut Turn<'_, E>,
    group: &ConsumerGroup,
    join: &JoinGroup,
) -> Result<JoinGroupResult, ErrorCode> {
    let subscription = check_join(turn, group, join)?;
    let (is_new, instance) = (join.member.is_empty(), join.instance.as_ref());
    let id: Arc<str> = match is_new {
        true => classic.random_id().to_string().into(),
        false => Arc::clone(&join.member),
    };
    if is_new && instance.is_none() && join.requires_member_id {
        return Ok(JoinGroupResult::error_result(
            ErrorCode::MemberIdRequired,
            &id,
        ));
    }
    let sender = match is_new || instance.is_none() {
        true => Sender::joining(group, &id, instance),
        false => Sender::existing(group, &id, instance),
    };
    let sender = sender.map_err(|(error, _)| error)?;
    let old = sender.metadata.clone().unwrap_or_default();
    let member = Arc::new(ConsumerMember {
        instance: instance.or(old.instance.as_ref()).cloned(),
        rack: subscription.rack.or_else(|| old.rack.clone()),
        client_id: Arc::clone(&join.client_id),
        client_host: Arc::clone(&join.client_host),
        topics: subscription.topics,
        regex: None,
        rebalance_timeout_ms: join.rebalance_timeout_ms,
        assignor: old.assignor.clone(),
        classic: Some(ClassicMember {
            session_timeout_ms: join.session_timeout_ms,
            protocols: join.protocols.clone(),
        }),
    });
    let mut draft = Draft::new(&join.group, group);
    draft.update_member(soft, turn, &sender, &member);
    draft.update_epoch(soft, turn);
    let replaces_new_protocol = sender.replaces.is_some() && !sender.is_classic();
    let generation = if replaces_new_protocol && migration::may_downgrade(soft, turn, &draft) {
        migration::downgrade(classic, turn, &draft, Some(&sender));
        group.epoch()
    } else {
        let timers = MemberTimers::of(&join.group, &id);
        timers.extend_session(turn, &member);
        timers.stop(soft, turn, MemberTimeout::Join);
        timers.start(turn, MemberTimeout::Sync, join.rebalance_timeout_ms.into());
        let owned = Some(&subscription.owned);
        reconcile(soft, turn, &mut draft, &sender, &member, owned).epoch
    };
    Ok(JoinGroupResult {
        generation,
        protocol_type: Some(CONSUMER.into()),
        protocol: join.protocols.first().map(|(name, _)| Arc::clone(name)),
        member: id,
        ..JoinGroupResult::default()
    })
}

/// Checks that the member may join, and returns its subscription.
fn check_join<E>(
    turn: &Turn<'_, E>,
    group: &ConsumerGroup,
    join: &JoinGroup,
) -> Result<embedded::Subscription, ErrorCode> {
    validate_join(turn, join)?;
    if !allows_migration(turn.view, "upgrade") && !allows_migration(turn.view, "downgrade") {
        return Err(ErrorCode::InconsistentGroupProtocol);
    }
    let capacity = check_capacity(turn.view, group, &join.member, join.instance.as_ref());
    capacity.map_err(|(error, _)| error)?;
    // A downgrade needs a protocol that all classic members have.
    let mut common: BTreeSet<&Arc<str>> = join.protocols.iter().map(|it| &it.0).collect_btree();
    for classic in group
        .membership
        .members
        .values()
        .filter_map(|it| it.classic.as_ref())
    {
        let names = classic.protocols.iter().map(|it| &it.0);
        common = names.filter(|name| common.contains(name)).collect_btree();
    }
    let is_compatible = *join.protocol_type == *CONSUMER && !common.is_empty();
    let first = join.protocols.first().filter(|_| is_compatible);
    let decoded = first.and_then(|it| embedded::decode_subscription(&turn.view.image, &it.1));
    decoded.ok_or(ErrorCode::InconsistentGroupProtocol)
}

/// Finds a classic member in its current generation.
fn find_sender(
    group: &ConsumerGroup,
    identity: &MemberIdentity,
) -> Result<(Sender, Arc<ConsumerMember>), ErrorCode> {
    let sender = Sender::existing(group, &identity.member, identity.instance.as_ref());
    let sender = sender.map_err(|(error, _)| error)?;
    let member = sender.metadata.clone().filter(|it| it.classic.is_some());
    let member = member.ok_or(ErrorCode::UnknownMemberId)?;
    match identity.generation == sender.current.epoch {
        true => Ok((sender, member)),
        false => Err(ErrorCode::IllegalGeneration),
    }
}

pub(in crate::group) fn classic_sync<E: Emit>(
    soft: &mut ConsumerGroups,
    turn: &mut Turn<'_, E>,
    ticket: Ticket,
    group: &ConsumerGroup,
    sync: &SyncGroup,
) {
    let result = on_sync(soft, turn, group, sync);
    turn.respond_after_group(&sync.identity.group, ticket, Response::Synced(result));
}

fn on_sync<E: Emit>(
    soft: &mut ConsumerGroups,
    turn: &mut Turn<'_, E>,
    group: &ConsumerGroup,
    sync: &SyncGroup,
) -> Result<SyncGroupResult, ErrorCode> {
    let (sender, member) = find_sender(group, &sync.identity)?;
    let classic = member.classic.as_ref().ok_or(ErrorCode::UnknownMemberId)?;
    let protocol = classic.protocols.first().map(|(name, _)| name);
    let is_supported = |name| classic.protocols.iter().any(|it| &it.0 == name);
    let has_other_type = sync
        .protocol_type
        .as_deref()
        .is_some_and(|it| it != CONSUMER);
    if has_other_type || !sync.protocol.as_ref().is_none_or(is_supported) {
        return Err(ErrorCode::InconsistentGroupProtocol);
    }
    let (timers, current) = (
        MemberTimers::of(&sync.identity.group, &sender.id),
        &sender.current,
    );
    // A member that must revoke partitions learns which from this response, and joins afterwards.
    let is_behind =
        current.epoch != group.assignment_epoch() && current.state != MemberState::Unrevoked;
    // Before an upgrade, JoinGroup has named the protocol that the classic group selected.
    let has_old_protocol = sync
        .protocol
        .as_ref()
        .is_some_and(|it| Some(it) != protocol);
    if is_behind || has_old_protocol {
        timers.expect_join(soft, turn, &member);
        return Err(ErrorCode::RebalanceInProgress);
    }
    timers.stop(soft, turn, MemberTimeout::Sync);
    timers.extend_session(turn, &member);
    let assigned = without_epochs(&current.assigned);
    Ok(SyncGroupResult {
        protocol_type: sync.protocol_type.clone(),
        protocol: sync.protocol.clone(),
        assignment: embedded::encode_assignment(&turn.view.image, classic, &assigned),
    })
}

pub(in crate::group) fn classic_heartbeat<E: Emit>(
    soft: &mut ConsumerGroups,
    turn: &mut Turn<'_, E>,
    ticket: Ticket,
    group: &ConsumerGroup,
    identity: &MemberIdentity,
) {
    let result = find_sender(group, identity).and_then(|(sender, member)| {
        let timers = MemberTimers::of(&identity.group, &sender.id);
        timers.extend_session(turn, &member);
        // The group may have no other kind of member to bring its target up to date.
        let mut draft = Draft::new(&identity.group, group);
        draft.update_epoch(soft, turn);
        let target = targets::update(soft, turn, &mut draft, &sender.id);
        let must_join = sender.current.epoch != draft.assignment_epoch
            || match sender.current.state {
                MemberState::Stable => false,
                MemberState::Unreleased => target.is_none_or(|it| is_released(group, &sender, &it)),
                MemberState::Unrevoked | MemberState::Unknown => true,
            };
        if must_join {
            timers.expect_join(soft, turn, &member);
            return Err(ErrorCode::RebalanceInProgress);
        }
        Ok(())
    });
    turn.respond_with_own_records(ticket, Response::Heartbeat(result));
}

/// Whether no other member holds a part of the target.
fn is_released(group: &ConsumerGroup, sender: &Sender, target: &Partitions) -> bool {
    let partitions = target
        .iter()
        .flat_map(|(id, it)| it.iter().map(|at| (*id, *at)));
    let mut owners = partitions.flat_map(|partition| group.owners.members(&partition));
    owners.all(|owner| *owner == sender.id)
}

/// LeaveGroup, which also lets an operator remove members of the consumer protocol.
pub(in crate::group) fn classic_leave<E: Emit>(
    soft: &mut ConsumerGroups,
    classic: &mut ClassicGroups,
    turn: &mut Turn<'_, E>,
    ticket: Ticket,
    group_id: &Arc<str>,
    group: &ConsumerGroup,
    members: &[(Arc<str>, Option<Arc<str>>)],
) {
    let mut ids = BTreeSet::new();
    let results = members.iter().map(|(id, instance)| {
        let owner = instance.as_ref().and_then(|it| group.static_member(it));
        let id = owner.filter(|_| id.is_empty()).unwrap_or(id);
        let found = Sender::existing(group, id, instance.as_ref());
        let found = found.map(|sender| ids.insert(sender.id));
        found.err().map_or(ErrorCode::None, |(error, _)| error)
    });
    let results = results.collect();
    if !ids.is_empty() {
        removal::remove(soft, classic, turn, group_id, group, ids, "left");
    }
    turn.respond_when_committed(group_id, ticket, Response::Left(results));
}
