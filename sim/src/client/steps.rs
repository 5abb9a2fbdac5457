//! What goes on until it has succeeded, as requests: a step leaves, and its answer is told to what it is a step of. What can never succeed
//! because of damage is let go.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::everything::{Step, Whole};
use super::reader::Want;
use super::speak::Limits;
use super::task::{OWN, Parcel, Task, What};
use super::{Act, Client};
use crate::batch::{self, Recipe};
use crate::history::{Partition, Producer, Reply};
use crate::net::NodeId;
use crate::script::{Nanos, Place};

/// What was damaged, so that a node may refuse it for good.
#[derive(Clone, Debug, Default)]
pub struct Hurt {
    /// Partitions of which a segment was.
    pub partitions: BTreeSet<Partition>,
    /// The log of groups: any of them may have been in it.
    pub groups: bool,
}

impl Client {
    /// The next step of what goes on until it has succeeded, if there is one. Whether something was done.
    pub(super) fn send_whole(&mut self, acts: &mut Vec<Act>) -> bool {
        let now = self.now;
        let Some(whole) = self
            .whole
            .as_mut()
            .filter(|whole| !whole.busy && whole.not_before <= now)
        else {
            return false;
        };
        let (op, draw, wall, client) = (
            whole.op,
            self.draw,
            self.wall,
            self.script.clients[self.place].id,
        );
        let step = whole.next(|place, batch, (id, epoch)| {
            let recipe = Recipe {
                client,
                op,
                batch,
                records: 1 + u32::from(batch % 3),
                bytes: 150,
                codec: 0,
                time: wall,
                keyed: true,
                keys: batch::KEYS,
                producer: Some(Producer {
                    id,
                    epoch,
                    sequence: 0,
                }),
            };
            let (batch, bytes) = batch::make(draw, &recipe);
            Parcel {
                place,
                batch: Arc::new(batch),
                bytes,
            }
        });
        let Some(mut step) = step else {
            self.whole = None;
            return true;
        };
        let leader = self.keep_one_leader(&mut step);
        let is_ready = match leader {
            Some(Some(leader)) => self.select(leader),
            Some(None) => false,
            None => self.select_any(),
        };
        match &mut self.whole {
            Some(whole) if is_ready => whole.busy = true,
            Some(whole) if leader == Some(None) => whole.lacks_leader(now),
            _ => {}
        }
        if !is_ready {
            return false;
        }
        let task = self.task(OWN, Nanos::MAX, What::Whole(step.clone()));
        self.send_step(task, step, acts);
        true
    }

    /// Reduces a step to the partitions of one leader and returns it. `None` if it has no partitions.
    fn keep_one_leader(&self, step: &mut Step) -> Option<Option<NodeId>> {
        let first = match step {
            Step::Topics | Step::ProducerId => return None,
            Step::Produce(parcels) => {
                self.split_by_leader(parcels, |parcel| parcel.place);
                parcels.first()?.place
            }
            Step::List { places, .. } => {
                self.split_by_leader(places, |place| *place);
                *places.first()?
            }
            Step::Fetch(positions) => {
                self.split_by_leader(positions, |(place, _)| *place);
                positions.first()?.0
            }
        };
        Some(self.leader(first))
    }

    fn send_step(&mut self, mut task: Task, step: Step, acts: &mut Vec<Act>) {
        match step {
            Step::Topics => self.send_metadata(task, None, false, acts),
            Step::ProducerId => self.send_producer_id(task, acts),
            Step::Produce(parcels) => self.send_batches(task, -1, &parcels, None, acts),
            Step::List { places, timestamp } => self.send_list(task, &places, timestamp, acts),
            Step::Fetch(from) => {
                let version =
                    self.fetch_version(&mut task.stream, None, from.iter().map(|from| from.0));
                let wants = from.iter().map(|(place, offset)| Want {
                    place: *place,
                    named: self.topics.named(*place, version >= 13),
                    offset: *offset,
                    leader_epoch: -1,
                    last_epoch: -1,
                    max_bytes: 256 << 10,
                });
                let wants: Vec<Want> = wants.collect();
                let limits = Limits {
                    max_wait_ms: 100,
                    min_bytes: 1,
                    max_bytes: 1 << 20,
                    committed: self.me().committed,
                };
                let plan = self.reader.alone(wants, false);
                self.send_fetch_plan(task, version, limits, plan, acts);
            }
        }
    }

    /// What is under way for nothing but what was damaged ends unfinished. Whether there was something, and nothing else is under way.
    pub fn let_go(&mut self, hurt: &Hurt) -> bool {
        let idle = |client: &Client| {
            client.whole.is_none() && client.tasks.is_empty() && client.member.is_content()
        };
        let of_groups =
            |task: &Task| matches!(task.what, What::Commit(_) | What::Group(_) | What::Find(_));
        let asks_hurt = hurt.groups && self.seats().any(|seat| of_groups(&seat.task));
        if idle(self) && !asks_hurt {
            return false;
        }
        if hurt.groups {
            self.tasks.retain(|task| !of_groups(task));
            // What is under way at this moment is not tried again.
            for seat in self.lines.iter_mut().flat_map(|line| &mut line.seats) {
                if of_groups(&seat.task) {
                    seat.task.until = self.now;
                }
            }
            if !self.member.is_content() {
                self.member.vanish();
            }
        }
        let is_hurt = |place: &Place| {
            hurt.partitions.contains(&Partition {
                topic: self.topics.id(place.topic),
                index: place.partition,
            })
        };
        let left = self.whole.as_ref().map(Whole::left).unwrap_or_default();
        if !left.is_empty() && left.iter().all(is_hurt) {
            self.whole = None;
        }
        idle(self)
    }

    /// A step was answered.
    pub(super) fn on_step(&mut self, step: &Step, reply: &Reply) {
        // Every transaction ends, but for those that another broker has left.
        let to_stable = self.me().committed && self.script.has_visits();
        let now = self.now;
        let Some(whole) = &mut self.whole else {
            return;
        };
        match (step, reply) {
            (Step::Topics, Reply::Metadata { topics }) => {
                self.topics.learn(now, topics);
                whole.on_topics(now, topics);
            }
            (
                _,
                Reply::InitProducerId {
                    error,
                    producer,
                    epoch,
                },
            ) => {
                whole.on_producer(now, *error, *producer, *epoch);
            }
            (_, Reply::Produce { parts }) => whole.on_produced(now, parts),
            (Step::List { timestamp, .. }, Reply::ListOffsets { parts }) => {
                whole.on_listed(now, *timestamp, parts);
            }
            (_, Reply::Fetch { error, parts, .. }) => {
                whole.on_fetched(now, *error, parts, to_stable);
            }
            _ => whole.failed(now),
        }
    }
}
