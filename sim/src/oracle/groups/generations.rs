//! A group's generation never decreases: a request succeeds only in a generation at least as new as
//! any that was reported before it was sent.
//!
//! A leader that rejoins after it has synced gets a newer generation. Once a member has left, no
//! SyncGroup or Heartbeat succeeds in its generation. A static member that returns with other
//! topics gets a newer generation too.
//!
//! A generation is durable after a SyncGroup response. Before that, a new coordinator may fall back
//! by one generation. It may also forget that a member has left.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::{MemberKey, member_key, static_key};
use crate::history::groups::{GroupRequest, GroupResponse, Who};
use crate::history::{Reply, Request, Seen, SentRequest};
use crate::oracle::groups::forgotten::Forgotten;
use crate::oracle::{Join, Oracle, Scene, Verdict, excuses, fired, require};
use crate::script::{MS, Nanos};

#[derive(Clone, Debug, Default)]
pub struct Generations {
    reported: BTreeMap<Arc<str>, Vec<Reported>>,
    loaded: excuses::Loaded,
    forgotten: Forgotten,
    /// The last generation that each member has led. `synced` has the last that it has synced.
    leaders: BTreeMap<MemberKey, i32>,
    synced: BTreeMap<MemberKey, (i32, Nanos)>,
    /// The last join of each static member, by group and instance id.
    static_joins: BTreeMap<MemberKey, StaticJoin>,
    /// The last generation that a member has left, and when.
    left: BTreeMap<Arc<str>, (i32, Nanos)>,
}

/// A generation that a response has reported.
#[derive(Clone, Copy, Debug)]
struct Reported {
    generation: i32,
    /// When the request was sent. `at` is the time of the response.
    sent_at: Nanos,
    at: Nanos,
    durable: bool,
}

impl Reported {
    /// Whether the coordinator still has it. An unsynced one may be lost and its number reused.
    fn is_certain(&self, scene: &Scene<'_>) -> bool {
        self.durable || !excuses::tenure_ended_since(scene, self.sent_at)
    }
}

#[derive(Clone, Debug)]
struct StaticJoin {
    generation: i32,
    topics: Vec<Arc<str>>,
    sent_at: Nanos,
}

const NAME: &str = "generations";

impl Oracle for Generations {
    fn see(&mut self, scene: &Scene<'_>, seen: &Seen<'_>) -> Verdict {
        self.loaded.see(scene, seen);
        self.forgotten.see(scene, seen);
        match seen {
            seen if let Some(join) = Join::successful(seen) => {
                self.check_static_topics(scene, &join)?;
                self.check_leader_rejoin(scene, &join)?;
                return self.on_success(scene, join.sent, join.who, join.generation);
            }
            Seen::Responded(sent, Reply::Group(reply))
                if let Request::Group(body) = &sent.body
                    && let Some(who) = body.who() =>
            {
                return self.on_response(scene, sent, who, reply);
            }
            Seen::Died { how, .. } if excuses::loses(scene, how) => {
                for reported in self.reported.values_mut().flatten() {
                    reported.durable = false;
                }
            }
            _ => {}
        }
        Ok(())
    }
}

impl Generations {
    fn on_response(
        &mut self,
        scene: &Scene<'_>,
        sent: &SentRequest,
        who: &Who,
        reply: &GroupResponse,
    ) -> Verdict {
        match reply {
            GroupResponse::Sync { error: 0, .. } => {
                let key = member_key(who, &who.member);
                self.synced.insert(key, (who.generation, scene.at));
                self.check_no_member_left(scene, sent, who)?;
            }
            GroupResponse::Heartbeat { error: 0 }
                if self.loaded.checks_heartbeats(scene, &who.group, sent.at) =>
            {
                self.check_no_member_left(scene, sent, who)?;
            }
            GroupResponse::Commit { parts }
                if who.generation >= 0 && parts.iter().any(|(_, error)| *error == 0) => {}
            GroupResponse::Leave { error: 0 } => {
                let reported = self.reported.get(&who.group).into_iter().flatten();
                let mut same = reported.filter(|it| it.generation == who.generation);
                if same.all(|it| it.is_certain(scene)) {
                    let group = Arc::clone(&who.group);
                    self.left.insert(group, (who.generation, scene.at));
                }
                return Ok(());
            }
            _ => return Ok(()),
        }
        self.on_success(scene, sent, who, who.generation)
    }

    /// Checks that no newer generation was reported before the request, and records this one.
    fn on_success(
        &mut self,
        scene: &Scene<'_>,
        sent: &SentRequest,
        who: &Who,
        generation: i32,
    ) -> Verdict {
        // After a crash, an unsynced generation falls back to the previous one.
        let least = |reported: &Reported| match reported.is_certain(scene) {
            true => reported.generation,
            false if scene.fault_log.flush_on_ack => reported.generation - 1,
            false => i32::MIN,
        };
        let may_have_reset = |since| self.forgotten.may_have_reset(scene, &who.group, since);
        let reported = self.reported.entry(Arc::clone(&who.group)).or_default();
        let mut earlier = reported.iter().filter(|it| it.at < sent.at);
        let newer = earlier.find(|it| least(it) > generation && !may_have_reset(it.sent_at));
        if let Some(newer) = newer {
            return fired!(
                "#{}: {} succeeds in generation {generation} of {}, {} ms after generation {} was reported",
                sent.number,
                who.member,
                who.group,
                (sent.at - newer.at) / MS,
                newer.generation
            );
        }
        let mut same = reported.iter().filter(|it| it.generation == generation);
        if same.all(|it| excuses::tenure_ended_since(scene, it.sent_at)) {
            let now = Reported {
                generation,
                sent_at: sent.at,
                at: scene.at,
                // The response may have been in flight during a power loss.
                durable: matches!(sent.body, Request::Group(GroupRequest::Sync { .. }))
                    && !excuses::lossy_since(scene, sent.at),
            };
            // Keep the first and the last report of each number, because a lost number may be
            // reused.
            let mut same = reported.iter_mut().filter(|it| it.generation == generation);
            match same.nth(1) {
                Some(last) => {
                    let durable = now.durable || last.durable;
                    *last = Reported { durable, ..now };
                }
                None => reported.push(now),
            }
        }
        Ok(())
    }

    /// Checks that a static member has one subscription per generation.
    fn check_static_topics(&mut self, scene: &Scene<'_>, join: &Join<'_>) -> Verdict {
        // In a consumer group, no member leads, and the generation is the member's own epoch.
        let Some(key) = static_key(join.who).filter(|_| !join.leader.is_empty()) else {
            return Ok(());
        };
        let (group, instance, generation) = (&key.0, &key.1, join.generation);
        let now = StaticJoin {
            generation,
            topics: join.topics.to_vec(),
            sent_at: join.sent.at,
        };
        let Some(before) = self.static_joins.insert(key.clone(), now) else {
            return Ok(());
        };
        let may_be_reused = excuses::tenure_ended_since(scene, before.sent_at)
            || self.forgotten.may_have_reset(scene, group, before.sent_at);
        require!(
            before.generation != generation || before.topics == join.topics || may_be_reused,
            "#{}: {instance} returns to {group} with other topics, but stays in generation {generation}",
            join.sent.number
        )
    }

    /// Checks that a leader that rejoins after syncing gets a new generation.
    fn check_leader_rejoin(&mut self, scene: &Scene<'_>, join: &Join<'_>) -> Verdict {
        let (group, member, generation) = (&join.who.group, join.member, join.generation);
        let key = member_key(join.who, member);
        let led = self.leaders.get(&key) == Some(&generation);
        let synced = self.synced.get(&key).is_some_and(|(of, at)| {
            *of == generation
                && *at < join.sent.at
                && !self.forgotten.may_have_reset(scene, group, *at)
        });
        if led && synced && join.who.member == *member && !excuses::lossy_since(scene, 0) {
            return fired!(
                "#{}: {member} leads {group} in generation {generation}, but its rejoin starts no new one",
                join.sent.number
            );
        }
        if join.leader == member {
            self.leaders.insert(key, generation);
        } else {
            // A new coordinator may reuse an unsynced generation with another leader.
            self.leaders.remove(&key);
        }
        Ok(())
    }

    /// Checks that no member has left the generation of this one.
    fn check_no_member_left(&self, scene: &Scene<'_>, sent: &SentRequest, who: &Who) -> Verdict {
        let (member, group, generation) = (&who.member, &who.group, who.generation);
        let left = self.left.get(group);
        let left = left.filter(|(of, at)| *of == generation && *at < sent.at);
        let left = left.filter(|(_, at)| !self.forgotten.may_have_reset(scene, group, *at));
        match left.filter(|(_, at)| !excuses::tenure_ended_since(scene, *at)) {
            Some((_, at)) => fired!(
                "#{}: {member} succeeds in generation {generation} of {group}, {} ms after another member has left it",
                sent.number,
                (sent.at - at) / MS
            ),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::Death;
    use crate::oracle::rig::{Rig, fires, passes};
    use crate::oracle::rig_groups::{join, joined, plan, who};

    #[test]
    fn old_generation_is_rejected() {
        let mut rig = Rig::<Generations>::new();
        let (old, new) = (who("a", 3), who("b", 4));
        passes(rig.heartbeat(&old, 0));
        passes(rig.join(&new, &["b"]));
        passes(rig.heartbeat(&old, 22));
        fires(rig.heartbeat(&old, 0), "succeeds in generation 3");
        fires(rig.commit(&old, 7, "x", 0), "succeeds in generation 3");
    }

    #[test]
    fn generation_survives_a_power_loss() {
        let after = |flush: bool, generation: i32| {
            let mut rig = Rig::<Generations>::new();
            rig.fault_log.flush_on_ack = flush;
            let a = who("a", 5);
            passes(rig.join(&a, &["a"]));
            rig.restart(Death::PowerCut);
            let again = who("a", generation);
            rig.join(&again, &["a"])
        };
        passes(after(true, 4));
        passes(after(false, 3));
        fires(after(true, 3), "generation 5 was reported");
    }

    #[test]
    fn leader_rejoin_starts_a_generation() {
        let again = |generation: i32| {
            let mut rig = Rig::<Generations>::new();
            let a = who("a", 5);
            passes(rig.join(&a, &["a"]));
            // The leader has not synced yet.
            passes(rig.form(&a));
            rig.exchange(join(&a), &joined(&who("a", generation), &["a"]))
        };
        passes(again(6));
        fires(again(5), "starts no new one");
    }

    #[test]
    fn leave_ends_the_generation() {
        let mut rig = Rig::<Generations>::new();
        let (a, b) = (who("a", 5), who("b", 5));
        passes(rig.heartbeat(&a, 0));
        passes(rig.leave(&b));
        passes(rig.heartbeat(&a, 27));
        fires(rig.heartbeat(&a, 0), "has left");
    }

    #[test]
    fn leaving_a_lost_generation_ends_nothing() {
        let after = |dies: bool| {
            let mut rig = Rig::<Generations>::new();
            let (a, b) = (who("a", 5), who("b", 5));
            passes(rig.join(&b, &["b"]));
            if dies {
                rig.restart(Death::PowerCut);
            }
            passes(rig.leave(&b));
            passes(rig.join(&a, &["a"]));
            rig.sync(&a, &plan("1", &[("a", 0)]))
        };
        passes(after(true));
        fires(after(false), "has left");
    }

    #[test]
    fn deleted_group_restarts_its_generations() {
        let mut rig = Rig::<Generations>::new();
        let a = who("a", 5);
        passes(rig.join(&a, &["a"]));
        let group = Arc::from("g1");
        rig.send(Request::Group(GroupRequest::Delete { group }));
        let again = who("a", 1);
        passes(rig.join(&again, &["a"]));
    }
}
