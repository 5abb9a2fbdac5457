//! What holds when the faults are over: every partition has a leader and all its copies, everybody gets on, also when one node stays away, the copies come
//! to be equal, and what clients were told is in them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use ottla_machine::{NodeId, Time};
use ottla_metadata::{Image, Topic};
use ottla_record::{Batches, COMMIT, control_kind};

use super::World;
use super::truth::{Keeps, LETTERS, Place};

/// So long a node is away that is waited for by nobody.
pub(super) const AWAY_MS: i64 = 1_000_000_000;

/// Who stops in less than this has waited for no timeout.
const SOON_MS: i64 = 1_500;

impl World {
    /// The faults are over: all comes to be well, or the run has failed.
    pub fn peace(&mut self) -> Result<(), String> {
        self.heal();
        self.truth.calm = true;
        self.within("the cluster is whole", World::is_whole)?;
        self.gets_on("everybody gets on")?;
        if !self.shape.moves && self.rng.below(2) == 0 {
            let id = 1 + self.rng.below(self.shape.nodes as u64) as i32;
            let id = self.shape.fragile.unwrap_or(id);
            let power = self.rng.below(2) == 0;
            self.end(id, AWAY_MS, power);
            self.gets_on("everybody gets on without one node")?;
            self.node(id).up_at = self.now;
            self.network.hurry(self.now.after_ms(1));
        }
        // Nobody asks any more.
        self.clients
            .iter_mut()
            .for_each(|client| client.work.rest());
        self.within("everybody comes to an end", |world| {
            let mut clients = world.clients.iter();
            clients.all(|client| client.next_at == Time::NEVER)
        })?;
        self.within("all is committed in every copy", |world| {
            world.is_whole() && world.is_settled()
        })?;
        self.within("the copies are the same", |world| {
            world.is_whole() && world.is_settled() && world.agree()
        })?;
        self.judge()?;
        if self.rng.below(4) == 0 {
            self.stop_all()?;
        }
        Ok(())
    }

    fn stop_all(&mut self) -> Result<(), String> {
        (1..=self.shape.nodes).for_each(|id| self.stop(id, AWAY_MS));
        self.within("everybody has stopped", |world| {
            world.nodes.values().all(|node| node.up.is_none())
        })
    }

    /// All nodes are stopped at the same moment, with their clients at work: none waits for what cannot come any more.
    #[allow(dead_code, reason = "the simulator compiles this file, too")]
    pub fn stop_together(&mut self) -> Result<(), String> {
        self.heal();
        self.truth.calm = true;
        self.within("the cluster is whole", World::is_whole)?;
        self.gets_on("everybody gets on")?;
        let soon = self.now.after_ms(SOON_MS);
        self.stop_all()?;
        self.oracle = "a cluster stops as one";
        match self.now <= soon {
            true => Ok(()),
            false => Err(format!("it took more than {SOON_MS} ms")),
        }
    }

    /// Every client achieves something, and the group is stable.
    pub(super) fn gets_on(&mut self, what: &'static str) -> Result<(), String> {
        let achieved = |world: &World| -> Vec<u64> {
            let clients = world.clients.iter();
            clients.map(|client| client.work.achieved()).collect()
        };
        let before = achieved(self);
        let stuck = |world: &World| -> Vec<usize> {
            let after = achieved(world);
            let done = |nth: usize| before[nth] > 0 && world.clients[nth].next_at == Time::NEVER;
            let all = 0..after.len();
            all.filter(|nth| after[*nth] <= before[*nth] && !done(*nth))
                .collect()
        };
        let ended = self.within(what, |world| {
            world.truth.commits.agree() && stuck(world).is_empty()
        });
        ended.map_err(|why| {
            let clients = stuck(self).into_iter().map(|nth| &self.clients[nth].work);
            let clients: Vec<String> = clients.map(|work| work.tell()).collect();
            format!("{why}; stuck: {clients:?}")
        })
    }

    /// The newest metadata that a node has.
    pub(super) fn image(&self) -> Option<&Arc<Image>> {
        let lives = self.nodes.values().filter_map(|node| node.up.as_ref());
        let images = lives.map(|life| life.broker.image());
        images.max_by_key(|image| image.offset)
    }

    /// Every node serves and knows the same, and no partition lacks a leader or a copy.
    pub(super) fn is_whole(&self) -> bool {
        let Some(image) = self.image() else {
            return false;
        };
        let serve = self.nodes.values().all(|node| {
            let life = node.up.as_ref().filter(|_| node.serves);
            life.is_some_and(|life| life.broker.image().offset == image.offset)
        });
        let mut partitions = image.topics().flat_map(|topic| &topic.partitions);
        let active = image.brokers().all(|broker| !broker.fenced);
        serve && active && partitions.all(|it| it.has_leader() && it.isr.len() == it.replicas.len())
    }

    /// The copies of each partition are the same.
    pub(super) fn agree(&self) -> bool {
        let image = self.image().expect("somebody is there");
        let agree = |topic: &Arc<Topic>| {
            (0..topic.partitions.len() as i32).all(|index| self.copies_agree(topic, index))
        };
        image.topics().all(agree)
    }

    /// Each copy deletes and compacts when it likes: they are the same bytes from where all of them begin, or have the same newest record of each key.
    fn copies_agree(&self, topic: &Topic, index: i32) -> bool {
        let dir = format!("{}-{index}", topic.name);
        let replicas = &topic.partitions[index as usize].replicas;
        let logs = replicas
            .iter()
            .map(|id| self.nodes[&id.0].log(&dir).unwrap_or_default());
        let logs: Vec<Bytes> = logs.collect();
        let keeps = self.truth.keeps(topic.id);
        if keeps == Keeps::Newest || topic.name.starts_with("__") {
            return logs
                .iter()
                .map(|log| newest(log))
                .collect::<BTreeSet<_>>()
                .len()
                == 1;
        }
        let firsts = logs
            .iter()
            .filter_map(|log| Batches::new(log).flatten().next());
        let start = match keeps {
            Keeps::Some => firsts.map(|first| first.header().base_offset).max(),
            _ => self
                .truth
                .trimmed
                .get(&(topic.id, index))
                .map(|(trimmed, _)| *trimmed),
        };
        let logs = logs.iter().map(|log| from(log, start.unwrap_or(0)));
        logs.collect::<BTreeSet<_>>().len() == 1
    }

    /// Every copy knows that all it has is committed, and no transaction holds it up.
    pub(super) fn is_settled(&self) -> bool {
        let lives = self.nodes.values().filter_map(|node| node.up.as_ref());
        let mut held = lives.flat_map(|life| life.broker.logs());
        held.all(|it| {
            it.leaving || (it.last_stable_offset == it.assigned && it.high_watermark == it.assigned)
        })
    }

    /// How things stand, for who looks for a mistake.
    pub(super) fn standing(&self) -> Vec<String> {
        let Some(image) = self.image() else {
            return vec!["no node is up".to_owned()];
        };
        let brokers = image.brokers();
        let mut lines: Vec<String> = brokers
            .map(|it| format!("broker {}, fenced: {}", it.id, it.fenced))
            .collect();
        for topic in image.topics() {
            for (index, partition) in (0..).zip(&topic.partitions) {
                let name = format!("{}-{index}", topic.name);
                let copies = partition.replicas.iter().map(|id| {
                    let log = self.nodes[&id.0].log(&name);
                    (id.0, log.map(|log| (log.len(), ottla_record::crc32c(&log))))
                });
                let copies: Vec<_> = copies.collect();
                let (leader, epoch) = (partition.leader.0, partition.leader_epoch.0);
                let numbers = |nodes: &[NodeId]| nodes.iter().map(|it| it.0).collect::<Vec<_>>();
                let (isr, elr) = (numbers(&partition.isr), numbers(&partition.elr));
                lines.push(format!(
                    "{name}: {leader} leads in epoch {epoch}, in sync {isr:?}, eligible {elr:?}, bytes {copies:?}"
                ));
            }
        }
        for (id, life) in self
            .nodes
            .iter()
            .filter_map(|(id, it)| Some((id, it.up.as_ref()?)))
        {
            for it in life
                .broker
                .logs()
                .filter(|it| it.last_stable_offset < it.assigned)
            {
                let offsets = [
                    it.log_start,
                    it.last_stable_offset,
                    it.high_watermark,
                    it.assigned,
                ]
                .map(|offset| offset.0);
                lines.push(format!(
                    "node {id}, {:?}: start, stable, committed, end {offsets:?}",
                    it.id
                ));
            }
        }
        lines
    }

    /// What clients were told is there.
    pub(super) fn judge(&mut self) -> Result<(), String> {
        self.oracle = "transactions are whole";
        let image = Arc::clone(self.image().expect("somebody is there"));
        for topic in image.topics().filter(|topic| &*topic.name == LETTERS) {
            for index in 0..topic.partitions.len() as i32 {
                let log = self.leaders_log(topic, index);
                self.truth
                    .history
                    .read_all(self.now, (topic.id, index), &log)?;
            }
        }
        let lasting = self.judge_records()?;
        self.oracle = "transactions are whole";
        self.truth.transactions.judge(&lasting)?;
        self.oracle = "what was deleted stays so";
        self.judge_deletions()
    }

    /// Every record that clients were told of is with its partition's leader. The logs of the topic that stays.
    pub(super) fn judge_records(&mut self) -> Result<Vec<(Place, i64, Vec<u8>)>, String> {
        self.oracle = "what was acknowledged is there";
        let image = self.image().expect("somebody is there");
        let mut lasting = Vec::new();
        let told = self.truth.told.keys();
        for place in told.filter(|place| !self.truth.deleted.contains(&place.0)) {
            let Some(topic) = image.topic(place.0) else {
                return Err(format!("the topic of {place:?} is gone"));
            };
            let log = self.leaders_log(topic, place.1);
            self.truth.judge(*place, &log)?;
            if self.truth.topics[0].id == Some(place.0) {
                let (trimmed, _) = self.truth.trimmed.get(place).copied().unwrap_or_default();
                lasting.push((*place, trimmed, log.to_vec()));
            }
        }
        Ok(lasting)
    }

    fn leaders_log(&self, topic: &Topic, index: i32) -> Bytes {
        let leader = self.nodes.get(&topic.partitions[index as usize].leader.0);
        let log = leader.and_then(|node| node.log(&format!("{}-{index}", topic.name)));
        log.unwrap_or_default()
    }

    /// Every partition is led by a node that is up.
    pub(super) fn is_led(&self) -> bool {
        let image = self.image().expect("somebody is there");
        let mut partitions = image.topics().flat_map(|topic| &topic.partitions);
        let up = |id| self.nodes.get(id).is_some_and(|node| node.serves);
        partitions.all(|partition| up(&partition.leader.0))
    }

    /// What clients were told is deleted is so in every copy.
    fn judge_deletions(&self) -> Result<(), String> {
        for (place, (_, trimmed)) in &self.truth.trimmed {
            let lives = self.nodes.iter();
            for (id, life) in lives.filter_map(|(id, node)| Some((id, node.up.as_ref()?))) {
                let mut logs = life.broker.logs();
                let copy = logs.find(|it| (it.id.topic_id, it.id.index) == *place);
                let start = copy.map(|it| it.log_start.0);
                if start.is_some_and(|start| start < *trimmed) {
                    return Err(format!(
                        "{place:?} was deleted up to {trimmed}, and begins at {start:?} on node {id}"
                    ));
                }
            }
        }
        Ok(())
    }
}

/// Offset and value of the newest record of each key that no transaction has aborted, or still holds.
fn newest(log: &[u8]) -> BTreeMap<Vec<u8>, (i64, Option<Vec<u8>>)> {
    let (mut held, mut open) = (Vec::new(), BTreeMap::<i64, Vec<_>>::new());
    for batch in Batches::new(log).flatten() {
        let (header, records) = (batch.header(), batch.records(1 << 20).expect("records"));
        for record in records.iter().flatten() {
            let value = (header.offset_of(&record), record.value.map(<[u8]>::to_vec));
            let keyed = (record.key.unwrap_or_default().to_vec(), value);
            if header.is_control() {
                let commits = control_kind(record.key).is_ok_and(|kind| kind == COMMIT);
                held.extend(
                    open.remove(&header.producer_id)
                        .filter(|_| commits)
                        .unwrap_or_default(),
                );
            } else if header.is_transactional() {
                open.entry(header.producer_id).or_default().push(keyed);
            } else {
                held.push(keyed);
            }
        }
    }
    held.sort();
    held.into_iter().collect()
}

/// The batches that reach to this offset or beyond it.
fn from(log: &[u8], offset: i64) -> Vec<u8> {
    let batches = Batches::new(log).flatten();
    let there = batches.filter(|batch| batch.header().next_offset() > offset);
    there.flat_map(|batch| batch.bytes().to_vec()).collect()
}
