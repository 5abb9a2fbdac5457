//! No two members of a generation own the same partition. Each member receives the assignment that
//! the generation's leader sent for it, and all come from one SyncGroup request. A static member
//! receives the assignment of its predecessor.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;

use crate::history::groups::{Assignment, GroupRequest, GroupResponse, Owned, Who};
use crate::history::{Reply, Request, Seen};
use crate::oracle::groups::forgotten::Forgotten;
use crate::oracle::{Oracle, Scene, Verdict, fired};
use crate::script::Nanos;

/// A group and a generation.
type GenerationKey = (Arc<str>, i32);
/// The assignments of one SyncGroup request, by member id.
type Plan = BTreeMap<Arc<str>, Bytes>;
/// The static id of each member, by group and member id.
type Instances = BTreeMap<(Arc<str>, Arc<str>), Arc<str>>;

#[derive(Clone, Debug, Default)]
pub struct Ownership {
    /// The assignments that leaders have sent.
    plans: BTreeMap<GenerationKey, Vec<Plan>>,
    /// The assignments that members have received.
    received: BTreeMap<GenerationKey, Received>,
    instances: Instances,
    forgotten: Forgotten,
}

#[derive(Clone, Debug)]
struct Received {
    /// When the first member received its assignment.
    at: Nanos,
    /// The plans that agree with all assignments so far.
    plans: Vec<Plan>,
    /// The owner of each partition: its static id, or else its member id.
    owners: BTreeMap<Owned, Arc<str>>,
}

const NAME: &str = "ownership";

impl Oracle for Ownership {
    fn see(&mut self, scene: &Scene<'_>, seen: &Seen<'_>) -> Verdict {
        self.forgotten.see(scene, seen);
        match seen {
            Seen::SentRequest(sent)
                if let Request::Group(GroupRequest::Sync { who, assignments }) = &sent.body
                    && !assignments.is_empty() =>
            {
                let plans = self.plans.entry((Arc::clone(&who.group), who.generation));
                plans
                    .or_default()
                    .push(assignments.iter().cloned().collect());
            }
            Seen::Responded(sent, Reply::Group(reply)) if let Request::Group(body) = &sent.body => {
                return self.on_response(scene, sent.number, body, reply);
            }
            _ => {}
        }
        Ok(())
    }
}

impl Ownership {
    fn on_response(
        &mut self,
        scene: &Scene<'_>,
        number: u64,
        body: &GroupRequest,
        reply: &GroupResponse,
    ) -> Verdict {
        match (body, reply) {
            (
                GroupRequest::Join { who, .. },
                GroupResponse::Join {
                    member, members, ..
                },
            ) => {
                let others = members.iter().map(|it| (&it.member, &it.instance));
                for (member, instance) in [(member, &who.instance)].into_iter().chain(others) {
                    let of = (Arc::clone(&who.group), Arc::clone(member));
                    self.instances.extend(instance.clone().map(|it| (of, it)));
                }
                Ok(())
            }
            (
                GroupRequest::Sync { who, .. },
                GroupResponse::Sync {
                    error: 0,
                    assignment,
                },
            ) => self.synced(scene, number, who, assignment),
            _ => Ok(()),
        }
    }

    fn synced(&mut self, scene: &Scene<'_>, number: u64, who: &Who, given: &Bytes) -> Verdict {
        let of = (Arc::clone(&who.group), who.generation);
        let wrong = |what: String| {
            fired!(
                "#{number}: {} of {} in generation {} {what}",
                who.member,
                who.group,
                who.generation
            )
        };
        let holder = who.instance.as_ref().unwrap_or(&who.member);
        let instances = &self.instances;
        // A generation that no leader has synced, stored after a lost one, keeps the earlier
        // assignments.
        let own = self.plans.contains_key(&of);
        let from = (Arc::clone(&who.group), if own { who.generation } else { 0 });
        let plans = self
            .plans
            .range(from..=of.clone())
            .flat_map(|(_, plans)| plans);
        let fits = |plan: &Plan| {
            let mut meant = plan
                .iter()
                .filter(|(member, _)| is_own_id(instances, who, member))
                .peekable();
            match meant.peek() {
                None => given.is_empty(),
                Some(_) => meant.any(|(_, bytes)| bytes == given),
            }
        };
        if !plans.clone().any(fits) {
            let plans = plans.count();
            return wrong(format!(
                "received {:?}, which is in none of the {plans} plans that leaders sent",
                Assignment::read(given)
            ));
        }
        let assignment = Assignment::read(given).unwrap_or_default();
        if given.is_empty() {
            return Ok(());
        }
        let first = || Received {
            at: scene.at,
            plans: plans.clone().filter(|it| fits(it)).cloned().collect(),
            owners: BTreeMap::new(),
        };
        let received = self.received.entry(of).or_insert_with(first);
        received.plans.retain(fits);
        if received.plans.is_empty() {
            let reset = self
                .forgotten
                .may_have_reset(scene, &who.group, received.at)
                || !scene.fault_log.flush_on_ack;
            if !reset {
                let what = "received a different plan than the rest of its generation".to_owned();
                return wrong(what);
            }
            *received = first();
        }
        for owned in assignment.owned {
            let owner = received
                .owners
                .entry(owned.clone())
                .or_insert_with(|| Arc::clone(holder));
            if owner != holder {
                let what = format!("received {owned:?}, which is {owner}'s");
                return wrong(what);
            }
        }
        Ok(())
    }
}

/// Whether a member id is that of `who`, or of a predecessor with its static id.
fn is_own_id(instances: &Instances, who: &Who, member: &Arc<str>) -> bool {
    let known = instances.get(&(Arc::clone(&who.group), Arc::clone(member)));
    let has =
        |instance: &Arc<str>| known.map_or_else(|| is_named(member, instance), |it| it == instance);
    *member == who.member || who.instance.as_ref().is_some_and(has)
}

/// Whether a member id belongs to this static id, which is its prefix as in Kafka.
fn is_named(member: &str, instance: &str) -> bool {
    let rest = member.strip_prefix(instance);
    rest.is_some_and(|rest| rest.starts_with('-'))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::oracle::rig::{Rig, fires, passes};
    use crate::oracle::rig_groups::{Plan, fixed, plan, sync, synced, who};

    impl Rig<Ownership> {
        /// Sends a follower's SyncGroup, and receives the part of the plan for `member`.
        fn follow(&mut self, who: &Who, plan: &Plan, member: &str) -> Verdict {
            self.exchange(sync(who, &[]), &synced(plan, member))
        }
    }

    const UNPLANNED: &str = "in none of the 1 plans";

    #[test]
    fn member_receives_its_leaders_assignment() {
        let mut rig = Rig::<Ownership>::new();
        let (a, b) = (who("a", 3), who("b", 3));
        let both = plan("1", &[("a", 0), ("b", 1)]);
        passes(rig.exchange(sync(&a, &both), &synced(&both, "a")));
        passes(rig.follow(&b, &both, "b"));
        fires(rig.follow(&b, &both, "a"), UNPLANNED);
    }

    #[test]
    fn earlier_generations_assignment_is_rejected() {
        let mut rig = Rig::<Ownership>::new();
        let old = plan("1", &[("a", 0), ("b", 1)]);
        passes(rig.exchange(sync(&who("a", 3), &old), &synced(&old, "a")));
        let new = plan("2", &[("a", 1), ("b", 0)]);
        rig.send(sync(&who("a", 4), &new));
        fires(rig.follow(&who("b", 4), &old, "b"), UNPLANNED);
    }

    #[test]
    fn static_member_inherits_its_predecessors_assignment() {
        let mut rig = Rig::<Ownership>::new();
        // The leader's version has no static ids, and the predecessor's JoinGroup response was
        // lost.
        let both = plan("1", &[("i0-x", 0), ("i01-y", 1)]);
        passes(rig.exchange(sync(&who("i01-y", 3), &both), &synced(&both, "i01-y")));
        let again = fixed(who("i0-z", 3), "i0");
        passes(rig.follow(&again, &both, "i0-x"));
        let other = fixed(who("i1-z", 3), "i1");
        fires(rig.follow(&other, &both, "i0-x"), UNPLANNED);
        fires(rig.follow(&again, &both, "i01-y"), UNPLANNED);
    }

    #[test]
    fn generation_has_one_plan() {
        let mut rig = Rig::<Ownership>::new();
        let one = plan("1", &[("a", 0), ("b", 1)]);
        let other = plan("2", &[("a", 1), ("b", 0)]);
        passes(rig.exchange(sync(&who("a", 3), &one), &synced(&one, "a")));
        rig.send(sync(&who("a", 3), &other));
        fires(rig.follow(&who("b", 3), &other, "b"), "a different plan");
    }

    #[test]
    fn partition_has_one_owner() {
        let mut rig = Rig::<Ownership>::new();
        let both = plan("1", &[("a", 0), ("b", 0)]);
        passes(rig.exchange(sync(&who("a", 3), &both), &synced(&both, "a")));
        fires(rig.follow(&who("b", 3), &both, "b"), "which is a's");
    }
}
