//! Handles the timers of consumer groups, and starts them again after a failover.

use std::sync::Arc;

use ottla_machine::Emit;

use super::draft::Draft;
use super::soft::ConsumerGroups;
use super::timeouts::{MemberTimers, session_timeout_ms};
use super::{migration, removal, resolver};
use crate::group::classic::ClassicGroups;
use crate::group::limits;
use crate::group::record::MemberState;
use crate::group::state::ConsumerGroup;
use crate::group::turn::Turn;
use crate::group::view::{ConsumerTimer, MemberTimeout, Timer};

/// Gives each stored member a full session timeout, and a full rebalance timeout if it is revoking.
pub(in crate::group) fn restore<E: Emit>(
    turn: &mut Turn<'_, E>,
    group_id: &Arc<str>,
    group: &ConsumerGroup,
) {
    for (id, member) in &group.membership.members {
        let timers = MemberTimers::of(group_id, id);
        timers.extend_session(turn, member);
        if is_revoking(group, id) {
            let timeout_ms = member.rebalance_timeout_ms.into();
            timers.start(turn, MemberTimeout::Revocation, timeout_ms);
        }
    }
    let members = &group.membership.members;
    if !members.is_empty() && members.values().all(|it| it.classic.is_some()) {
        // The previous coordinator may have postponed a downgrade.
        schedule_backoff(turn, group_id);
    }
}

/// Passes each timer that the members of a stored group need to `check`.
pub(in crate::group) fn check_members(
    group_id: &Arc<str>,
    group: &ConsumerGroup,
    check: &impl Fn(Timer),
) {
    for id in group.membership.members.keys() {
        let timers = MemberTimers::of(group_id, id);
        check(timers.timer(MemberTimeout::Session));
        if is_revoking(group, id) {
            check(timers.timer(MemberTimeout::Revocation));
        }
    }
}

fn schedule_backoff<E>(turn: &mut Turn<'_, E>, group: &Arc<str>) {
    let timer = ConsumerTimer::Backoff(Arc::clone(group));
    turn.schedule(Timer::Consumer(timer), limits::REWRITE_BACKOFF_MS);
}

/// Whether the coordinator waits for a heartbeat that acknowledges a revocation.
fn is_revoking(group: &ConsumerGroup, id: &str) -> bool {
    let member = group.membership.members.get(id);
    let current = group.membership.currents.get(id);
    // A static member that has left has a negative epoch, and only its session limits its absence.
    member.is_some_and(|it| it.classic.is_none())
        && current.is_some_and(|it| it.state == MemberState::Unrevoked && it.epoch >= 0)
}

pub(in crate::group) fn on_timer<E: Emit>(
    soft: &mut ConsumerGroups,
    classic: &mut ClassicGroups,
    turn: &mut Turn<'_, E>,
    timer: ConsumerTimer,
) {
    match timer {
        ConsumerTimer::Member(group, member, timeout) => {
            expire(soft, classic, turn, &group, &member, timeout);
        }
        ConsumerTimer::Search(group, regex) => resolver::on_timer(soft, turn, &group, &regex),
        ConsumerTimer::Backoff(id) => {
            soft.attempts.remove(&id);
            // The last member of the consumer protocol may have left during the backoff.
            let draft = turn.consumer_group(&id).map(|it| Draft::new(&id, it));
            if let Some(draft) = draft.filter(|it| migration::should_downgrade(turn, it)) {
                migration::downgrade(classic, turn, &draft, None);
                // Tries again if the log rejects this too. Assignments do not back off meanwhile.
                schedule_backoff(turn, &id);
            }
        }
    }
}

fn expire<E: Emit>(
    soft: &mut ConsumerGroups,
    classic: &mut ClassicGroups,
    turn: &mut Turn<'_, E>,
    group_id: &Arc<str>,
    id: &Arc<str>,
    timeout: MemberTimeout,
) {
    let timers = MemberTimers::of(group_id, id);
    let group = turn.consumer_group(group_id);
    let Some((group, member)) = group.and_then(|it| Some((it, it.membership.members.get(id)?)))
    else {
        return timers.stop_all(soft, turn);
    };
    let late = |what: &str| {
        let timeout_ms = member.rebalance_timeout_ms;
        format!("was removed: it did not {what} within its rebalance timeout of {timeout_ms} ms")
    };
    let event = match timeout {
        MemberTimeout::Session => format!(
            "was removed: no heartbeat within the session timeout of {} ms",
            session_timeout_ms(turn, group_id, member)
        ),
        MemberTimeout::Revocation if is_revoking(group, id) => late("revoke its partitions"),
        MemberTimeout::Join if member.classic.is_some() => late("send JoinGroup"),
        MemberTimeout::Sync if member.classic.is_some() => late("send SyncGroup"),
        _ => return timers.stop(soft, turn, timeout),
    };
    let ids = [Arc::clone(id)].into();
    removal::remove(soft, classic, turn, group_id, group, ids, &event);
    // Tries again if the log rejects the records, and otherwise stops the member's other timers.
    timers.start(turn, timeout, limits::RETRY_MS);
}
