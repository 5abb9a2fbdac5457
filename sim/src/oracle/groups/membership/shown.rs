//! The members of a generation, from its leader's JoinGroup response, and the rules that apply
//! while their requests succeed.
//!
//! Member ids are unique. A listed member that succeeds with this generation number is therefore in
//! this generation, even if the group was removed and its numbers were reused.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::{Member, NAME};
use crate::history::groups::{GroupRequest, Who};
use crate::history::{Request, SentRequest};
use crate::oracle::groups::{MemberKey, member_key};
use crate::oracle::{Join, Scene, Verdict, excuses, fired};
use crate::script::{MS, Nanos};

#[derive(Clone, Debug)]
pub(super) struct Shown {
    generation: i32,
    members: BTreeSet<Arc<str>>,
    /// When the leader's request was sent. `at` is the time of the response.
    sent_at: Nanos,
    at: Nanos,
    /// Whether a member has synced, so that the generation survives a failover.
    stored: bool,
    /// A request that got a member id although the group was full, and the time of its response.
    admitted: Option<(u64, Nanos)>,
}

impl Shown {
    /// The generation in a leader's JoinGroup response.
    pub fn new(join: &Join<'_>, at: Nanos) -> Shown {
        let members = join.members.iter().map(|it| Arc::clone(&it.member));
        Shown {
            generation: join.generation,
            members: members.collect(),
            sent_at: join.sent.at,
            at,
            stored: false,
            admitted: None,
        }
    }

    /// Records a successful JoinGroup. The new member may have joined a later generation.
    pub fn joined(&mut self) {
        self.admitted = None;
    }

    /// Records a MEMBER_ID_REQUIRED response.
    pub fn on_member_id(&mut self, scene: &Scene<'_>, sent: &SentRequest) {
        let most = excuses::setting(scene, "group.max.size", u64::MAX);
        if self.members.len() as u64 >= most && sent.at > self.at {
            self.admitted.get_or_insert((sent.number, scene.at));
        }
    }

    /// Records a successful SyncGroup or Heartbeat, and checks that its generation may still exist.
    pub fn on_success(
        &mut self,
        scene: &Scene<'_>,
        sent: &SentRequest,
        who: &Who,
        members: &BTreeMap<MemberKey, Member>,
        loaded: Option<Nanos>,
    ) -> Verdict {
        if who.generation != self.generation || !self.members.contains(&who.member) {
            return Ok(());
        }
        self.stored |= matches!(sent.body, Request::Group(GroupRequest::Sync { .. }));
        let (number, generation, group) = (sent.number, self.generation, &who.group);
        let wrong =
            |why| fired!("#{number}: generation {generation} of {group} continues, but {why}");
        let ended = excuses::tenure_ended_since(scene, self.sent_at);
        if let Some((number, at)) = self.admitted
            && sent.at > at
            && !ended
        {
            let count = self.members.len();
            let why = format!("it has {count} members and #{number} got a new member id");
            return wrong(why);
        }
        let lost = excuses::undone_since(scene, self.sent_at)
            || excuses::lossy_since(scene, self.sent_at)
            || excuses::group_corrupted_since(scene, group, self.sent_at);
        let Some(loaded) = loaded.filter(|_| !ended || (self.stored && !lost)) else {
            return Ok(());
        };
        for id in self.members.iter().filter(|id| **id != who.member) {
            let Some(member) = members.get(&member_key(who, id)) else {
                continue;
            };
            let since = member.ended.max(self.at).max(loaded);
            if !member.may_be_removed && member.is_silent(scene, since, sent.at) {
                let (silent, session) = ((sent.at - member.ended) / MS, member.session / MS);
                let why = format!(
                    "its member {id} was silent for {silent} ms with a session timeout of {session} ms"
                );
                return wrong(why);
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::super::Membership;
    use crate::history::Death;
    use crate::oracle::rig::{Rig, fires, passes};
    use crate::oracle::rig_groups::{join, joined, plan, required, who};
    use crate::script::MS;

    /// A generation of `a` and `b` with leader `a`, in which both have synced.
    fn two(mut rig: Rig<Membership>) -> Rig<Membership> {
        let all = plan("1", &[("a", 0), ("b", 1)]);
        let (a, b) = (who("a", 3), who("b", 3));
        passes(rig.join(&b, &[]));
        passes(rig.join(&a, &["a", "b"]));
        passes(rig.sync(&a, &all));
        passes(rig.sync(&b, &all));
        rig
    }

    #[test]
    fn full_group_assigns_no_member_id() {
        let of = |most: &str| {
            let mut rig = two(Rig::with("group.max.size", most));
            passes(rig.exchange(join(&who("", -1)), &required("c")));
            rig
        };
        let a = who("a", 3);
        passes(of("3").heartbeat(&a, 0));
        passes(of("2").heartbeat(&a, 27));
        fires(of("2").heartbeat(&a, 0), "has 2 members");
        // The new member may have started another generation.
        let mut rig = of("2");
        passes(rig.exchange(join(&a), &joined(&who("a", 4), &[])));
        passes(rig.heartbeat(&who("a", 4), 0));
        // A different coordinator assigned the id.
        let mut rig = two(Rig::with("group.max.size", "2"));
        rig.restart(Death::Kill);
        passes(rig.exchange(join(&who("", -1)), &required("c")));
        passes(rig.heartbeat(&a, 0));
    }

    #[test]
    fn generation_ends_when_a_session_expires() {
        let after = |ms: u64, dies: bool, alive: bool| {
            let mut rig = two(Rig::new());
            let (a, b) = (who("a", 3), who("b", 3));
            if dies {
                rig.restart(Death::PowerCut);
                // This shows that the coordinator has loaded the group.
                passes(rig.heartbeat(&a, 22));
            }
            for _ in 0..ms / 400 {
                rig.at += 400 * MS;
                passes(rig.heartbeat(&a, 22));
                if alive {
                    passes(rig.heartbeat(&b, 0));
                }
            }
            rig.heartbeat(&a, 0)
        };
        passes(after(800, false, false));
        passes(after(800, true, false));
        passes(after(2_000, true, true));
        fires(after(2_000, false, false), "its member b was silent");
        fires(after(2_000, true, false), "its member b was silent");
    }
}
