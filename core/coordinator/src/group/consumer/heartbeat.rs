//! ConsumerGroupHeartbeat: a member joins, reports its state and receives its assignment, or leaves.

use std::collections::BTreeSet;
use std::sync::Arc;

use ottla_machine::{Emit, Ticket, plant};
use ottla_protocol::ErrorCode;

use super::draft::Draft;
use super::members::{Rejection, STATIC_LEAVE_EPOCH, Sender, check_capacity, log_member};
use super::reconcile::reconcile;
use super::regex::TopicRegex;
use super::soft::ConsumerGroups;
use super::timeouts::MemberTimers;
use super::{migration, removal, resolver};
use crate::group::classic::ClassicGroups;
use crate::group::messages::{
    ConsumerHeartbeat, ConsumerHeartbeatResult, MemberIdentity, Response,
};
use crate::group::record::{
    Consumer, ConsumerAssignment, ConsumerMember, MemberState, ModernRecord, Partitions,
    without_epochs,
};
use crate::group::state::ConsumerGroup;
use crate::group::turn::Turn;
use crate::group::view::GroupView;

pub(in crate::group) fn heartbeat<E: Emit>(
    soft: &mut ConsumerGroups,
    classic: &mut ClassicGroups,
    turn: &mut Turn<'_, E>,
    ticket: Ticket,
    mut request: ConsumerHeartbeat,
) {
    let identity = &mut request.identity;
    if identity.member.is_empty() && identity.generation == 0 {
        identity.member = classic.random_id().to_string().into();
    }
    let result = handle(soft, classic, turn, &request);
    if result.is_err() {
        // A conversion is written before the member is validated.
        turn.decision.records.clear();
    }
    let response = Response::ConsumerHeartbeat(result);
    plant!(turn.fx, "heartbeat-shows-uncommitted-epoch" => return turn.respond(ticket, response));
    turn.respond_when_committed(&request.identity.group, ticket, response);
}

fn handle<E: Emit>(
    soft: &mut ConsumerGroups,
    classic: &mut ClassicGroups,
    turn: &mut Turn<'_, E>,
    request: &ConsumerHeartbeat,
) -> Result<ConsumerHeartbeatResult, Rejection> {
    let (id, epoch) = (&request.identity.group, request.identity.generation);
    if let Some(group) = turn.consumer_group(id) {
        return match epoch {
            ..0 => leave(soft, classic, turn, group, &request.identity),
            _ => update(soft, turn, Draft::new(id, group), request),
        };
    }
    let stored = turn.stored(id);
    if epoch != 0 || stored.is_some_and(|it| it.is_modern()) {
        let message = match stored {
            Some(_) => format!("Group {id} is not a consumer group."),
            None => format!("Consumer group {id} not found."),
        };
        return Err((ErrorCode::GroupIdNotFound, message));
    }
    soft.forget(id);
    let group = migration::upgrade(soft, classic, turn, id)?;
    let mut draft = Draft::new(id, &group);
    // The classic generation may be 0, or may not have been assigned.
    draft.needs_new_epoch = !group.membership.members.is_empty();
    update(soft, turn, draft, request)
}

fn update<E: Emit>(
    soft: &mut ConsumerGroups,
    turn: &mut Turn<'_, E>,
    mut draft: Draft<'_>,
    request: &ConsumerHeartbeat,
) -> Result<ConsumerHeartbeatResult, Rejection> {
    let sender = find_sender(turn, draft.stored, request)?;
    let member = updated_metadata(turn.view, sender.metadata.as_ref(), request);
    if let Some(regex) = &member.regex
        && !draft.stored.regexes.contains(regex)
        && let Err(why) = TopicRegex::new(regex)
    {
        let message = format!("SubscribedTopicRegex is not a valid RE2 expression: {why}.");
        return Err((ErrorCode::InvalidRegularExpression, message));
    }
    draft.update_member(soft, turn, &sender, &member);
    draft.update_epoch(soft, turn);
    let owned = request.owned.as_ref();
    let next = reconcile(soft, turn, &mut draft, &sender, &member, owned);
    MemberTimers::of(draft.id, &sender.id).extend_session(turn, &member);
    if let Some(regex) = &member.regex {
        resolver::refresh(soft, turn, draft.stored, request, regex);
    }
    // A client sends all fields after an error, when it may have missed an assignment.
    let is_full_request = request.rebalance_timeout_ms.is_some()
        && (request.topics.is_some() || request.regex.is_some())
        && owned.is_some();
    let has_changed =
        !Arc::ptr_eq(&next, &sender.current) && next.assigned != sender.current.assigned;
    let is_due = request.identity.generation == 0 || is_full_request || has_changed;
    let key = (Arc::clone(draft.id), Arc::clone(&sender.id));
    let sends_assignment = soft.receipts.must_send(key, request.connection, is_due);
    let config = turn.view.config(draft.id);
    let interval_ms = config.integer("consumer.heartbeat.interval.ms");
    Ok(ConsumerHeartbeatResult {
        member: sender.id,
        epoch: next.epoch,
        heartbeat_interval_ms: i32::try_from(interval_ms).unwrap_or(i32::MAX),
        assignment: sends_assignment.then(|| without_epochs(&next.assigned)),
    })
}

fn find_sender<E: Emit>(
    turn: &Turn<'_, E>,
    group: &ConsumerGroup,
    request: &ConsumerHeartbeat,
) -> Result<Sender, Rejection> {
    let (id, instance) = (&request.identity.member, request.identity.instance.as_ref());
    check_capacity(turn.view, group, id, instance)?;
    if request.identity.generation != 0 {
        let sender = Sender::existing(group, id, instance)?;
        check_epoch(
            &sender.current,
            request.identity.generation,
            request.owned.as_ref(),
        )?;
        return Ok(sender);
    }
    // Unlike Kafka, this lets a static member repeat a join whose response was lost.
    let sender = Sender::joining(group, id, instance)?;
    if let Some(owner) = &sender.replaces {
        let current = group.membership.currents.get(owner);
        let has_left = current.is_some_and(|it| it.epoch == STATIC_LEAVE_EPOCH);
        // A classic static member does not announce that it stops.
        let is_released = has_left || sender.is_classic();
        if !is_released {
            let message = format!(
                "The instance id is in use by member {owner}. Stop that consumer first, or wait \
                 until its session expires."
            );
            return Err((ErrorCode::UnreleasedInstanceId, message));
        }
    }
    Ok(sender)
}

fn check_epoch(
    current: &ConsumerAssignment,
    epoch: i32,
    owned: Option<&Partitions>,
) -> Result<(), Rejection> {
    let owns_only_assigned = || {
        owned.is_some_and(|owned| {
            let mut all = owned
                .iter()
                .flat_map(|(id, it)| it.iter().map(move |at| (id, at)));
            all.all(|(id, at)| {
                current
                    .assigned
                    .get(id)
                    .is_some_and(|it| it.contains_key(at))
            })
        })
    };
    // The response that had the current epoch may have been lost.
    let missed_response = epoch == current.previous_epoch && current.epoch != STATIC_LEAVE_EPOCH;
    let is_valid = epoch == current.epoch || (missed_response && owns_only_assigned());
    if is_valid && current.state != MemberState::Unknown {
        return Ok(());
    }
    let message = format!(
        "Member epoch {epoch} is fenced; the coordinator has epoch {}. The member must give up its \
         partitions and join again.",
        current.epoch
    );
    Err((ErrorCode::FencedMemberEpoch, message))
}

/// Applies the fields that the request has. The usual heartbeat changes and copies nothing.
fn updated_metadata(
    view: &GroupView,
    old: Option<&Arc<ConsumerMember>>,
    request: &ConsumerHeartbeat,
) -> Arc<ConsumerMember> {
    let mut member = old.cloned().unwrap_or_default();
    macro_rules! set {
        ($field:ident, $value:expr) => {
            if let Some(value) = $value.filter(|value| **value != member.$field) {
                Arc::make_mut(&mut member).$field = value.clone();
            }
        };
    }
    let if_present = |field| Some(field).filter(|it: &&Option<Arc<str>>| it.is_some());
    // A joining client omits the kind of subscription that it does not use. A static member would
    // inherit that kind from its predecessor, and hold partitions that it does not read.
    let is_join = request.identity.generation == 0 && view.rebalances_static_members();
    let no_topics = BTreeSet::new();
    let topics = request.topics.as_ref().or(is_join.then_some(&no_topics));
    let regex = request.regex.clone().or_else(|| is_join.then(Arc::default));
    let regex = regex.map(|regex| Some(regex).filter(|it| !it.is_empty()));
    set!(instance, if_present(&request.identity.instance));
    set!(rack, if_present(&request.rack));
    set!(assignor, if_present(&request.assignor));
    set!(rebalance_timeout_ms, request.rebalance_timeout_ms.as_ref());
    set!(topics, topics);
    set!(regex, regex.as_ref());
    set!(client_id, Some(&request.client_id));
    set!(client_host, Some(&request.client_host));
    set!(classic, Some(&None));
    member
}

fn leave<E: Emit>(
    soft: &mut ConsumerGroups,
    classic: &mut ClassicGroups,
    turn: &mut Turn<'_, E>,
    group: &ConsumerGroup,
    identity: &MemberIdentity,
) -> Result<ConsumerHeartbeatResult, Rejection> {
    let sender = Sender::existing(group, &identity.member, identity.instance.as_ref())?;
    if identity.generation == STATIC_LEAVE_EPOCH && identity.instance.is_some() {
        // The member keeps its partitions for its replacement, whose epochs start at 0.
        let mut current = (*sender.current).clone();
        current.epoch = STATIC_LEAVE_EPOCH;
        current.revoking.clear();
        for epoch in current.assigned.values_mut().flat_map(|it| it.values_mut()) {
            *epoch = 0;
        }
        log_member(
            turn,
            &identity.group,
            &sender.id,
            "left, and keeps its partitions",
        );
        let record = ModernRecord::Current(Arc::clone(&sender.id), Some(Arc::new(current)));
        turn.write::<Consumer>(&identity.group, record);
    } else {
        let ids = [Arc::clone(&sender.id)].into();
        removal::remove(soft, classic, turn, &identity.group, group, ids, "left");
    }
    Ok(ConsumerHeartbeatResult {
        member: sender.id,
        epoch: identity.generation,
        heartbeat_interval_ms: 0,
        assignment: None,
    })
}
