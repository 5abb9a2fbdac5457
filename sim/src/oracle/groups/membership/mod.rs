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

use super::{MemberKey, member_key, static_key};
use crate::history::groups::{GroupRequest, GroupResponse, Who};
use crate::history::{Reply, Request, Seen, SentRequest};
use crate::oracle::excuses::timeout;
use crate::oracle::{Join, Oracle, Scene, Verdict, excuses, fired, require};
use crate::script::{MS, Nanos};
use shown::Shown;

const UNKNOWN_MEMBER_ID: i16 = 25;
const MEMBER_ID_REQUIRED: i16 = 79;
const FENCED_INSTANCE_ID: i16 = 82;

#[derive(Clone, Debug, Default)]
struct Member {
    session: Nanos,
    rebalance: Nanos,
    /// When it was removed, when the request that removed it was sent, and the reason.
    removed: Option<(Nanos, Nanos, &'static str)>,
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
    /// Its first successful JoinGroup in this generation, if that is its newest.
    fn joined(&self, generation: i32) -> Option<Joined> {
        self.reported.filter(|it| it.generation == generation)
    }

    /// Whether a session that started at `since` had expired when a request was sent at `sent_at`.
    fn is_silent(&self, scene: &Scene<'_>, since: Nanos, sent_at: Nanos) -> bool {
        let quiet = scene.fault_log.quiet_since();
        let over = since.max(quiet) + self.session + excuses::shortly(scene);
        self.open == 0 && !self.has_lost_request && self.session > 0 && sent_at > over
    }

    /// Whether it should have been removed for not sending SyncGroup.
    fn is_overdue(&self, scene: &Scene<'_>, who: &Who, sent_at: Nanos) -> bool {
        let is_unsynced = self.sync_sent_in != Some(who.generation);
        let Some(reported) = self.joined(who.generation).filter(|_| is_unsynced) else {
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
    started_at: BTreeMap<Arc<str>, Nanos>,
    /// The requests that were sent after their session had expired, and the length of the silence.
    silent: BTreeMap<u64, Nanos>,
}

const NAME: &str = "membership";

impl Oracle for Membership {
    fn see(&mut self, scene: &Scene<'_>, seen: &Seen<'_>) -> Verdict {
        self.loaded.see(scene, seen);
        if let Some(join) = Join::of(seen) {
            self.on_join(scene, &join);
        }
        match seen {
            Seen::SentRequest(sent) if let Request::Group(body) = &sent.body => {
                self.on_request(scene, sent, body);
            }
            Seen::Lost(sent) => {
                if let Request::Group(GroupRequest::Join { who, .. }) = &sent.body {
                    self.started_at.insert(Arc::clone(&who.group), scene.at);
                }
                if let Some(member) = self.of(sent) {
                    member.open = member.open.saturating_sub(1);
                    member.has_lost_request = true;
                }
                self.silent.remove(&sent.number);
            }
            Seen::Responded(sent, Reply::Group(reply)) if let Request::Group(body) = &sent.body => {
                return self.on_response(scene, sent, body, reply);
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

impl Membership {
    fn of(&mut self, sent: &SentRequest) -> Option<&mut Member> {
        let who = sender(sent)?;
        self.members.get_mut(&member_key(who, &who.member))
    }

    fn on_request(&mut self, scene: &Scene<'_>, sent: &SentRequest, body: &GroupRequest) {
        if let GroupRequest::Join { who, .. } = body
            && let Some(static_id) = static_key(who)
        {
            // This request may replace the current owner of the static id.
            let owner = self.owners.get(&static_id).map(|(owner, _)| owner);
            if let Some(owner) = owner.filter(|owner| **owner != who.member) {
                let owner = self.members.entry(member_key(who, owner)).or_default();
                owner.may_be_removed = true;
            }
            let pending = self.pending_joins.entry(static_id).or_default();
            pending.insert(sent.number);
        }
        let Some(who) = sender(sent) else {
            return;
        };
        let loaded = self.loaded.since(&who.group);
        let key = member_key(who, &who.member);
        let member = self.members.entry(key).or_default();
        let started_at = self.started_at.get(&who.group).copied();
        let started_at = started_at.filter(|_| who.instance.is_some()).unwrap_or(0);
        let silent = |loaded| {
            let since = member.ended.max(loaded).max(started_at);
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
                member.session = timeout(*session_ms);
                member.rebalance = timeout(*rebalance_ms);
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
        body: &GroupRequest,
        reply: &GroupResponse,
    ) -> Verdict {
        let silent = self.silent.remove(&sent.number);
        if let Some(member) = self.of(sent) {
            member.open = member.open.saturating_sub(1);
            member.ended = scene.at;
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

    fn on_join(&mut self, scene: &Scene<'_>, join: &Join<'_>) {
        if let Some(static_id) = static_key(join.who) {
            let pending = self.pending_joins.entry(static_id.clone()).or_default();
            pending.remove(&join.sent.number);
            match join.error {
                0 => self.take_static_id(scene, join, static_id),
                _ => _ = self.failed_joins.insert(static_id, scene.at),
            }
        }
        if join.error == 0 {
            self.on_joined(scene, join);
        } else if join.error == MEMBER_ID_REQUIRED
            && let Some(shown) = self.shown.get_mut(&join.who.group)
        {
            shown.on_member_id(scene, join.sent);
        }
    }

    /// Makes a member that has joined the owner of its static id.
    fn take_static_id(&mut self, scene: &Scene<'_>, join: &Join<'_>, static_id: MemberKey) {
        let (who, id, sent_at) = (join.who, join.member, join.sent.at);
        let member = self.members.entry(member_key(who, id)).or_default();
        // A competing request may be handled later.
        member.may_be_removed |= !self.pending_joins[&static_id].is_empty();
        member.may_be_removed |= self.failed_joins.get(&static_id) > Some(&sent_at);
        let owner = (Arc::clone(id), scene.at);
        let Some((before, since)) = self.owners.insert(static_id, owner) else {
            return;
        };
        if before == *id {
            return;
        }
        // Two concurrent requests may have been handled in either order.
        let ordered = since < sent_at;
        member.may_be_removed |= !ordered;
        let before = self.members.entry(member_key(who, &before)).or_default();
        before.may_be_removed = true;
        if ordered {
            let why = "another member has its static id";
            before.removed.get_or_insert((scene.at, sent_at, why));
        }
    }

    /// Records the member and the generation of a successful JoinGroup.
    fn on_joined(&mut self, scene: &Scene<'_>, join: &Join<'_>) {
        let (who, group) = (join.who, &join.who.group);
        self.started_at.insert(Arc::clone(group), scene.at);
        let key = member_key(who, join.member);
        let member = self.members.entry(key).or_default();
        member.session = timeout(join.session_ms);
        member.rebalance = timeout(join.rebalance_ms);
        member.ended = scene.at;
        if member.joined(join.generation).is_none() {
            member.reported = Some(Joined {
                generation: join.generation,
                sent_at: Some(join.sent.at),
                at: scene.at,
            });
        }
        if !join.members.is_empty() {
            self.shown
                .insert(Arc::clone(group), Shown::new(join, scene.at));
        } else if let Some(shown) = self.shown.get_mut(group) {
            shown.joined();
        }
    }

    /// Checks that the generation in which a request has succeeded may still exist.
    fn check_generation(&mut self, scene: &Scene<'_>, sent: &SentRequest, who: &Who) -> Verdict {
        let loaded = self.loaded.since(&who.group);
        match self.shown.get_mut(&who.group) {
            Some(shown) => shown.on_success(scene, sent, who, &self.members, loaded),
            None => Ok(()),
        }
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
        let (number, id, group) = (sent.number, &who.member, &who.group);
        let member = self.members.entry(member_key(who, id)).or_default();
        let wrong = |why: &str| fired!("#{number}: {id} of {group} succeeds, but {why}");
        if let Some(silent) = silent
            && !scene.ledger.died_since(sent.at)
            && !matches!(body, GroupRequest::Leave { .. })
        {
            let session = member.session / MS;
            let silent = silent / MS;
            let why =
                format!("it was silent for {silent} ms with a session timeout of {session} ms");
            return wrong(&why);
        }
        if let Some((since, left, why)) = member.removed
            && sent.at > since
            && !excuses::tenure_ended_since(scene, left)
        {
            return wrong(why);
        }
        match body {
            GroupRequest::Leave { .. } => {
                let why = "it has left";
                member.removed.get_or_insert((scene.at, sent.at, why));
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
                return wrong("it never sent SyncGroup");
            }
            _ => {}
        }
        match body {
            GroupRequest::Sync { .. } | GroupRequest::Heartbeat { .. } => {
                self.check_generation(scene, sent, who)
            }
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
        let member = self.members.get(&member_key(who, &who.member));
        let Some(member) = member.filter(|it| !it.may_be_removed) else {
            return Ok(());
        };
        let joined_at = member.joined(who.generation).and_then(|it| it.sent_at);
        let joined_at = joined_at
            .filter(|at| !member.has_lost_request && !excuses::tenure_ended_since(scene, *at));
        let Some(success) = member.last_success.max(joined_at) else {
            return Ok(());
        };
        let lasts = member.session.min(member.rebalance);
        let is_corrupt = excuses::group_corrupted_since(scene, &who.group, success);
        require!(
            scene.at >= success + lasts || is_corrupt || sent.at < success,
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
    use crate::oracle::rig::{Rig, fires, passes};
    use crate::oracle::rig_groups::{join, joined, joining, leave, plan, static_member, sync, who};

    /// A group in which `a` has joined and synced.
    fn in_group() -> Rig<Membership> {
        let mut rig = Rig::new();
        passes(rig.form(&who("a", 3)));
        rig
    }

    #[test]
    fn member_that_left_is_rejected() {
        let mut rig = in_group();
        let a = who("a", 3);
        passes(rig.leave(&a));
        fires(rig.heartbeat(&a, 0), "it has left");
    }

    #[test]
    fn new_generation_restarts_a_static_members_session() {
        let after = |instance: bool| {
            let mut rig = Rig::<Membership>::new();
            let id = |who| match instance {
                true => static_member(who, "i"),
                false => who,
            };
            let a = id(who("a", 3));
            passes(rig.form(&a));
            rig.at += 900 * MS;
            let b = who("b", 4);
            passes(rig.join(&b, &["a", "b"]));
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
            rig.heartbeat(&who("a", 3), 0)
        };
        passes(after(900));
        fires(after(2_000), "was silent for 200");
    }

    #[test]
    fn static_id_has_one_owner() {
        let mut rig = Rig::<Membership>::new();
        let [a, b] = ["a", "b"].map(|id| static_member(who(id, 3), "i0"));
        passes(rig.join(&a, &["a"]));
        passes(rig.join(&b, &["b"]));
        fires(rig.heartbeat(&a, 0), "static id");
        passes(rig.heartbeat(&b, 0));
    }

    #[test]
    fn synced_member_stays_for_its_session() {
        let after = |ms: u64, dies: bool| {
            let mut rig = in_group();
            if dies {
                rig.restart(Death::PowerCut);
            }
            rig.at += ms * MS;
            rig.heartbeat(&who("a", 3), 25)
        };
        fires(after(100, false), "gets error 25");
        fires(after(100, true), "gets error 25");
        passes(after(1_000, false));
        let mut rig = in_group();
        rig.send(leave(&who("a", 3)));
        passes(rig.heartbeat(&who("a", 3), 25));
    }

    #[test]
    fn joined_member_stays_for_its_session() {
        let a = static_member(who("a", 3), "i0");
        let rejected_after =
            |mut rig: Rig<Membership>, meanwhile: &dyn Fn(&mut Rig<Membership>)| {
                passes(rig.join(&a, &["a"]));
                meanwhile(&mut rig);
                rig.fail_sync(&a, UNKNOWN_MEMBER_ID)
            };
        fires(rejected_after(Rig::new(), &|_| {}), "gets error 25");
        // A new coordinator does not know the unsynced generation.
        passes(rejected_after(Rig::new(), &|rig| rig.restart(Death::Kill)));
        // The session has expired.
        passes(rejected_after(Rig::new(), &|rig| rig.at += 1_000 * MS));
        // The generation is not new, so the session may have started long ago.
        passes(rejected_after(Rig::new(), &|rig| {
            passes(rig.join(&a, &["a"]))
        }));
        // A competing request may have taken the static id.
        let mut rig = Rig::new();
        rig.send(join(&static_member(who("", -1), "i0")));
        passes(rejected_after(rig, &|_| {}));
    }

    #[test]
    fn member_that_never_syncs_is_removed() {
        let after = |ms: u64, sends: bool, dies: bool| {
            let mut rig = Rig::<Membership>::new().running(joining());
            let a = who("a", 3);
            passes(rig.join(&a, &["a"]));
            if sends {
                rig.send(sync(&a, &plan("1", &[("a", 0)])));
            }
            if dies {
                rig.restart(Death::Kill);
            }
            for _ in 0..ms / 500 {
                rig.at += 500 * MS;
                passes(rig.heartbeat(&a, 22));
            }
            rig.heartbeat(&a, 0)
        };
        passes(after(1_500, false, false));
        passes(after(3_000, true, false));
        passes(after(3_000, false, true));
        fires(after(3_000, false, false), "never sent SyncGroup");
    }
}
