//! No two members of a generation own the same partition. Each member receives the assignment that
//! the generation's leader sent for it, and all come from one SyncGroup request. A static member
//! receives the assignment of its predecessor.

use std::collections::BTreeMap;
use std::iter::once;
use std::sync::Arc;

use bytes::Bytes;

use super::{MemberKey, member_key};
use crate::history::groups::{Assignment, GroupRequest, GroupResponse, Owned, Who};
use crate::history::{Reply, Request, Seen};
use crate::oracle::groups::forgotten::Forgotten;
use crate::oracle::{Join, Oracle, Scene, Verdict, fired};
use crate::script::Nanos;

/// A group and a generation.
type GenerationKey = (Arc<str>, i32);
/// The assignments of one SyncGroup request, by member id.
type Plan = BTreeMap<Arc<str>, Bytes>;
/// The static id of each member, by group and member id.
type Instances = BTreeMap<MemberKey, Arc<str>>;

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
                let key = (Arc::clone(&who.group), who.generation);
                let plan = assignments.iter().cloned().collect();
                self.plans.entry(key).or_default().push(plan);
            }
            Seen::Responded(sent, Reply::Group(GroupResponse::Sync { error, assignment }))
                if let (Request::Group(GroupRequest::Sync { who, .. }), 0) =
                    (&sent.body, error) =>
            {
                return self.synced(scene, sent.number, who, assignment);
            }
            seen if let Some(join) = Join::of(seen) => {
                let others = join.members.iter().map(|it| (&it.member, &it.instance));
                for (member, instance) in once((join.member, &join.who.instance)).chain(others) {
                    let key = member_key(join.who, member);
                    self.instances.extend(instance.clone().map(|it| (key, it)));
                }
            }
            _ => {}
        }
        Ok(())
    }
}

impl Ownership {
    fn synced(&mut self, scene: &Scene<'_>, number: u64, who: &Who, bytes: &Bytes) -> Verdict {
        let of = (Arc::clone(&who.group), who.generation);
        let (member, group, generation) = (&who.member, &who.group, who.generation);
        let wrong =
            |what: &str| fired!("#{number}: {member} of {group} in generation {generation} {what}");
        let holder = who.instance.as_ref().unwrap_or(&who.member);
        let instances = &self.instances;
        // A generation that no leader has synced, stored after a lost one, keeps the earlier
        // assignments.
        let is_synced = self.plans.contains_key(&of);
        let from = (Arc::clone(group), if is_synced { generation } else { 0 });
        let plans = self.plans.range(from..=of.clone()).flat_map(|(_, it)| it);
        let fits = |plan: &Plan| {
            let mut own = plan
                .iter()
                .filter(|(member, _)| is_own_id(instances, who, member))
                .peekable();
            match own.peek() {
                None => bytes.is_empty(),
                Some(_) => own.any(|(_, part)| part == bytes),
            }
        };
        if !plans.clone().any(fits) {
            let plans = plans.count();
            return wrong(&format!(
                "received {:?}, which is in none of the {plans} plans that leaders sent",
                Assignment::read(bytes)
            ));
        }
        let assignment = Assignment::read(bytes).unwrap_or_default();
        if bytes.is_empty() {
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
            let may_have_reset = self.forgotten.may_have_reset(scene, group, received.at);
            if !may_have_reset && scene.fault_log.flush_on_ack {
                return wrong("received a different plan than the rest of its generation");
            }
            *received = first();
        }
        for owned in assignment.owned {
            let owner = received.owners.entry(owned.clone());
            let owner = owner.or_insert_with(|| Arc::clone(holder));
            if owner != holder {
                return wrong(&format!("received {owned:?}, which is {owner}'s"));
            }
        }
        Ok(())
    }
}

/// Whether a member id is that of `who`, or of a predecessor with its static id.
fn is_own_id(instances: &Instances, who: &Who, member: &Arc<str>) -> bool {
    let known = instances.get(&member_key(who, member));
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
    use crate::oracle::rig_groups::{Plan, plan, static_member, sync, synced, who};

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
        passes(rig.sync(&a, &both));
        passes(rig.follow(&b, &both, "b"));
        fires(rig.follow(&b, &both, "a"), UNPLANNED);
    }

    #[test]
    fn earlier_generations_assignment_is_rejected() {
        let mut rig = Rig::<Ownership>::new();
        let old = plan("1", &[("a", 0), ("b", 1)]);
        passes(rig.sync(&who("a", 3), &old));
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
        passes(rig.sync(&who("i01-y", 3), &both));
        let again = static_member(who("i0-z", 3), "i0");
        passes(rig.follow(&again, &both, "i0-x"));
        let other = static_member(who("i1-z", 3), "i1");
        fires(rig.follow(&other, &both, "i0-x"), UNPLANNED);
        fires(rig.follow(&again, &both, "i01-y"), UNPLANNED);
    }

    #[test]
    fn generation_has_one_plan() {
        let mut rig = Rig::<Ownership>::new();
        let one = plan("1", &[("a", 0), ("b", 1)]);
        let other = plan("2", &[("a", 1), ("b", 0)]);
        passes(rig.sync(&who("a", 3), &one));
        rig.send(sync(&who("a", 3), &other));
        fires(rig.follow(&who("b", 3), &other, "b"), "a different plan");
    }

    #[test]
    fn partition_has_one_owner() {
        let mut rig = Rig::<Ownership>::new();
        let both = plan("1", &[("a", 0), ("b", 0)]);
        passes(rig.sync(&who("a", 3), &both));
        fires(rig.follow(&who("b", 3), &both, "b"), "which is a's");
    }
}
