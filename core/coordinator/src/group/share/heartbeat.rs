//! ShareGroupHeartbeat and session timeouts: members join, change their subscriptions and leave.
//!
//! Members share partitions, so none waits for another's revocation: each takes its target
//! assignment at its next heartbeat.

use std::collections::BTreeSet;
use std::sync::Arc;

use ottla_machine::{CollectBTree, Emit, Level, quoted};
use ottla_protocol::ErrorCode;

use super::assignor::{self, Subscriber};
use super::calls::StateCalls;
use super::lookup::{self, error};
use crate::group::limits;
use crate::group::messages::{ShareGroupError, ShareHeartbeat, ShareHeartbeatResult};
use crate::group::modern::{self, MetadataHashes};
use crate::group::record::{
    GroupEpoch, ModernRecord, Partitions, Share, ShareAssignment, ShareMember,
};
use crate::group::state::ShareGroup;
use crate::group::turn::Turn;
use crate::group::view::{ShareTimer, Timer};

const JOIN: i32 = 0;
const LEAVE: i32 = -1;

/// The sender of a heartbeat, with its metadata after the heartbeat.
struct Sender<'a> {
    group: &'a Arc<str>,
    id: &'a Arc<str>,
    stored: &'a ShareGroup,
    metadata: Arc<ShareMember>,
}

pub(super) fn heartbeat<E: Emit>(
    hashes: &mut MetadataHashes,
    calls: &mut StateCalls,
    turn: &mut Turn<'_, E>,
    request: &ShareHeartbeat,
) -> Result<ShareHeartbeatResult, ShareGroupError> {
    let (group, id, new) = (&request.group, &request.member, ShareGroup::default());
    let stored = match (lookup::find(turn, group)?, request.epoch) {
        (None, JOIN) => &new,
        (None, LEAVE) => lookup::existing(turn, group)?,
        (None, _) => {
            let message = format!("Share group {group} not found.");
            return Err(error(ErrorCode::GroupIdNotFound, message));
        }
        (Some(stored), _) => stored,
    };
    validate(turn, stored, request)?;
    if request.epoch == LEAVE {
        remove(hashes, turn, group, stored, id, "left");
        calls.wake(turn, group);
        return Ok(ShareHeartbeatResult {
            epoch: LEAVE,
            ..ShareHeartbeatResult::default()
        });
    }
    let (sender, resubscribed) = update_member(turn, stored, request);
    let bumped = bump_epoch(hashes, turn, &sender, resubscribed);
    if bumped.is_some() {
        calls.wake(turn, group);
    }
    let epoch = bumped.unwrap_or(lookup::epoch(stored).epoch);
    let (target_epoch, target) = update_targets(turn, &sender, epoch);
    let before = stored.membership.currents.get(id);
    let current = match before {
        Some(before) if before.epoch == target_epoch && bumped.is_none() => Arc::clone(before),
        _ => reconcile(turn, &sender, target_epoch, &target),
    };
    start_session(turn, group, id);
    let changed =
        before.is_none_or(|it| !Arc::ptr_eq(it, &current) && it.assigned != current.assigned);
    // A full request or an old epoch means that the member may have missed a response.
    let missed = request.topics.is_some() || before.is_some_and(|it| it.epoch != request.epoch);
    let mut interval_ms = turn
        .view
        .config(group)
        .integer("share.heartbeat.interval.ms");
    if current.assigned.is_empty() {
        let wait_ms = expected_wait_ms(calls, turn, &sender, target_epoch < epoch);
        interval_ms = interval_ms.min(wait_ms.unwrap_or(i64::MAX));
    }
    Ok(ShareHeartbeatResult {
        epoch: current.epoch,
        interval_ms: i32::try_from(interval_ms).unwrap_or(i32::MAX),
        assignment: (changed || missed).then(|| current.assigned.clone()),
    })
}

fn validate<E>(
    turn: &Turn<'_, E>,
    stored: &ShareGroup,
    request: &ShareHeartbeat,
) -> Result<(), ShareGroupError> {
    let (group, id, epoch) = (&request.group, &request.member, request.epoch);
    if !stored.membership.members.contains_key(id) {
        let max = turn.view.settings.statics.integer("group.share.max.size");
        if epoch != LEAVE && stored.membership.members.len() as i64 >= max {
            let message =
                format!("Share group {group} is full: group.share.max.size allows {max} members.");
            return Err(error(ErrorCode::GroupMaxSizeReached, message));
        }
        if epoch != JOIN {
            let message = format!("Member {id} is not a member of group {group}.");
            return Err(error(ErrorCode::UnknownMemberId, message));
        }
    }
    let current = stored.membership.currents.get(id);
    let (known, previous) = current.map_or((0, 0), |it| (it.epoch, it.previous_epoch));
    // The response with the newest epoch may have been lost.
    if [JOIN, LEAVE, known, previous].contains(&epoch) {
        return Ok(());
    }
    let message = format!(
        "Member {id} sent epoch {epoch}, but its epoch in group {group} is {known}. It must give \
         up its partitions and join again."
    );
    Err(error(ErrorCode::FencedMemberEpoch, message))
}

/// Writes the sender's metadata if it has changed. Also returns whether its subscription has.
fn update_member<'a, E: Emit>(
    turn: &mut Turn<'_, E>,
    stored: &'a ShareGroup,
    request: &'a ShareHeartbeat,
) -> (Sender<'a>, bool) {
    let (group, id) = (&request.group, &request.member);
    let old = stored.membership.members.get(id);
    let resubscribed = old.is_none_or(|old| request.topics.iter().any(|it| *it != old.topics));
    let unchanged = old.filter(|old| {
        !resubscribed
            && (request.rack.is_none() || request.rack == old.rack)
            && (&old.client_id, &old.client_host) == (&request.client_id, &request.client_host)
    });
    let metadata = unchanged.cloned().unwrap_or_else(|| {
        let topics = request.topics.as_ref().or(old.map(|it| &it.topics));
        let metadata = Arc::new(ShareMember {
            rack: request.rack.clone().or_else(|| old?.rack.clone()),
            client_id: Arc::clone(&request.client_id),
            client_host: Arc::clone(&request.client_host),
            topics: topics.cloned().unwrap_or_default(),
        });
        let record = ModernRecord::Member(Arc::clone(id), Some(Arc::clone(&metadata)));
        turn.write::<Share>(group, record);
        metadata
    });
    if old.is_none() {
        note(turn, group, id, "joined");
    }
    let sender = Sender {
        group,
        id,
        stored,
        metadata,
    };
    (sender, resubscribed)
}

/// Bumps the group epoch if the subscriptions or their topics have changed, and returns it.
fn bump_epoch<E: Emit>(
    hashes: &mut MetadataHashes,
    turn: &mut Turn<'_, E>,
    sender: &Sender<'_>,
    resubscribed: bool,
) -> Option<i32> {
    let (image, stored) = (&turn.view.image, sender.stored);
    let old = lookup::epoch(stored);
    let metadata_hash = match resubscribed {
        true => hashes.of_topics(image, sender.group_topics().into_iter()),
        false => hashes.of_group(image, sender.group, old.epoch, || stored.topics()),
    };
    if !resubscribed && metadata_hash == old.metadata_hash {
        return None;
    }
    let epoch = old.epoch.saturating_add(1);
    let next = GroupEpoch {
        epoch,
        metadata_hash,
    };
    lookup::write_epoch(turn, sender.group, next, true);
    Some(epoch)
}

impl Sender<'_> {
    /// The topics that the group subscribes to after the heartbeat.
    fn group_topics(&self) -> BTreeSet<&str> {
        let own = self.metadata.topics.iter().map(|it| &**it);
        topics_of_others(self.stored, self.id)
            .chain(own)
            .collect_btree()
    }
}

/// The sorted topics to which members other than `member` subscribe.
fn topics_of_others<'a>(stored: &'a ShareGroup, member: &str) -> impl Iterator<Item = &'a str> {
    let topics = stored.subscribers.iter();
    let topics = topics.filter(move |(_, members)| members.iter().any(|it| **it != *member));
    topics.map(|(topic, _)| &**topic)
}

/// Runs the assignor if that is due. Returns the assignment epoch and the sender's target.
fn update_targets<E: Emit>(
    turn: &mut Turn<'_, E>,
    sender: &Sender<'_>,
    epoch: i32,
) -> (i32, Arc<Partitions>) {
    let (group, membership) = (sender.group, &sender.stored.membership);
    if membership.assignment_epoch() >= epoch || assignment_delay_ms(turn, sender) > 0 {
        let target = membership.targets.get(sender.id).cloned();
        return (membership.assignment_epoch(), target.unwrap_or_default());
    }
    let mut members = membership.members.clone();
    members.insert(Arc::clone(sender.id), Arc::clone(&sender.metadata));
    let none = Partitions::new();
    let subscribers = members.iter().map(|(id, member)| Subscriber {
        topics: &member.topics,
        previous: membership.targets.get(id).map_or(&none, |it| it),
    });
    let state = sender.stored.partitions.clone().unwrap_or_default();
    let topics = lookup::assignable(&turn.view.image, &state, sender.group_topics().into_iter());
    let targets = assignor::assign(&subscribers.collect::<Vec<_>>(), &topics);
    let targets: Vec<Arc<Partitions>> = targets.into_iter().map(Arc::new).collect();
    let targets = || members.keys().zip(&targets);
    // The targets of a large group may exceed one batch. Any prefix of them is valid, because
    // partitions may be shared, and the assignment epoch comes last.
    turn.decision.atomic = false;
    modern::write_targets(turn, group, membership, epoch, targets());
    let own = targets().find(|(id, _)| *id == sender.id);
    (epoch, own.map(|it| Arc::clone(it.1)).unwrap_or_default())
}

/// The rest of the assignment interval. A group that consumes nothing yet does not wait for it.
fn assignment_delay_ms<E>(turn: &Turn<'_, E>, sender: &Sender<'_>) -> i64 {
    let membership = &sender.stored.membership;
    let config = turn.view.config(sender.group);
    let interval_ms = config.integer("share.assignment.interval.ms");
    if modern::may_assign(membership, turn.wall(), interval_ms)
        || membership.targets.values().all(|it| it.is_empty())
    {
        return 0;
    }
    interval_ms - (turn.wall() - membership.target_epoch.map_or(0, |it| it.timestamp))
}

/// Gives the sender its target, without topics that it has unsubscribed from since the assignment.
fn reconcile<E>(
    turn: &mut Turn<'_, E>,
    sender: &Sender<'_>,
    epoch: i32,
    target: &Partitions,
) -> Arc<ShareAssignment> {
    let before = sender.stored.membership.currents.get(sender.id);
    let mut assigned = target.clone();
    assigned.retain(|id, _| {
        let topic = turn.view.image.topic(*id);
        topic.is_some_and(|it| sender.metadata.topics.contains(&it.name))
    });
    let previous_epoch = before.map_or(JOIN, |it| match it.epoch == epoch {
        true => it.previous_epoch,
        false => it.epoch,
    });
    let current = Arc::new(ShareAssignment {
        epoch,
        previous_epoch,
        assigned,
    });
    if before != Some(&current) {
        let record = ModernRecord::Current(Arc::clone(sender.id), Some(Arc::clone(&current)));
        turn.write::<Share>(sender.group, record);
    }
    current
}

/// How soon a member without partitions may get some, if an assignment is imminent.
fn expected_wait_ms<E>(
    calls: &StateCalls,
    turn: &Turn<'_, E>,
    sender: &Sender<'_>,
    is_target_stale: bool,
) -> Option<i64> {
    let soon = limits::SHARE_STARTUP_HEARTBEAT_MS;
    if is_target_stale {
        return Some(assignment_delay_ms(turn, sender).max(soon));
    }
    let exists = |name: &Arc<str>| turn.view.image.topic_named(name).is_some();
    let is_initializing =
        calls.is_making_progress(sender.group) && sender.metadata.topics.iter().any(exists);
    is_initializing.then_some(soon)
}

/// Starts or extends a member's session.
pub(super) fn start_session<E>(turn: &mut Turn<'_, E>, group: &Arc<str>, member: &Arc<str>) {
    let timeout_ms = turn.view.config(group).integer("share.session.timeout.ms");
    turn.schedule(session(group, member), timeout_ms);
}

fn session(group: &Arc<str>, member: &Arc<str>) -> Timer {
    Timer::Share(ShareTimer::Session(Arc::clone(group), Arc::clone(member)))
}

/// Removes a member whose session has timed out. A timer outlives its member, because the log may
/// reject the removal.
pub(super) fn expire<E: Emit>(
    hashes: &mut MetadataHashes,
    calls: &mut StateCalls,
    turn: &mut Turn<'_, E>,
    group: &Arc<str>,
    member: &Arc<str>,
) {
    let stored = lookup::stored(turn, group);
    if let Some(stored) = stored.filter(|it| it.membership.members.contains_key(member)) {
        remove(hashes, turn, group, stored, member, "timed out");
        calls.wake(turn, group);
        turn.schedule(session(group, member), limits::RETRY_MS);
    }
}

/// Removes a member. The caller must wake the group, because the new epoch's hash may cover
/// partitions that no heartbeat has noticed yet.
fn remove<E: Emit>(
    hashes: &mut MetadataHashes,
    turn: &mut Turn<'_, E>,
    group: &Arc<str>,
    stored: &ShareGroup,
    member: &Arc<str>,
    event: &str,
) {
    note(turn, group, member, event);
    modern::remove_member::<Share, E>(turn, group, member);
    let next = GroupEpoch {
        epoch: lookup::epoch(stored).epoch.saturating_add(1),
        metadata_hash: hashes.of_topics(&turn.view.image, topics_of_others(stored, member)),
    };
    lookup::write_epoch(turn, group, next, stored.membership.members.len() > 1);
}

fn note<E: Emit>(turn: &mut Turn<'_, E>, group: &str, member: &str, event: &str) {
    let text = format!(
        "share group {}: member {} {event}",
        quoted(group),
        quoted(member)
    );
    turn.fx.note(Level::Info, text);
}
