//! The coordinator rejects former members and accepts current ones.
//!
//! - No request succeeds for a member that has left, lost its static id, or let its session expire.
//!   Sessions restart when a coordinator loads, and a static member's also with each generation,
//!   even one that it has not joined.
//! - A member that has synced stays for one session timeout from its last successful request,
//!   despite any failover.
//! - A member that has joined a new generation stays as long from its JoinGroup request, unless the
//!   coordinator changes, or a later JoinGroup with its static id has failed.
//! - A member that never sends SyncGroup is removed after the group's longest rebalance timeout.
//! - A generation ends when the session of one of its members expires.
//! - While a generation has `group.max.size` members, no new member id is assigned.

mod shown;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::history::groups::{GroupRequest, GroupResponse, Who};
use crate::history::{Reply, Request, Seen, SentRequest};
use crate::oracle::{Oracle, Scene, Verdict, excuses, fired, require};
use crate::script::{MS, Nanos};
use shown::Shown;

const UNKNOWN_MEMBER_ID: i16 = 25;
const MEMBER_ID_REQUIRED: i16 = 79;
const FENCED_INSTANCE_ID: i16 = 82;

/// A group, and a member id or static id.
type MemberKey = (Arc<str>, Arc<str>);

#[derive(Clone, Debug, Default)]
struct Member {
    session: Nanos,
    rebalance: Nanos,
    /// When it was removed, when the request that removed it was sent, and the reason.
    out: Option<(Nanos, Nanos, &'static str)>,
    /// Whether a request may have removed it.
    may_be_removed: bool,
    /// The generation that it has synced.
    synced: Option<i32>,
    /// When its last successful request in that generation was sent.
    last_success: Option<Nanos>,
    /// The number of its requests in flight. `ended` is when the last one completed.
    open: u32,
    ended: Nanos,
    /// Whether a request was lost, and so may arrive late.
    has_lost_request: bool,
    /// The newest generation that it has joined.
    reported: Option<Joined>,
    /// The newest generation in which it has sent SyncGroup.
    sync_sent_in: Option<i32>,
}

/// A member's first successful JoinGroup in a generation.
#[derive(Clone, Copy, Debug)]
struct Joined {
    generation: i32,
    /// When the request was sent, or `None` if the member has sent another since.
    sent_at: Option<Nanos>,
    at: Nanos,
}

impl Member {
    /// Whether a session that started at `since` had expired when a request was sent at `sent_at`.
    fn is_silent(&self, scene: &Scene<'_>, since: Nanos, sent_at: Nanos) -> bool {
        let quiet = scene.fault_log.quiet_since();
        let over = since.max(quiet) + self.session + excuses::shortly(scene);
        self.open == 0 && !self.has_lost_request && self.session > 0 && sent_at > over
    }

    /// Whether it should have been removed for not sending SyncGroup.
    fn is_overdue(&self, scene: &Scene<'_>, who: &Who, sent_at: Nanos) -> bool {
        let reported = self
            .reported
            .filter(|reported| reported.generation == who.generation);
        let Some(reported) = reported.filter(|_| self.sync_sent_in != Some(who.generation)) else {
            return false;
        };
        let quiet = scene.fault_log.quiet_since();
        let (session, rebalance) = excuses::longest(scene, &who.group);
        let over = reported.at.max(quiet) + session.max(rebalance) + excuses::shortly(scene);
        // A static member inherits the SyncGroup of its predecessor.
        who.instance.is_none() && sent_at > over && !excuses::tenure_ended_since(scene, reported.at)
    }
}

#[derive(Clone, Debug, Default)]
pub struct Membership {
    members: BTreeMap<MemberKey, Member>,
    /// The member id that owns each static id, and since when.
    owners: BTreeMap<MemberKey, (Arc<str>, Nanos)>,
    /// The JoinGroup requests for each static id that are in flight, or lost and may arrive late.
    pending_joins: BTreeMap<MemberKey, BTreeSet<u64>>,
    /// When such a request last failed. It may have replaced the member before its append failed.
    failed_joins: BTreeMap<MemberKey, Nanos>,
    /// The newest generation of each group whose members its leader has received.
    shown: BTreeMap<Arc<str>, Shown>,
    loaded: excuses::Loaded,
    /// The latest time at which each group's newest generation may have started.
    begun: BTreeMap<Arc<str>, Nanos>,
    /// The requests that were sent after their session had expired, and the length of the silence.
    silent: BTreeMap<u64, Nanos>,
}

const NAME: &str = "membership";

impl Oracle for Membership {
    fn see(&mut self, scene: &Scene<'_>, seen: &Seen<'_>) -> Verdict {
        self.loaded.see(scene, seen);
        match seen {
            Seen::SentRequest(sent) => self.on_request(scene, sent),
            Seen::Lost(sent) => {
                if let Request::Group(GroupRequest::Join { who, .. }) = &sent.body {
                    self.begun.insert(Arc::clone(&who.group), scene.at);
                }
                if let Some(member) = self.of(sent) {
                    member.open = member.open.saturating_sub(1);
                    member.has_lost_request = true;
                }
                self.silent.remove(&sent.number);
            }
            Seen::Responded(sent, Reply::Group(reply)) => {
                return self.on_response(scene, sent, reply);
            }
            Seen::Died { how, .. } => {
                // In a cluster, a delayed request may be on its way to another node.
                if !scene.script.is_cluster() {
                    self.pending_joins.clear();
                }
                self.on_failover(excuses::loses(scene, how));
            }
            seen if excuses::is_failover(scene, seen) => self.on_failover(false),
            _ => {}
        }
        Ok(())
    }
}

/// The member that sends a request, if any.
fn sender(sent: &SentRequest) -> Option<&Who> {
    match &sent.body {
        Request::Group(body) => body.who().filter(|who| !who.member.is_empty()),
        _ => None,
    }
}

fn of(who: &Who) -> MemberKey {
    (Arc::clone(&who.group), Arc::clone(&who.member))
}

impl Membership {
    fn of(&mut self, sent: &SentRequest) -> Option<&mut Member> {
        self.members.get_mut(&of(sender(sent)?))
    }

    fn on_request(&mut self, scene: &Scene<'_>, sent: &SentRequest) {
        let Request::Group(body) = &sent.body else {
            return;
        };
        if let GroupRequest::Join { who, .. } = body
            && let Some(instance) = &who.instance
        {
            let static_id = (Arc::clone(&who.group), Arc::clone(instance));
            // This request may replace the current owner of the static id.
            let owner = self.owners.get(&static_id).map(|(owner, _)| owner);
            if let Some(owner) = owner.filter(|owner| **owner != who.member) {
                let owner = (Arc::clone(&who.group), Arc::clone(owner));
                self.members.entry(owner).or_default().may_be_removed = true;
            }
            self.pending_joins
                .entry(static_id)
                .or_default()
                .insert(sent.number);
        }
        let Some(who) = sender(sent) else {
            return;
        };
        let loaded = self.loaded.since(&who.group);
        let member = self.members.entry(of(who)).or_default();
        let begun = self.begun.get(&who.group).copied();
        let begun = begun.filter(|_| who.instance.is_some()).unwrap_or(0);
        let silent = |loaded| {
            let since = member.ended.max(loaded).max(begun);
            member.is_silent(scene, since, sent.at)
        };
        if loaded.is_some_and(silent) {
            self.silent.insert(sent.number, sent.at - member.ended);
        }
        member.open += 1;
        match body {
            GroupRequest::Leave { .. } => member.may_be_removed = true,
            GroupRequest::Join {
                session_ms,
                rebalance_ms,
                ..
            } => {
                member.session = u64::from(session_ms.unsigned_abs()) * MS;
                member.rebalance = u64::from(rebalance_ms.unsigned_abs()) * MS;
                member.last_success = None;
                if let Some(reported) = &mut member.reported {
                    reported.sent_at = None;
                }
            }
            GroupRequest::Sync { who, .. } => member.sync_sent_in = Some(who.generation),
            _ => {}
        }
    }

    fn on_response(
        &mut self,
        scene: &Scene<'_>,
        sent: &SentRequest,
        reply: &GroupResponse,
    ) -> Verdict {
        let Request::Group(body) = &sent.body else {
            return Ok(());
        };
        let silent = self.silent.remove(&sent.number);
        if let Some(member) = self.of(sent) {
            member.open = member.open.saturating_sub(1);
            member.ended = scene.at;
        }
        if let (
            GroupRequest::Join {
                who,
                session_ms,
                rebalance_ms,
                ..
            },
            GroupResponse::Join { error, member, .. },
        ) = (body, reply)
        {
            if let Some(instance) = &who.instance {
                let static_id = (Arc::clone(&who.group), Arc::clone(instance));
                if *error != 0 {
                    self.failed_joins.insert(static_id.clone(), scene.at);
                }
                self.pending_joins
                    .entry(static_id)
                    .or_default()
                    .remove(&sent.number);
            }
            if *error == 0 {
                self.begun.insert(Arc::clone(&who.group), scene.at);
                self.joined(scene, sent.at, who, member, *session_ms, *rebalance_ms);
            }
            self.shown(scene, sent, &who.group, reply);
        }
        let Some(who) = sender(sent) else {
            return Ok(());
        };
        let error = match reply {
            GroupResponse::Heartbeat { error: 0 }
                if !self.loaded.checks_heartbeats(scene, &who.group, sent.at) =>
            {
                return Ok(());
            }
            GroupResponse::Join { error, .. }
            | GroupResponse::Sync { error, .. }
            | GroupResponse::Heartbeat { error }
            | GroupResponse::Leave { error } => *error,
            GroupResponse::Commit { parts } => match parts.first() {
                Some((_, error)) => *error,
                None => return Ok(()),
            },
            _ => return Ok(()),
        };
        match error {
            0 => self.check_success(scene, sent, who, silent, body),
            UNKNOWN_MEMBER_ID | FENCED_INSTANCE_ID => self.check_rejection(scene, sent, who, error),
            _ => Ok(()),
        }
    }

    fn joined(
        &mut self,
        scene: &Scene<'_>,
        sent_at: Nanos,
        who: &Who,
        id: &Arc<str>,
        session_ms: i32,
        rebalance_ms: i32,
    ) {
        let group = &who.group;
        let member = self
            .members
            .entry((Arc::clone(group), Arc::clone(id)))
            .or_default();
        member.session = u64::from(session_ms.unsigned_abs()) * MS;
        member.rebalance = u64::from(rebalance_ms.unsigned_abs()) * MS;
        member.ended = scene.at;
        let Some(instance) = &who.instance else {
            return;
        };
        let static_id = (Arc::clone(group), Arc::clone(instance));
        // A competing request may be handled later.
        let pending_joins = self.pending_joins.get(&static_id);
        member.may_be_removed |=
            pending_joins.is_some_and(|pending_joins| !pending_joins.is_empty());
        member.may_be_removed |= self
            .failed_joins
            .get(&static_id)
            .is_some_and(|at| sent_at < *at);
        let owner = (Arc::clone(id), scene.at);
        let Some((before, since)) = self.owners.insert(static_id, owner) else {
            return;
        };
        if before == *id {
            return;
        }
        // Two concurrent requests may have been handled in either order.
        let ordered = since < sent_at;
        if !ordered {
            member.may_be_removed = true;
        }
        let before = self.members.entry((Arc::clone(group), before)).or_default();
        before.may_be_removed = true;
        if ordered {
            before
                .out
                .get_or_insert((scene.at, sent_at, "another member has its static id"));
        }
    }

    /// Records the generation in a JoinGroup response.
    fn shown(
        &mut self,
        scene: &Scene<'_>,
        sent: &SentRequest,
        group: &Arc<str>,
        reply: &GroupResponse,
    ) {
        let GroupResponse::Join {
            error,
            generation,
            member,
            members,
            ..
        } = reply
        else {
            return;
        };
        if *error == MEMBER_ID_REQUIRED
            && let Some(shown) = self.shown.get_mut(group)
        {
            shown.on_member_id(scene, sent);
        }
        if *error != 0 {
            return;
        }
        let of = (Arc::clone(group), Arc::clone(member));
        let of = self.members.entry(of).or_default();
        if of
            .reported
            .is_none_or(|reported| reported.generation != *generation)
        {
            of.reported = Some(Joined {
                generation: *generation,
                sent_at: Some(sent.at),
                at: scene.at,
            });
        }
        if !members.is_empty() {
            let shown = Shown::new(*generation, sent.at, scene.at, members);
            self.shown.insert(Arc::clone(group), shown);
        } else if let Some(shown) = self.shown.get_mut(group) {
            shown.joined();
        }
    }

    /// Checks that the generation in which a request has succeeded may still exist.
    fn check_generation(
        &mut self,
        scene: &Scene<'_>,
        sent: &SentRequest,
        who: &Who,
        synced: bool,
    ) -> Verdict {
        let loaded = self.loaded.since(&who.group);
        let shown = self.shown.get_mut(&who.group);
        let Some(shown) = shown.filter(|shown| shown.is_of(who.generation)) else {
            return Ok(());
        };
        if synced {
            shown.synced(&who.member);
        }
        let result = shown.check(scene, sent, &of(who), &self.members, loaded);
        result.or_else(|why| fired(NAME, why))
    }

    /// Checks a successful request, and records it.
    fn check_success(
        &mut self,
        scene: &Scene<'_>,
        sent: &SentRequest,
        who: &Who,
        silent: Option<Nanos>,
        body: &GroupRequest,
    ) -> Verdict {
        let member = self.members.entry(of(who)).or_default();
        let wrong = |why: String| {
            let number = sent.number;
            fired!(
                "#{number}: {} of {} succeeds, but {why}",
                who.member,
                who.group
            )
        };
        if let Some(silent) = silent
            && !scene.ledger.died_since(sent.at)
            && !matches!(body, GroupRequest::Leave { .. })
        {
            let session = member.session / MS;
            let silent = silent / MS;
            let why =
                format!("it was silent for {silent} ms with a session timeout of {session} ms");
            return wrong(why);
        }
        if let Some((since, left, why)) = member.out
            && sent.at > since
            && !excuses::tenure_ended_since(scene, left)
        {
            return wrong(why.to_owned());
        }
        match body {
            GroupRequest::Leave { .. } => {
                let why = "it has left";
                member.out.get_or_insert((scene.at, sent.at, why));
            }
            // A crash since the request may have lost the generation.
            GroupRequest::Sync { .. } if !excuses::lossy_since(scene, sent.at) => {
                member.synced = Some(who.generation);
                member.last_success = Some(sent.at);
            }
            GroupRequest::Heartbeat { .. } if member.synced == Some(who.generation) => {
                member.last_success = member.last_success.max(Some(sent.at));
            }
            GroupRequest::Heartbeat { .. } if member.is_overdue(scene, who, sent.at) => {
                let why = "it never sent SyncGroup";
                return wrong(why.to_owned());
            }
            _ => {}
        }
        match body {
            GroupRequest::Sync { .. } => self.check_generation(scene, sent, who, true),
            GroupRequest::Heartbeat { .. } => self.check_generation(scene, sent, who, false),
            _ => Ok(()),
        }
    }

    /// Checks that a rejected member may have been removed.
    fn check_rejection(
        &mut self,
        scene: &Scene<'_>,
        sent: &SentRequest,
        who: &Who,
        error: i16,
    ) -> Verdict {
        let Some(member) = self.members.get(&of(who)).filter(|it| !it.may_be_removed) else {
            return Ok(());
        };
        let reported = member.reported.filter(|reported| {
            reported.generation == who.generation
                && !member.has_lost_request
                && !excuses::tenure_ended_since(scene, reported.sent_at.unwrap_or(0))
        });
        let Some(success) = member
            .last_success
            .max(reported.and_then(|reported| reported.sent_at))
        else {
            return Ok(());
        };
        let lasts = member.session.min(member.rebalance);
        let hurt = excuses::group_corrupted_since(scene, &who.group, success);
        require!(
            scene.at >= success + lasts || hurt || sent.at < success,
            "#{}: {} of {} gets error {error}, {} ms after a successful request, with a session timeout of {} ms",
            sent.number,
            who.member,
            who.group,
            (scene.at - success) / MS,
            member.session / MS
        )
    }

    fn on_failover(&mut self, loses: bool) {
        self.silent.clear();
        if loses {
            for member in self.members.values_mut() {
                member.last_success = None;
                member.synced = None;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::Death;
    use crate::oracle::rig::{Rig, fires, passes, script};
    use crate::oracle::rig_groups::{
        Plan, fixed, heard, heartbeat, join, joined, joining, leave, left, plan, sync, synced, who,
    };

    fn all() -> Plan {
        plan("1", &[("a", 0)])
    }

    /// A group in which `a` has joined and synced.
    fn in_group() -> Rig<Membership> {
        let mut rig = Rig::new();
        let a = who("a", 3);
        passes(rig.exchange(join(&a), &joined(&a, &["a"])));
        passes(rig.exchange(sync(&a, &all()), &synced(&all(), "a")));
        rig
    }

    #[test]
    fn member_that_left_is_rejected() {
        let mut rig = in_group();
        let a = who("a", 3);
        passes(rig.exchange(leave(&a), &left()));
        fires(rig.exchange(heartbeat(&a), &heard(0)), "it has left");
    }

    #[test]
    fn new_generation_restarts_a_static_members_session() {
        let after = |instance: bool| {
            let mut rig = Rig::<Membership>::new();
            let id = |who| match instance {
                true => fixed(who, "i"),
                false => who,
            };
            let a = id(who("a", 3));
            passes(rig.exchange(join(&a), &joined(&a, &["a"])));
            passes(rig.exchange(sync(&a, &all()), &synced(&all(), "a")));
            rig.at += 900 * MS;
            let b = who("b", 4);
            passes(rig.exchange(join(&b), &joined(&b, &["a", "b"])));
            rig.at += 900 * MS;
            rig.exchange(join(&a), &joined(&id(who("a", 5)), &["a", "b"]))
        };
        passes(after(true));
        fires(after(false), "was silent for 180");
    }

    #[test]
    fn expired_member_is_rejected() {
        let after = |ms: u64| {
            let mut rig = in_group();
            rig.at += ms * MS;
            rig.exchange(heartbeat(&who("a", 3)), &heard(0))
        };
        passes(after(900));
        fires(after(2_000), "was silent for 200");
    }

    #[test]
    fn static_id_has_one_owner() {
        let mut rig = Rig::<Membership>::new();
        let (a, b) = (fixed(who("a", 3), "i0"), fixed(who("b", 3), "i0"));
        passes(rig.exchange(join(&a), &joined(&a, &["a"])));
        passes(rig.exchange(join(&b), &joined(&b, &["b"])));
        fires(rig.exchange(heartbeat(&a), &heard(0)), "static id");
        passes(rig.exchange(heartbeat(&b), &heard(0)));
    }

    #[test]
    fn synced_member_stays_for_its_session() {
        let after = |ms: u64, dies: bool| {
            let mut rig = in_group();
            if dies {
                rig.restart(Death::PowerCut);
            }
            rig.at += ms * MS;
            rig.exchange(heartbeat(&who("a", 3)), &heard(25))
        };
        fires(after(100, false), "gets error 25");
        fires(after(100, true), "gets error 25");
        passes(after(1_000, false));
        let mut rig = in_group();
        rig.send(leave(&who("a", 3)));
        passes(rig.exchange(heartbeat(&who("a", 3)), &heard(25)));
    }

    #[test]
    fn joined_member_stays_for_its_session() {
        let reported = || {
            let mut rig = Rig::<Membership>::new();
            let a = fixed(who("a", 3), "i0");
            passes(rig.exchange(join(&a), &joined(&a, &["a"])));
            rig
        };
        let a = fixed(who("a", 3), "i0");
        let unknown = Reply::Group(GroupResponse::Sync {
            error: 25,
            assignment: bytes::Bytes::new(),
        });
        fires(
            reported().exchange(sync(&a, &all()), &unknown),
            "gets error 25",
        );
        // A new coordinator does not know the unsynced generation.
        let mut rig = reported();
        rig.restart(Death::Kill);
        passes(rig.exchange(sync(&a, &all()), &unknown));
        // The session has expired.
        let mut rig = reported();
        rig.at += 1_000 * MS;
        passes(rig.exchange(sync(&a, &all()), &unknown));
        // The generation is not new, so the session may have started long ago.
        let mut rig = reported();
        passes(rig.exchange(join(&a), &joined(&a, &["a"])));
        passes(rig.exchange(sync(&a, &all()), &unknown));
        // A competing request may have taken the static id.
        let mut rig = Rig::<Membership>::new();
        rig.send(join(&fixed(who("", -1), "i0")));
        passes(rig.exchange(join(&a), &joined(&a, &["a"])));
        passes(rig.exchange(sync(&a, &all()), &unknown));
    }

    #[test]
    fn member_that_never_syncs_is_removed() {
        let after = |ms: u64, sends: bool, dies: bool| {
            let mut rig = Rig::<Membership>::new();
            rig.script = Arc::new(script(vec![joining()]));
            let a = who("a", 3);
            passes(rig.exchange(join(&a), &joined(&a, &["a"])));
            if sends {
                rig.send(sync(&a, &all()));
            }
            if dies {
                rig.restart(Death::Kill);
            }
            for _ in 0..ms / 500 {
                rig.at += 500 * MS;
                passes(rig.exchange(heartbeat(&a), &heard(22)));
            }
            rig.exchange(heartbeat(&a), &heard(0))
        };
        passes(after(1_500, false, false));
        passes(after(3_000, true, false));
        passes(after(3_000, false, true));
        fires(after(3_000, false, false), "never sent SyncGroup");
    }
}
