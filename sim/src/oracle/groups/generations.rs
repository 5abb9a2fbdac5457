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

use crate::history::groups::{GroupRequest, GroupResponse, Who};
use crate::history::{Reply, Request, Seen, SentRequest};
use crate::oracle::groups::forgotten::Forgotten;
use crate::oracle::{Oracle, Scene, Verdict, excuses, fired};
use crate::script::Nanos;

#[derive(Clone, Debug, Default)]
pub struct Generations {
    reported: BTreeMap<Arc<str>, Vec<Reported>>,
    loaded: excuses::Loaded,
    forgotten: Forgotten,
    /// The last generation that each member has led. `synced` has the last that it has synced.
    leaders: BTreeMap<(Arc<str>, Arc<str>), i32>,
    synced: BTreeMap<(Arc<str>, Arc<str>), (i32, Nanos)>,
    /// The last join of each static member, by group and instance id.
    static_joins: BTreeMap<(Arc<str>, Arc<str>), StaticJoin>,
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
            Seen::Responded(sent, Reply::Group(reply)) if let Request::Group(body) = &sent.body => {
                self.check_static_topics(scene, sent, reply)?;
                return self.on_response(scene, sent, body, reply);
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
        body: &GroupRequest,
        reply: &GroupResponse,
    ) -> Verdict {
        let (who, generation) = match (body, reply) {
            (
                GroupRequest::Join { who, .. },
                GroupResponse::Join {
                    error: 0,
                    generation,
                    ..
                },
            ) => (who, *generation),
            (GroupRequest::Sync { who, .. }, GroupResponse::Sync { error: 0, .. }) => {
                (who, who.generation)
            }
            (GroupRequest::Heartbeat { who }, GroupResponse::Heartbeat { error: 0 })
                if self.loaded.checks_heartbeats(scene, &who.group, sent.at) =>
            {
                (who, who.generation)
            }
            (GroupRequest::Commit { who, .. }, GroupResponse::Commit { parts })
                if who.generation >= 0 && parts.iter().any(|(_, error)| *error == 0) =>
            {
                (who, who.generation)
            }
            (GroupRequest::Leave { who }, GroupResponse::Leave { error: 0 }) => {
                if self.is_certain(scene, who) {
                    self.left
                        .insert(Arc::clone(&who.group), (who.generation, scene.at));
                }
                return Ok(());
            }
            _ => return Ok(()),
        };
        self.check_leader_rejoin(scene, sent, body, reply)?;
        self.check_no_member_left(scene, sent, body, generation)?;
        // After a crash, an unsynced generation falls back to the previous one.
        let least = |reported: &Reported| match reported.durable
            || !excuses::tenure_ended_since(scene, reported.sent_at)
        {
            true => reported.generation,
            false if scene.fault_log.flush_on_ack => reported.generation - 1,
            false => i32::MIN,
        };
        let reported = self.reported.get(&who.group).into_iter().flatten();
        let mut earlier = reported.filter(|reported| reported.at < sent.at);
        let newer = earlier.find(|reported| {
            least(reported) > generation
                && !self
                    .forgotten
                    .may_have_reset(scene, &who.group, reported.sent_at)
        });
        if let Some(newer) = newer {
            return fired!(
                "#{}: {} succeeds in generation {generation} of {}, {} ms after generation {} was reported",
                sent.number,
                who.member,
                who.group,
                (sent.at - newer.at) / crate::script::MS,
                newer.generation
            );
        }
        let reported = self.reported.entry(Arc::clone(&who.group)).or_default();
        let known = reported.iter().any(|reported| {
            reported.generation == generation
                && !excuses::tenure_ended_since(scene, reported.sent_at)
        });
        if !known {
            let now = Reported {
                generation,
                sent_at: sent.at,
                at: scene.at,
                // The response may have been in flight during a power loss.
                durable: matches!(reply, GroupResponse::Sync { .. })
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
    fn check_static_topics(
        &mut self,
        scene: &Scene<'_>,
        sent: &SentRequest,
        reply: &GroupResponse,
    ) -> Verdict {
        let (
            Request::Group(GroupRequest::Join { who, topics, .. }),
            GroupResponse::Join {
                error: 0,
                generation,
                leader,
                ..
            },
        ) = (&sent.body, reply)
        else {
            return Ok(());
        };
        // In a consumer group, no member leads, and the generation is the member's own epoch.
        let Some(instance) = who.instance.as_ref().filter(|_| !leader.is_empty()) else {
            return Ok(());
        };
        let join = StaticJoin {
            generation: *generation,
            topics: topics.clone(),
            sent_at: sent.at,
        };
        let key = (Arc::clone(&who.group), Arc::clone(instance));
        let Some(before) = self.static_joins.insert(key, join) else {
            return Ok(());
        };
        let may_be_reused = excuses::tenure_ended_since(scene, before.sent_at)
            || self
                .forgotten
                .may_have_reset(scene, &who.group, before.sent_at);
        if before.generation == *generation && before.topics != *topics && !may_be_reused {
            return fired!(
                "#{}: {instance} returns to {} with other topics, but stays in generation {generation}",
                sent.number,
                who.group
            );
        }
        Ok(())
    }

    /// Checks that a leader that rejoins after syncing gets a new generation.
    fn check_leader_rejoin(
        &mut self,
        scene: &Scene<'_>,
        sent: &SentRequest,
        body: &GroupRequest,
        reply: &GroupResponse,
    ) -> Verdict {
        match (body, reply) {
            (GroupRequest::Sync { who, .. }, _) => {
                let of = (Arc::clone(&who.group), Arc::clone(&who.member));
                self.synced.insert(of, (who.generation, scene.at));
            }
            (
                GroupRequest::Join { who, .. },
                GroupResponse::Join {
                    generation,
                    leader,
                    member,
                    ..
                },
            ) => {
                let of = (Arc::clone(&who.group), Arc::clone(member));
                let led = self.leaders.get(&of) == Some(generation);
                let synced = self.synced.get(&of);
                let synced = synced.is_some_and(|(of, at)| {
                    of == generation
                        && *at < sent.at
                        && !self.forgotten.may_have_reset(scene, &who.group, *at)
                });
                if led && synced && who.member == *member && !excuses::lossy_since(scene, 0) {
                    return fired!(
                        "#{}: {member} leads {} in generation {generation}, but its rejoin starts no new one",
                        sent.number,
                        who.group
                    );
                }
                if leader == member {
                    self.leaders.insert(of, *generation);
                } else {
                    // A new coordinator may reuse an unsynced generation with another leader.
                    self.leaders.remove(&of);
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// Whether the member's generation is certain. An unsynced one may be lost and its number
    /// reused.
    fn is_certain(&self, scene: &Scene<'_>, who: &Who) -> bool {
        let reported = self.reported.get(&who.group).into_iter().flatten();
        let mut same = reported.filter(|reported| reported.generation == who.generation);
        same.all(|reported| {
            reported.durable || !excuses::tenure_ended_since(scene, reported.sent_at)
        })
    }

    /// Checks that no member has left this generation.
    fn check_no_member_left(
        &self,
        scene: &Scene<'_>,
        sent: &SentRequest,
        body: &GroupRequest,
        generation: i32,
    ) -> Verdict {
        let (GroupRequest::Sync { who, .. } | GroupRequest::Heartbeat { who }) = body else {
            return Ok(());
        };
        let left = self.left.get(&who.group);
        let left = left.filter(|(of, at)| *of == generation && *at < sent.at);
        let left = left.filter(|(_, at)| !self.forgotten.may_have_reset(scene, &who.group, *at));
        match left.filter(|(_, at)| !excuses::tenure_ended_since(scene, *at)) {
            Some((_, at)) => fired!(
                "#{}: {} succeeds in generation {generation} of {}, {} ms after another member has left it",
                sent.number,
                who.member,
                who.group,
                (sent.at - at) / crate::script::MS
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
    use crate::oracle::rig_groups::{
        commit, committed, heard, heartbeat, join, joined, leave, left, plan, sync, synced, who,
    };

    #[test]
    fn old_generation_is_rejected() {
        let mut rig = Rig::<Generations>::new();
        let (old, new) = (who("a", 3), who("b", 4));
        passes(rig.exchange(heartbeat(&old), &heard(0)));
        passes(rig.exchange(join(&new), &joined(&new, &["b"])));
        passes(rig.exchange(heartbeat(&old), &heard(22)));
        fires(
            rig.exchange(heartbeat(&old), &heard(0)),
            "succeeds in generation 3",
        );
        fires(
            rig.exchange(commit(&old, 7, "x"), &committed(0)),
            "succeeds in generation 3",
        );
    }

    #[test]
    fn generation_survives_a_power_loss() {
        let after = |flush: bool, generation: i32| {
            let mut rig = Rig::<Generations>::new();
            rig.fault_log.flush_on_ack = flush;
            let a = who("a", 5);
            passes(rig.exchange(join(&a), &joined(&a, &["a"])));
            rig.restart(Death::PowerCut);
            let again = who("a", generation);
            rig.exchange(join(&again), &joined(&again, &["a"]))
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
            passes(rig.exchange(join(&a), &joined(&a, &["a"])));
            // The leader has not synced yet.
            passes(rig.exchange(join(&a), &joined(&a, &["a"])));
            let all = plan("1", &[("a", 0)]);
            passes(rig.exchange(sync(&a, &all), &synced(&all, "a")));
            rig.exchange(join(&a), &joined(&who("a", generation), &["a"]))
        };
        passes(again(6));
        fires(again(5), "starts no new one");
    }

    #[test]
    fn leave_ends_the_generation() {
        let mut rig = Rig::<Generations>::new();
        let (a, b) = (who("a", 5), who("b", 5));
        passes(rig.exchange(heartbeat(&a), &heard(0)));
        passes(rig.exchange(leave(&b), &left()));
        passes(rig.exchange(heartbeat(&a), &heard(27)));
        fires(rig.exchange(heartbeat(&a), &heard(0)), "has left");
    }

    #[test]
    fn leaving_a_lost_generation_ends_nothing() {
        let after = |dies: bool| {
            let mut rig = Rig::<Generations>::new();
            let (a, b) = (who("a", 5), who("b", 5));
            passes(rig.exchange(join(&b), &joined(&b, &["b"])));
            if dies {
                rig.restart(Death::PowerCut);
            }
            passes(rig.exchange(leave(&b), &left()));
            passes(rig.exchange(join(&a), &joined(&a, &["a"])));
            let all = plan("1", &[("a", 0)]);
            rig.exchange(sync(&a, &all), &synced(&all, "a"))
        };
        passes(after(true));
        fires(after(false), "has left");
    }

    #[test]
    fn deleted_group_restarts_its_generations() {
        let mut rig = Rig::<Generations>::new();
        let a = who("a", 5);
        passes(rig.exchange(join(&a), &joined(&a, &["a"])));
        let group = Arc::from("g1");
        rig.send(Request::Group(GroupRequest::Delete { group }));
        let again = who("a", 1);
        passes(rig.exchange(join(&again), &joined(&again, &["a"])));
    }
}
