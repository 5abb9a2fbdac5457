//! Decides whether a coordinator may have removed a group, so that its generations restart. That
//! requires a moment with no members and no offsets, which responses can rule out:
//!
//! - An offset exists from its acknowledgement until it may expire, unless the deletion of the
//!   offset or its topic was requested.
//! - A member exists for one session timeout from its last successful request, unless it sent
//!   LeaveGroup. Until it has synced, it is lost with its coordinator. A static member may be
//!   replaced, and proves nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::history::groups::{GroupRequest, GroupResponse};
use crate::history::{Reply, Request, Seen, SentRequest};
use crate::oracle::{Join, Scene, excuses};
use crate::script::Nanos;

/// The members and offsets that are known to exist.
#[derive(Clone, Debug, Default)]
pub(crate) struct Forgotten {
    groups: BTreeMap<Arc<str>, Group>,
}

#[derive(Clone, Debug, Default)]
struct Group {
    /// By topic and partition.
    commits: BTreeMap<(Arc<str>, i32), StoredOffset>,
    /// Whether DeleteGroups was sent. It may take effect at any later time.
    may_be_deleted: bool,
    /// The offsets whose deletion was requested. That may take effect at any later time.
    delete_requested: BTreeSet<(Arc<str>, i32)>,
    members: BTreeMap<Arc<str>, Member>,
    /// Since when the group has always had a member.
    since: Option<Nanos>,
}

/// Since when a partition has always had an offset, and when the newest was sent and acknowledged.
#[derive(Clone, Copy, Debug)]
struct StoredOffset {
    since: Nanos,
    sent_at: Nanos,
    at: Nanos,
}

#[derive(Clone, Copy, Debug, Default)]
struct Member {
    /// How long it stays a member without a request.
    lasts: Nanos,
    /// When its last successful request was sent.
    sent_at: Nanos,
    /// Whether it has synced, so that the next coordinator knows it.
    stored: bool,
    /// Whether it has sent LeaveGroup.
    leaves: bool,
}

impl Member {
    fn is_in(&self, scene: &Scene<'_>) -> bool {
        let known = self.stored || !excuses::tenure_ended_since(scene, self.sent_at);
        known && !self.leaves && self.sent_at + self.lasts > scene.at
    }
}

impl Forgotten {
    /// Records an event.
    pub fn see(&mut self, scene: &Scene<'_>, seen: &Seen<'_>) {
        match seen {
            Seen::SentRequest(sent) if let Request::Group(body) = &sent.body => {
                self.on_request(body)
            }
            seen if let Some(join) = Join::successful(seen)
                && join.who.instance.is_none() =>
            {
                let lasts = excuses::timeout(join.session_ms.min(join.rebalance_ms));
                let group = self.group(&join.who.group);
                group.on_success(scene, join.sent, join.member, Some(lasts));
            }
            Seen::Responded(sent, Reply::Group(reply)) => self.on_response(scene, sent, reply),
            _ => {}
        }
    }

    /// Whether this group may have been removed since then.
    pub fn since(&self, scene: &Scene<'_>, group: &Arc<str>, since: Nanos) -> bool {
        let known = self.groups.get(group);
        let may_have_expired = excuses::may_have_checked_expiry(scene)
            && !known.is_some_and(|known| known.has_existed_since(scene, group, since));
        may_have_expired || known.is_some_and(|known| known.may_be_deleted)
    }

    /// Whether the group's generations may have restarted since then.
    pub fn may_have_reset(&self, scene: &Scene<'_>, group: &Arc<str>, since: Nanos) -> bool {
        self.since(scene, group, since) || excuses::group_corrupted_since(scene, group, since)
    }

    fn group(&mut self, name: &Arc<str>) -> &mut Group {
        self.groups.entry(Arc::clone(name)).or_default()
    }

    fn on_request(&mut self, body: &GroupRequest) {
        match body {
            GroupRequest::Leave { who } => {
                let members = &mut self.group(&who.group).members;
                members.entry(Arc::clone(&who.member)).or_default().leaves = true;
            }
            GroupRequest::Delete { group } => self.group(group).may_be_deleted = true,
            GroupRequest::DeleteOffsets { group, parts } => {
                let parts = parts.iter().map(|it| (Arc::clone(&it.topic), it.index));
                self.group(group).delete_requested.extend(parts);
            }
            _ => {}
        }
    }

    fn on_response(&mut self, scene: &Scene<'_>, sent: &SentRequest, reply: &GroupResponse) {
        let Request::Group(body) = &sent.body else {
            return;
        };
        match (body, reply) {
            (GroupRequest::Sync { who, .. }, GroupResponse::Sync { error: 0, .. })
                if who.instance.is_none() =>
            {
                let group = self.group(&who.group);
                group.on_success(scene, sent, &who.member, None);
            }
            (GroupRequest::Commit { who, parts }, GroupResponse::Commit { parts: results }) => {
                for (named, _) in results.iter().filter(|(_, error)| *error == 0) {
                    if parts.iter().any(|(of, _)| of == named) {
                        let of = (Arc::clone(&named.topic), named.index);
                        self.group(&who.group).committed(scene, sent, of);
                    }
                }
            }
            _ => {}
        }
    }
}

impl Group {
    /// Records an acknowledged commit.
    fn committed(&mut self, scene: &Scene<'_>, sent: &SentRequest, of: (Arc<str>, i32)) {
        let (sent_at, at) = (sent.at, scene.at);
        let before = self.commits.get(&of);
        let before = before.filter(|stored| !stored.may_have_expired(scene));
        let since = before.map_or(at, |stored| stored.since);
        self.commits.insert(of, StoredOffset { since, sent_at, at });
    }

    /// Records a successful JoinGroup, which has the timeout `lasts`, or SyncGroup.
    fn on_success(
        &mut self,
        scene: &Scene<'_>,
        sent: &SentRequest,
        id: &Arc<str>,
        lasts: Option<Nanos>,
    ) {
        let was_in = self.members.values().any(|member| member.is_in(scene));
        let member = self.members.entry(Arc::clone(id)).or_default();
        member.sent_at = sent.at;
        member.lasts = lasts.unwrap_or(member.lasts);
        member.stored = lasts.is_none() && !excuses::lossy_since(scene, sent.at);
        if !was_in || self.since.is_none() {
            self.since = Some(scene.at);
        }
    }

    /// Whether the group has always had a member or an offset since then.
    fn has_existed_since(&self, scene: &Scene<'_>, name: &str, since: Nanos) -> bool {
        let is_intact_since = |from: Nanos| {
            from <= since
                && !excuses::group_corrupted_since(scene, name, from)
                && !excuses::lossy_since(scene, from)
        };
        let topics = &scene.ledger.topics;
        let may_be_deleted = |topic: &Arc<str>| {
            let mut same = topics.values().filter(|known| known.name == *topic);
            scene.ledger.ambiguous.contains(topic) || same.any(|known| known.delete_sent.is_some())
        };
        let mut commits = self.commits.iter();
        let committed = commits.any(|(of, stored)| {
            is_intact_since(stored.since)
                && !self.delete_requested.contains(of)
                && !may_be_deleted(&of.0)
                && !stored.may_have_expired(scene)
        });
        let is_in = || self.members.values().any(|member| member.is_in(scene));
        committed || (self.since.is_some_and(is_intact_since) && is_in())
    }
}

impl StoredOffset {
    fn may_have_expired(&self, scene: &Scene<'_>) -> bool {
        excuses::may_have_expired(scene, self.sent_at, self.at, scene.at)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::Death;
    use crate::oracle::rig::{Rig, passes};
    use crate::oracle::rig_groups::{part, plan, who};
    use crate::oracle::{Oracle, Verdict};
    use crate::script::MS;

    /// An oracle that only records events.
    #[derive(Default)]
    struct Watcher(Forgotten);

    impl Oracle for Watcher {
        fn see(&mut self, scene: &Scene<'_>, seen: &Seen<'_>) -> Verdict {
            self.0.see(scene, seen);
            Ok(())
        }
    }

    /// A coordinator that checks for expired groups every millisecond.
    fn rig() -> Rig<Watcher> {
        Rig::with("offsets.retention.check.interval.ms", "1")
    }

    #[track_caller]
    fn assert_may_be_removed(rig: &mut Rig<Watcher>, since: Nanos, expected: bool) {
        rig.check(None, |watcher, scene| {
            assert_eq!(watcher.0.since(scene, &Arc::from("g1"), since), expected);
        });
    }

    #[test]
    fn group_with_an_offset_is_not_removed() {
        let mut rig = rig();
        let standalone = who("", -1);
        passes(rig.commit(&standalone, 7, "x", 0));
        let then = rig.at;
        rig.at += 10_000 * MS;
        assert_may_be_removed(&mut rig, then, false);
        assert_may_be_removed(&mut rig, then - 1, true);
        // A requested deletion ends that guarantee.
        rig.send(Request::Group(GroupRequest::DeleteOffsets {
            group: Arc::from("g1"),
            parts: vec![part()],
        }));
        assert_may_be_removed(&mut rig, then, true);
    }

    #[test]
    fn group_whose_offset_may_have_expired_may_be_removed() {
        let mut rig = rig();
        rig.set("offsets.retention.minutes", "1");
        rig.set("offsets.retention.absent.groups", "0");
        passes(rig.commit(&who("", -1), 7, "x", 0));
        let then = rig.at;
        rig.at += 50_000 * MS;
        assert_may_be_removed(&mut rig, then, false);
        rig.at += 20_000 * MS;
        assert_may_be_removed(&mut rig, then, true);
    }

    #[test]
    fn group_with_a_member_is_not_removed() {
        let mut rig = rig();
        let (a, all) = (who("a", 3), plan("1", &[("a", 0)]));
        passes(rig.join(&a, &["a"]));
        let then = rig.at;
        assert_may_be_removed(&mut rig, then, false);
        passes(rig.sync(&a, &all));
        // The next coordinator also knows the member.
        rig.restart(Death::Kill);
        rig.at += 500 * MS;
        assert_may_be_removed(&mut rig, then, false);
        let before = rig.at;
        rig.at += 1_000 * MS;
        assert_may_be_removed(&mut rig, then, true);
        // A member that joins after a gap does not cover the gap.
        passes(rig.join(&a, &["a"]));
        assert_may_be_removed(&mut rig, before, true);
        let again = rig.at;
        assert_may_be_removed(&mut rig, again, false);
        passes(rig.leave(&a));
        assert_may_be_removed(&mut rig, again, true);
    }
}
