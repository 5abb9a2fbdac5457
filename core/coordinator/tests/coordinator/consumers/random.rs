//! Seeded runs of members of both protocols, with lost responses, rejected appends and failovers.

use std::collections::BTreeSet;

use ottla_coordinator::{ConsumerGroupState, ConsumerHeartbeat, Request, Response, SyncGroup};
use ottla_machine::Rng;
use ottla_protocol::ErrorCode;
use ottla_replicated::AppendRejection;

use super::driver::{classic, classic_assignment, decode_assignment, joining, of_t};
use super::kafka_replay;
use crate::world::{World, identity_of, topic_id};

const TOPICS: &[(&str, i32)] = &[("t", 7)];
const SETTINGS: &[(&str, &str)] = &[("group.initial.rebalance.delay.ms", "0")];

/// A consumer that follows the protocol. Classic ones are cooperative.
#[derive(Debug, Default)]
struct Client {
    id: String,
    is_classic: bool,
    instance: Option<String>,
    epoch: i32,
    owned: Vec<i32>,
    /// The heartbeat responses lost since the last one that arrived.
    lost: usize,
    /// A classic member's next request is JoinGroup.
    must_join: bool,
    /// The ticket of a classic member's JoinGroup or SyncGroup.
    waiting: Option<u32>,
}

impl Client {
    fn heartbeat(&self, epoch: i32) -> ConsumerHeartbeat {
        let mut request = joining(&self.id);
        request.identity.generation = epoch;
        request.identity.instance = self.instance.as_deref().map(Into::into);
        request.owned = Some(of_t(&self.owned));
        request
    }

    fn step(&mut self, world: &mut World, loses_response: bool) {
        if self.is_classic {
            return self.classic_step(world);
        }
        match world.try_beat(self.heartbeat(self.epoch)) {
            _ if loses_response => self.lost += 1,
            Ok(result) => {
                self.lost = 0;
                let mut assignment = result.assignment.expect("the request is full");
                let owned = assignment.remove(&topic_id("t")).unwrap_or_default();
                (self.epoch, self.owned) = (result.epoch, owned.into_iter().collect());
            }
            Err(ErrorCode::CoordinatorNotAvailable | ErrorCode::UnreleasedInstanceId) => {}
            // The coordinator remembers only one previous epoch.
            Err(ErrorCode::FencedMemberEpoch) if self.lost > 1 => {
                (self.epoch, self.owned) = (0, Vec::new());
            }
            Err(error) => panic!("{self:?}: {error:?}"),
        }
    }

    fn classic_step(&mut self, world: &mut World) {
        let request = match self.must_join {
            true => Request::Join(Box::new(classic(&self.id, &self.owned))),
            false => Request::Heartbeat(identity_of(&self.id, self.epoch)),
        };
        self.waiting = self.waiting.or_else(|| Some(world.send(request)));
        world.commit();
        while let Some(ticket) = self.waiting.take_if(|it| !world.waits(*it)) {
            let response = world.response(ticket);
            self.on_classic_response(world, response);
            world.commit();
        }
    }

    fn on_classic_response(&mut self, world: &mut World, response: Response) {
        let error = match response {
            Response::Joined(joined) if joined.error.is_none() => {
                self.epoch = joined.generation;
                // The leader first revokes everything, so that no partition moves directly.
                let assignments = joined.members.iter();
                let assignments =
                    assignments.map(|it| (it.0.clone(), classic_assignment(&[], b"")));
                self.waiting = Some(world.send(Request::Sync(Box::new(SyncGroup {
                    identity: identity_of(&self.id, self.epoch),
                    protocol_type: None,
                    protocol: None,
                    assignments: assignments.collect(),
                }))));
                return;
            }
            Response::Joined(joined) => {
                self.id = joined.member.to_string();
                joined.error.unwrap()
            }
            Response::Synced(Ok(synced)) => {
                let assigned = decode_assignment(&synced.assignment);
                self.must_join = self.owned.iter().any(|it| !assigned.contains(it));
                self.owned = assigned;
                return;
            }
            Response::Heartbeat(Ok(())) => return,
            Response::Synced(Err(error)) | Response::Heartbeat(Err(error)) => error,
            Response::Refused(error) => error,
            other => panic!("{other:?}"),
        };
        self.must_join = true;
        if error == ErrorCode::UnknownMemberId {
            self.id.clear();
        }
        if matches!(
            error,
            ErrorCode::UnknownMemberId | ErrorCode::IllegalGeneration
        ) {
            self.owned.clear();
        }
    }

    fn leave(mut self, world: &mut World) {
        self.owned.clear();
        match self.is_classic {
            true => drop(world.leave(&self.id)),
            false => drop(world.try_beat(self.heartbeat(-1 - i32::from(self.instance.is_some())))),
        }
    }
}

fn assert_exclusive(clients: &[Client]) -> usize {
    let owned: Vec<i32> = clients.iter().flat_map(|it| it.owned.clone()).collect();
    assert_eq!(
        owned.len(),
        BTreeSet::from_iter(&owned).len(),
        "{clients:?}"
    );
    owned.len()
}

/// Faults last under the shortest timeout, so no live client times out.
fn run_with_faults(rng: &mut Rng, clients: &mut Vec<Client>) -> World {
    let start = |mut world: World| {
        world.checks_replay = false;
        world.topics(TOPICS);
        world
    };
    let mut world = start(World::new(SETTINGS));
    for step in 0..150 {
        world.log.refuse = (rng.below(8) == 0).then_some(AppendRejection::Full);
        let at = rng.below(clients.len().max(1) as u64) as usize;
        match rng.below(24) {
            0..3 if clients.len() < 5 => {
                let is_classic = rng.below(2) == 0;
                clients.push(Client {
                    id: if is_classic {
                        String::new()
                    } else {
                        format!("m{step}")
                    },
                    is_classic,
                    instance: (!is_classic && rng.below(3) == 0).then(|| "one".to_owned()),
                    must_join: true,
                    ..Client::default()
                });
            }
            3 | 4 if at < clients.len() => clients.remove(at).leave(&mut world),
            5 => {
                let wall = world.now.wall;
                world = start(world.crash(SETTINGS));
                world.now.wall = wall;
                for client in clients.iter_mut() {
                    client.must_join |= client.waiting.take().is_some();
                }
            }
            _ if at < clients.len() => clients[at].step(&mut world, rng.below(6) == 0),
            _ => {}
        }
        world.pass(60);
        assert_exclusive(clients);
    }
    world.log.refuse = None;
    world
}

#[test]
fn no_partition_has_two_owners_and_the_group_converges() {
    for seed in 0..100 {
        println!("seed {seed}");
        let mut clients = Vec::new();
        let mut world = run_with_faults(&mut Rng::new([8; 32]).child(seed), &mut clients);
        kafka_replay::check(&world.log);
        clients.push(Client {
            id: "last".into(),
            ..Client::default()
        });
        for _ in 0..40 {
            for at in 0..clients.len() {
                clients[at].step(&mut world, false);
                assert_exclusive(&clients);
            }
            world.pass(2_000);
        }
        assert_eq!(assert_exclusive(&clients), 7, "{clients:?}");
        assert_eq!(
            world.consumer_group().unwrap().state(),
            ConsumerGroupState::Stable
        );
        world.check();
        kafka_replay::check(&world.log);
    }
}
