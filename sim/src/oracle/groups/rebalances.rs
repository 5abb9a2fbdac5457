//! Checks the duration of a rebalance and the size of its generation.
//!
//! - A JoinGroup or SyncGroup that is alone on its connection completes within the group's longest
//!   timeout or the initial delay, plus the worst-case latencies, counted from the last fault.
//! - A generation has at most `group.max.size` members, and no static id twice. Static members that
//!   have not rejoined do not count, although they stay until their sessions expire.
//! - The first generation starts at least `group.initial.rebalance.delay.ms` after the first join.
//! - Once faults have stopped and dead members have expired, a join waits only for live members.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::history::groups::{GroupRequest, GroupResponse, MemberDescription};
use crate::history::{Reply, Request, Seen, SentRequest};
use crate::oracle::excuses::{Pipelines, has_small_memory_pool, turns};
use crate::oracle::{Oracle, Scene, Verdict, excuses, fired, require};
use crate::readers::on_disk;
use crate::script::{MS, Nanos, Operation, SECOND};

/// The size of a member's subscription or assignment with its framing, in bytes.
const MEMBER_BYTES: u64 = 600;

/// Dead members have expired this many of the longest timeouts after the faults.
const EXPIRY_TIMEOUTS: u64 = 2;

/// A live member sends a heartbeat within this many thirds of its session timeout.
const HEARTBEAT_THIRDS: u64 = 2;

#[derive(Clone, Debug, Default)]
pub struct Rebalances {
    ready: Nanos,
    pipelines: Pipelines,
    /// The time of each group's first join, and the shortest rebalance timeout since.
    first: BTreeMap<Arc<str>, (Nanos, Nanos)>,
    /// The time of each static id's last join.
    sent: BTreeMap<(Arc<str>, Arc<str>), Nanos>,
    /// Each group's newest generation, and when it and its predecessor were first reported.
    reported: BTreeMap<Arc<str>, Generation>,
    /// The groups that have had a generation.
    begun: BTreeSet<Arc<str>>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Generation {
    generation: i32,
    at: Nanos,
    before: Nanos,
}

const NAME: &str = "rebalances";

impl Oracle for Rebalances {
    fn see(&mut self, scene: &Scene<'_>, seen: &Seen<'_>) -> Verdict {
        match seen {
            Seen::Ready { .. } => self.ready = scene.at,
            Seen::SentRequest(sent) => self.on_request(scene, sent),
            Seen::Lost(sent) => return self.ended(scene, sent),
            Seen::Responded(sent, reply) => {
                self.ended(scene, sent)?;
                if let Reply::Group(reply) = reply {
                    return self.on_response(scene, sent, reply);
                }
            }
            _ => {}
        }
        Ok(())
    }
}

/// The group whose rebalance a request waits for.
fn waits_for(sent: &SentRequest) -> Option<&Arc<str>> {
    match &sent.body {
        Request::Group(GroupRequest::Join { who, .. } | GroupRequest::Sync { who, .. }) => {
            Some(&who.group)
        }
        _ => None,
    }
}

impl Rebalances {
    fn on_request(&mut self, scene: &Scene<'_>, sent: &SentRequest) {
        let joins = |op: &Operation| matches!(op, Operation::JoinGroup { .. });
        if !scene.script.operations().any(joins) && scene.script.applications.is_empty() {
            return;
        }
        self.pipelines.on_sent(sent);
        if let Request::Group(GroupRequest::Join {
            who, rebalance_ms, ..
        }) = &sent.body
        {
            let patience = u64::from(rebalance_ms.unsigned_abs()) * MS;
            let first = self.first.entry(Arc::clone(&who.group));
            let (_, least) = first.or_insert((scene.at, patience));
            *least = patience.min(*least);
            if let Some(instance) = &who.instance {
                let place = (Arc::clone(&who.group), Arc::clone(instance));
                self.sent.insert(place, scene.at);
            }
        }
    }

    /// Checks that a request has completed in time.
    fn ended(&mut self, scene: &Scene<'_>, sent: &SentRequest) -> Verdict {
        let alone = self.pipelines.on_ended(sent);
        let Some(group) = waits_for(sent).filter(|_| alone) else {
            return Ok(());
        };
        let other_life = sent.at < self.ready || scene.ledger.died_since(sent.at);
        if other_life || has_small_memory_pool(scene) {
            return Ok(());
        }
        let quiet = scene.fault_log.quiet_since();
        let delay = excuses::setting(scene, "group.initial.rebalance.delay.ms", 0) * MS;
        let (session, rebalance) = excuses::longest(scene, group);
        let longest = session.max(rebalance).max(delay);
        // Every live member learns of a rebalance with its next heartbeat.
        let healed = scene.script.horizon.max(quiet).max(self.ready) + EXPIRY_TIMEOUTS * longest;
        let waits = if sent.at > healed {
            (session * HEARTBEAT_THIRDS / 3 + 2 * delay).min(longest)
        } else {
            longest
        };
        let due = sent.at.max(quiet) + waits + slack(scene);
        require!(
            scene.at <= due,
            "#{}: {group} waits {} ms at most, but the request took {} ms",
            sent.number,
            waits / MS,
            (scene.at - sent.at) / MS
        )
    }

    fn on_response(
        &mut self,
        scene: &Scene<'_>,
        sent: &SentRequest,
        reply: &GroupResponse,
    ) -> Verdict {
        if let (
            Request::Group(GroupRequest::Join { who, .. }),
            GroupResponse::Join { error: 1.., .. },
        ) = (&sent.body, reply)
            && let Some(instance) = &who.instance
        {
            // A rejected join does not count.
            let place = (Arc::clone(&who.group), Arc::clone(instance));
            self.sent.remove(&place);
        }
        let (
            Some(group),
            GroupResponse::Join {
                error: 0,
                generation,
                members,
                ..
            },
        ) = (waits_for(sent), reply)
        else {
            return Ok(());
        };
        let most = excuses::setting(scene, "group.max.size", u64::MAX);
        let reported = self.reported.entry(Arc::clone(group)).or_default();
        if reported.generation != *generation {
            *reported = Generation {
                generation: *generation,
                at: scene.at,
                before: reported.at,
            };
        }
        let keeps_a_place = |member: &&MemberDescription| {
            let place = member.instance.clone().map(|id| (Arc::clone(group), id));
            place.is_some_and(|place| {
                self.sent
                    .get(&place)
                    .is_none_or(|at| *at <= reported.before)
            })
        };
        let kept = members.iter().filter(keeps_a_place).count();
        if (members.len() - kept) as u64 > most {
            let what = format!("#{}: {group} has {} members", sent.number, members.len());
            return fired!("{what}, {most} are allowed");
        }
        let instances = members.iter().filter_map(|member| member.instance.as_ref());
        let many = instances.clone().count();
        if instances.collect::<BTreeSet<_>>().len() < many {
            return fired!(
                "#{}: {group} has a static id twice: {members:?}",
                sent.number
            );
        }
        let Some((first, least)) = self.first.get(group).copied() else {
            return Ok(());
        };
        if !self.begun.insert(Arc::clone(group)) {
            return Ok(());
        }
        let delay = excuses::setting(scene, "group.initial.rebalance.delay.ms", 0) * MS;
        if scene.at < first + delay.min(least) {
            return fired!(
                "#{}: {group} started {} ms after its first join, but the initial delay is {} ms",
                sent.number,
                (scene.at - first) / MS,
                delay.min(least) / MS
            );
        }
        Ok(())
    }
}

/// The syncs needed to roll a segment.
const ROLL: u64 = 6;

/// The worst-case duration of a request, apart from its wait. Every partition may roll a segment
/// just then, and the driver performs syncs one at a time.
fn slack(scene: &Scene<'_>) -> Nanos {
    let weather = &scene.script.weather;
    let many = (scene.script.clients.len() + scene.script.applications.len()) as u64;
    let partitions = on_disk::names(scene.media, "").len() as u64;
    SECOND
        + 2 * weather.travel(MEMBER_BYTES * many)
        + 16 * weather.disk.most()
        + (16 + ROLL * partitions) * weather.sync.most()
        + 16 * weather.job.most()
        + turns(scene)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::oracle::rig::{Rig, fires, passes, script};
    use crate::oracle::rig_groups::{fixed, join, joined, joining, required, who};

    fn rig(settings: &[(&str, &str)]) -> Rig<Rebalances> {
        let mut rig = Rig::new();
        rig.script = Arc::new(script(vec![joining()]));
        for (name, value) in settings {
            rig.set(name, value);
        }
        rig
    }

    fn join_takes(rig: &mut Rig<Rebalances>, ms: u64) -> Verdict {
        let a = who("a", 1);
        let sent = rig.send(join(&a));
        rig.at += ms * MS;
        rig.respond(&sent, &joined(&a, &["a"]))
    }

    #[test]
    fn join_completes_in_time() {
        let after = |ms: u64| join_takes(&mut rig(&[]), ms);
        passes(after(2_900));
        fires(after(4_000), "waits 2000 ms at most");
    }

    #[test]
    fn rebalance_does_not_wait_for_expired_members() {
        let after = |healed: u64, ms: u64| {
            let mut rig = rig(&[]);
            rig.at = rig.script.horizon + healed * MS;
            join_takes(&mut rig, ms)
        };
        passes(after(3_000, 2_500));
        passes(after(5_000, 1_600));
        fires(after(5_000, 2_500), "waits 666 ms at most");
    }

    #[test]
    fn group_respects_its_max_size() {
        let mut rig = rig(&[("group.max.size", "2")]);
        let a = who("a", 1);
        passes(rig.exchange(join(&a), &joined(&a, &["a", "b"])));
        fires(
            rig.exchange(join(&a), &joined(&a, &["a", "b", "c"])),
            "2 are allowed",
        );
    }

    #[test]
    fn absent_static_member_does_not_count() {
        let third = |sends: bool, refused: bool| {
            let mut rig = rig(&[("group.max.size", "2")]);
            let (a, i) = (who("a", 1), fixed(who("i", 1), "i"));
            rig.send(join(&i));
            passes(rig.exchange(join(&a), &joined(&a, &["a"])));
            rig.at += MS;
            if sends {
                let sent = rig.send(join(&i));
                if refused {
                    passes(rig.respond(&sent, &required("i")));
                }
            }
            let next = who("a", 2);
            let mut reply = joined(&next, &["a", "i", "b"]);
            if let Reply::Group(GroupResponse::Join { members, .. }) = &mut reply {
                members[1].instance = Some(Arc::from("i"));
            }
            rig.exchange(join(&next), &reply)
        };
        passes(third(false, false));
        passes(third(true, true));
        fires(third(true, false), "2 are allowed");
    }

    #[test]
    fn first_rebalance_waits_for_the_initial_delay() {
        let after = |ms: u64| {
            let mut rig = rig(&[("group.initial.rebalance.delay.ms", "500")]);
            join_takes(&mut rig, ms)
        };
        passes(after(600));
        fires(after(100), "the initial delay is 500 ms");
    }
}
