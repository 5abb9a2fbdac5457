//! The members of a generation, from its leader's JoinGroup response, and the rules that apply
//! while their requests succeed.
//!
//! Member ids are unique. A listed member that succeeds with this generation number is therefore in
//! this generation, even if the group was removed and its numbers were reused.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::{Member, MemberKey};
use crate::history::SentRequest;
use crate::history::groups::MemberDescription;
use crate::oracle::{Scene, excuses};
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
    let_in: Option<(u64, Nanos)>,
}

impl Shown {
    /// The generation in a leader's JoinGroup response.
    pub fn new(generation: i32, sent_at: Nanos, at: Nanos, members: &[MemberDescription]) -> Shown {
        let members = members.iter().map(|shown| Arc::clone(&shown.member));
        Shown {
            generation,
            members: members.collect(),
            sent_at,
            at,
            stored: false,
            let_in: None,
        }
    }

    /// Whether it has this number.
    pub fn is_of(&self, generation: i32) -> bool {
        self.generation == generation
    }

    /// Records a successful JoinGroup. The new member may have joined a later generation.
    pub fn joined(&mut self) {
        self.let_in = None;
    }

    /// Records a successful SyncGroup.
    pub fn synced(&mut self, by: &Arc<str>) {
        self.stored |= self.members.contains(by);
    }

    /// Records a MEMBER_ID_REQUIRED response.
    pub fn on_member_id(&mut self, scene: &Scene<'_>, sent: &SentRequest) {
        let most = excuses::setting(scene, "group.max.size", u64::MAX);
        if self.members.len() as u64 >= most && sent.at > self.at {
            self.let_in.get_or_insert((sent.number, scene.at));
        }
    }

    /// Checks that the generation may still exist when a member's request succeeds in it.
    pub fn check(
        &self,
        scene: &Scene<'_>,
        sent: &SentRequest,
        (group, by): &MemberKey,
        members: &BTreeMap<MemberKey, Member>,
        loaded: Option<Nanos>,
    ) -> Result<(), String> {
        if !self.members.contains(by) {
            return Ok(());
        }
        let name = |why: String| {
            let (number, generation) = (sent.number, self.generation);
            format!("#{number}: generation {generation} of {group} continues, but {why}")
        };
        let ended = excuses::tenure_ended_since(scene, self.sent_at);
        if let Some((number, at)) = self.let_in
            && sent.at > at
            && !ended
        {
            let many = self.members.len();
            let why = format!("it has {many} members and #{number} got a new member id");
            return Err(name(why));
        }
        let lost = excuses::undone_since(scene, self.sent_at)
            || excuses::lossy_since(scene, self.sent_at)
            || excuses::group_corrupted_since(scene, group, self.sent_at);
        let Some(loaded) = loaded.filter(|_| !ended || (self.stored && !lost)) else {
            return Ok(());
        };
        for id in self.members.iter().filter(|id| *id != by) {
            let Some(member) = members.get(&(Arc::clone(group), Arc::clone(id))) else {
                continue;
            };
            let since = member.ended.max(self.at).max(loaded);
            if !member.may_be_removed && member.is_silent(scene, since, sent.at) {
                let (silent, session) = ((sent.at - member.ended) / MS, member.session / MS);
                let why = format!(
                    "its member {id} was silent for {silent} ms with a session timeout of {session} ms"
                );
                return Err(name(why));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {

    use super::super::Membership;
    use crate::history::{Death, Request};
    use crate::oracle::rig::{Rig, fires, passes};
    use crate::oracle::rig_groups::{
        heard, heartbeat, join, joined, plan, required, sync, synced, who,
    };
    use crate::script::MS;

    /// A generation of `a` and `b` with leader `a`, in which both have synced.
    fn two(settings: &[(&str, &str)]) -> Rig<Membership> {
        let mut rig = Rig::new();
        for (name, value) in settings {
            rig.set(name, value);
        }
        let all = plan("1", &[("a", 0), ("b", 1)]);
        let (a, b) = (who("a", 3), who("b", 3));
        passes(rig.exchange(join(&b), &joined(&b, &[])));
        passes(rig.exchange(join(&a), &joined(&a, &["a", "b"])));
        passes(rig.exchange(sync(&a, &all), &synced(&all, "a")));
        passes(rig.exchange(sync(&b, &all), &synced(&all, "b")));
        rig
    }

    fn join_without_id() -> Request {
        join(&who("", -1))
    }

    #[test]
    fn full_group_assigns_no_member_id() {
        let of = |most: &str| {
            let mut rig = two(&[("group.max.size", most)]);
            passes(rig.exchange(join_without_id(), &required("c")));
            rig
        };
        let a = who("a", 3);
        passes(of("3").exchange(heartbeat(&a), &heard(0)));
        passes(of("2").exchange(heartbeat(&a), &heard(27)));
        fires(of("2").exchange(heartbeat(&a), &heard(0)), "has 2 members");
        // The new member may have started another generation.
        let mut rig = of("2");
        passes(rig.exchange(join(&a), &joined(&who("a", 4), &[])));
        passes(rig.exchange(heartbeat(&who("a", 4)), &heard(0)));
        // A different coordinator assigned the id.
        let mut rig = two(&[("group.max.size", "2")]);
        rig.restart(Death::Kill);
        passes(rig.exchange(join_without_id(), &required("c")));
        passes(rig.exchange(heartbeat(&a), &heard(0)));
    }

    #[test]
    fn generation_ends_when_a_session_expires() {
        let after = |ms: u64, dies: bool, alive: bool| {
            let mut rig = two(&[]);
            let (a, b) = (who("a", 3), who("b", 3));
            if dies {
                rig.restart(Death::PowerCut);
                // This shows that the coordinator has loaded the group.
                passes(rig.exchange(heartbeat(&a), &heard(22)));
            }
            for _ in 0..ms / 400 {
                rig.at += 400 * MS;
                passes(rig.exchange(heartbeat(&a), &heard(22)));
                if alive {
                    passes(rig.exchange(heartbeat(&b), &heard(0)));
                }
            }
            rig.exchange(heartbeat(&a), &heard(0))
        };
        passes(after(800, false, false));
        passes(after(800, true, false));
        passes(after(2_000, true, true));
        fires(after(2_000, false, false), "its member b was silent");
        fires(after(2_000, true, false), "its member b was silent");
    }
}
