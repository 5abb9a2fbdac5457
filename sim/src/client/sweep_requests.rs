//! Sends the steps of a [`Sweep`], and abandons work that corruption makes impossible.

use std::collections::BTreeSet;

use super::Client;
use super::encode::{Limits, Outgoing};
use super::producer::EncodedBatch;
use super::reader::FetchTarget;
use super::sweep::{Step, Sweep};
use super::task::{INTERNAL, Task, TaskKind};
use crate::environment::net::NodeId;
use crate::history::batch::{self, Recipe};
use crate::history::{Partition, Producer, Reply};
use crate::script::{Nanos, Place};

/// The corrupted data, which a broker may permanently refuse to serve.
#[derive(Clone, Debug, Default)]
pub struct CorruptData {
    /// The partitions with a corrupt segment, or with a transaction that may never end.
    pub partitions: BTreeSet<Partition>,
    /// Whether `__consumer_offsets` is corrupt, which may affect any group.
    pub groups: bool,
}

impl Client {
    /// Sends the sweep's next step if possible. Returns whether it made progress.
    pub(super) fn send_sweep(&mut self) -> bool {
        let now = self.now;
        let Some(sweep) = self
            .sweep
            .as_mut()
            .filter(|sweep| !sweep.busy && sweep.not_before <= now)
        else {
            return false;
        };
        let (op, client) = (sweep.op, self.script.clients[self.place].id);
        let step = sweep.next(|place, batch, (id, epoch)| {
            let recipe = Recipe {
                client,
                op,
                batch,
                records: 1 + u32::from(batch % 3),
                bytes: 150,
                codec: 0,
                time: self.wall,
                keyed: true,
                keys: batch::KEYS,
                producer: Some(Producer::new(id, epoch, 0)),
            };
            let (batch, bytes) = batch::make(self.draw, &recipe);
            EncodedBatch::new(place, batch, bytes)
        });
        let Some(mut step) = step else {
            self.sweep = None;
            return true;
        };
        let leader = self.keep_one_leader(&mut step);
        let is_ready = match leader {
            Some(Some(leader)) => self.select(leader),
            Some(None) => false,
            None => self.select_any(),
        };
        match &mut self.sweep {
            Some(sweep) if is_ready => sweep.busy = true,
            Some(sweep) if leader == Some(None) => sweep.lacks_leader(now),
            _ => {}
        }
        if !is_ready {
            return false;
        }
        let mut task = self.task(INTERNAL, Nanos::MAX, TaskKind::Sweep(step.clone()));
        let request = self.step_request(&mut task, step);
        self.send_request(task, request);
        true
    }

    /// Reduces a step to one leader's partitions, and returns that leader. `None` if it has none.
    fn keep_one_leader(&self, step: &mut Step) -> Option<Option<NodeId>> {
        let first = match step {
            Step::Topics | Step::ProducerId => return None,
            Step::Produce(batches) => {
                self.split_by_leader(batches, |encoded| encoded.place);
                batches.first()?.place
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

    fn step_request(&mut self, task: &mut Task, step: Step) -> Outgoing {
        match step {
            Step::Topics => self.metadata_request(task, None, false),
            Step::ProducerId => self.producer_id_request(task),
            Step::Produce(batches) => self.batches_request(task, -1, &batches, None),
            Step::List { places, timestamp } => self.list_request(task, &places, timestamp),
            Step::Fetch(from) => {
                let version =
                    self.fetch_version(&mut task.stream, None, from.iter().map(|from| from.0));
                let targets = from.iter().map(|(place, offset)| FetchTarget {
                    place: *place,
                    named: self.topics.named(*place, version >= 13),
                    offset: *offset,
                    leader_epoch: -1,
                    last_epoch: -1,
                    max_bytes: 256 << 10,
                });
                let targets: Vec<FetchTarget> = targets.collect();
                let limits = Limits {
                    max_wait_ms: 100,
                    min_bytes: 1,
                    max_bytes: 1 << 20,
                    committed: self.me().committed,
                };
                let plan = self.session().sessionless(targets, false);
                self.planned_fetch(version, limits, &plan)
            }
        }
    }

    /// Abandons work that only involves corrupt data. Returns whether there was any and none
    /// remains.
    pub fn abandon_corrupt(&mut self, corrupt: &CorruptData) -> bool {
        let idle = |client: &Client| {
            client.sweep.is_none() && client.tasks.is_empty() && client.member.is_idle()
        };
        let of_groups = |task: &Task| {
            matches!(
                task.kind,
                TaskKind::Commit(_) | TaskKind::Group(_) | TaskKind::Find(_)
            )
        };
        let has_group_request =
            corrupt.groups && self.in_flight().any(|request| of_groups(&request.task));
        if idle(self) && !has_group_request {
            return false;
        }
        if corrupt.groups {
            self.tasks.retain(|task| !of_groups(task));
            // Do not retry the requests that are in flight.
            for request in self
                .connections
                .iter_mut()
                .flat_map(|connection| &mut connection.in_flight)
            {
                if of_groups(&request.task) {
                    request.task.until = self.now;
                }
            }
            if !self.member.is_idle() {
                self.member.vanish();
            }
        }
        let is_corrupt = |place: &Place| {
            let partition = Partition::new(self.topics.id(place.topic), place.partition);
            corrupt.partitions.contains(&partition)
        };
        let left = self.sweep.as_ref().map(Sweep::left).unwrap_or_default();
        if !left.is_empty() && left.iter().all(is_corrupt) {
            self.sweep = None;
        }
        idle(self)
    }

    pub(super) fn on_step(&mut self, step: &Step, reply: &Reply) {
        // Every transaction ends, except those that the simulated Apache Kafka broker has left.
        let to_stable = self.me().committed && self.script.has_visits();
        let now = self.now;
        let Some(sweep) = &mut self.sweep else {
            return;
        };
        sweep.busy = false;
        match (step, reply) {
            (Step::Topics, Reply::Metadata { topics }) => {
                self.topics.update(now, topics);
                sweep.on_topics(now, topics);
            }
            (
                _,
                Reply::InitProducerId {
                    error,
                    producer,
                    epoch,
                },
            ) => {
                sweep.on_producer(now, *error, *producer, *epoch);
            }
            (_, Reply::Produce { parts }) => sweep.on_produced(now, parts),
            (Step::List { timestamp, .. }, Reply::ListOffsets { parts }) => {
                sweep.on_listed(now, *timestamp, parts);
            }
            (_, Reply::Fetch { error, parts, .. }) => {
                sweep.on_fetched(now, *error, parts, to_stable);
            }
            _ => sweep.failed(now),
        }
    }
}
