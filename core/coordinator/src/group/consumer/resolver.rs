//! Finds the topics that match a subscribed regular expression, in bounded slices.
//!
//! A subscriber's heartbeat starts a search if the metadata has changed since the last one. The
//! search returns only topics that this member may describe. The same member starts the later
//! searches, so that the result does not alternate between members with different permissions.

use std::collections::BTreeSet;
use std::sync::Arc;

use ottla_machine::{Emit, Level, Time, quoted};
use ottla_metadata::acl::{Access, AclDecision, Operation, ResourceType};

use super::draft::Draft;
use super::members::STATIC_LEAVE_EPOCH;
use super::regex::TopicRegex;
use super::soft::{ConsumerGroups, Progress, Scan, Search};
use crate::group::limits;
use crate::group::messages::{ConsumerHeartbeat, RestrictedCaller};
use crate::group::record::ResolvedRegex;
use crate::group::state::ConsumerGroup;
use crate::group::turn::Turn;
use crate::group::view::{ConsumerTimer, GroupView, Timer};

fn timer(group: &Arc<str>, regex: &Arc<str>) -> Timer {
    Timer::Consumer(ConsumerTimer::Search(Arc::clone(group), Arc::clone(regex)))
}

/// Starts a search for the sender's regular expression if one is due.
pub(super) fn refresh<E: Emit>(
    soft: &mut ConsumerGroups,
    turn: &mut Turn<'_, E>,
    group: &ConsumerGroup,
    request: &ConsumerHeartbeat,
    regex: &Arc<str>,
) {
    let (id, member) = (&request.identity.group, &request.identity.member);
    let key = (Arc::clone(id), Arc::clone(regex));
    let is_due = soft.searches.get(&key).is_none_or(|last| {
        let Progress::Finished {
            result,
            pause_until,
        } = &last.progress
        else {
            return false;
        };
        let searcher = group.membership.members.get(&last.member);
        // A static member that has left sends no heartbeats, so another member takes over.
        let current = group.membership.currents.get(&last.member);
        let searcher = searcher.filter(|_| current.is_none_or(|it| it.epoch != STATIC_LEAVE_EPOCH));
        let is_subscribed = searcher.is_some_and(|it| it.regex.as_ref() == Some(regex));
        // The log may have rejected the result.
        let is_stored = group
            .resolved
            .get(regex)
            .is_some_and(|it| Arc::ptr_eq(it, result));
        let is_outdated = !is_stored || last.version != turn.view.image.offset;
        *pause_until <= turn.now.mono && (!is_subscribed || (last.member == *member && is_outdated))
    });
    if !is_due {
        return;
    }
    let compiled = TopicRegex::new(regex).inspect_err(|why| {
        let (id, regex) = (quoted(id), quoted(regex));
        let text = format!("group {id}: cannot refresh the topics that match {regex}: {why}");
        turn.fx.note(Level::Warn, text);
    });
    let scan = Scan {
        regex: compiled.ok(),
        caller: request.caller.clone(),
        after: Arc::default(),
        found: BTreeSet::new(),
        slices: 0,
    };
    let search = Search {
        member: Arc::clone(member),
        version: turn.view.image.offset,
        progress: Progress::Running(Box::new(scan)),
    };
    soft.searches.insert(key, search);
    turn.continue_next_turn(timer(id, regex));
}

/// Continues a running search, or forgets a finished one so that the next heartbeat repeats it.
pub(super) fn on_timer<E: Emit>(
    soft: &mut ConsumerGroups,
    turn: &mut Turn<'_, E>,
    id: &Arc<str>,
    regex: &Arc<str>,
) {
    let key = (Arc::clone(id), Arc::clone(regex));
    let group = turn
        .consumer_group(id)
        .filter(|it| it.regexes.contains(regex));
    let (Some(mut search), Some(group)) = (soft.searches.remove(&key), group) else {
        return;
    };
    let Progress::Running(scan) = &mut search.progress else {
        return;
    };
    let now = turn.now.mono;
    soft.matched.take_if(|(at, _)| *at != now);
    let (_, steps) = soft.matched.get_or_insert((now, 0));
    if *steps <= limits::REGEX_STEPS && scan_slice(turn, scan, steps) {
        let stored = group.resolved.get(regex);
        let stored = stored.filter(|it| scan.regex.is_none() || it.topics == scan.found);
        let result = stored.cloned().unwrap_or_else(|| {
            let result = Arc::new(ResolvedRegex {
                topics: std::mem::take(&mut scan.found),
                version: search.version.0,
                timestamp: turn.wall(),
            });
            let mut draft = Draft::new(id, group);
            draft.resolve(turn, regex, &result);
            draft.update_epoch(soft, turn);
            result
        });
        let pause_ms = (scan.slices * limits::REGEX_PAUSE_MS).min(limits::MAX_REGEX_PAUSE_MS);
        let pause_until = turn.now.mono.after_ms(pause_ms);
        search.progress = Progress::Finished {
            result,
            pause_until,
        };
        let statics = &turn.view.settings.statics;
        let refresh_ms = statics.integer("group.consumer.regex.refresh.interval.ms");
        turn.schedule(timer(id, regex), refresh_ms);
    } else {
        // All are due in the next turn, where the search that has had the fewest slices goes first.
        turn.schedule_at(timer(id, regex), Time(now.0 + 1 + scan.slices as u64));
    }
    soft.searches.insert(key, search);
}

/// Checks the next topics, and adds their cost to `steps`. Returns whether the search is complete.
fn scan_slice<E: Emit>(turn: &Turn<'_, E>, scan: &mut Scan, steps: &mut usize) -> bool {
    scan.slices += 1;
    let Some(regex) = &scan.regex else {
        return true;
    };
    let caller = scan.caller.as_ref();
    let after = Arc::clone(&scan.after);
    let max_topics = limits::REGEX_TOPICS.of(turn.view.switch);
    for (checked, topic) in turn.view.image.topics_after(&after).enumerate() {
        if checked == max_topics || limits::REGEX_STEPS < *steps {
            return false;
        }
        *steps += regex.steps(&topic.name);
        if regex.matches(&topic.name)
            && caller.is_none_or(|it| may_describe(turn.view, it, &topic.name))
        {
            scan.found.insert(Arc::clone(&topic.name));
        }
        scan.after = Arc::clone(&topic.name);
    }
    true
}

fn may_describe(view: &GroupView, caller: &RestrictedCaller, topic: &str) -> bool {
    let access = Access {
        principal: &caller.principal,
        address: caller.address,
        operation: Operation::Describe,
        resource_type: ResourceType::Topic,
    };
    match view.image.acls().decide(&access, topic, view.switch) {
        AclDecision::Allow(_) => true,
        AclDecision::NoAclForResource => caller.allow_everyone,
        AclDecision::Deny(_) | AclDecision::NoAclForCaller => false,
    }
}
