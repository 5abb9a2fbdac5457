//! Who answers for what among the nodes of a [`Broker`]: one node for everything; of several, the leaders. In: their metadata, looked at from inside.
//! Out: the node that a request goes to.
//!
//! A1: what a node knows that most of the others do not hear is not believed: they may have chosen another leader.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicU32;
use std::time::Duration;

use bytes::Bytes;
use ottla_broker::ReplicaView;
use ottla_machine::NodeId;
use ottla_metadata::{Image, Partition};
use ottla_protocol::ApiKey;

use crate::broker::Broker;
use crate::error::{Error, ErrorKind};
use crate::member::Member;
use crate::new_topic::NewTopic;
use crate::topics;
use crate::wire::{Body, ByLeader, Counts, Fetches, To, Wire, coordinator, until};

/// How long somebody waits before looking again.
const PAUSE: Duration = Duration::from_millis(2);

impl Broker {
    /// Returns the node id of a partition's leader. If the leader is stopped or isolated, this
    /// waits for a new one.
    ///
    /// ```
    /// let cluster = ottla::Broker::builder().nodes(3).topic("orders", 1).start()?;
    /// let first = cluster.leader("orders", 0)?;
    /// cluster.crash_node(first)?;
    /// assert_ne!(cluster.leader("orders", 0)?, first);
    /// # Ok::<(), ottla::Error>(())
    /// ```
    pub fn leader(&self, topic: &str, partition: i32) -> Result<i32, Error> {
        if self.is_several()
            && let Some(leader) = self.led(topic, partition)?
        {
            return Ok(leader);
        }
        // Of one node: whether there is such a partition.
        let known = topics::one(self, topic)?.partitions.len();
        match usize::try_from(partition).is_ok_and(|partition| partition < known) {
            true => Ok(self.members[0].id()),
            false => Err(Error::invalid(format!(
                "topic {topic} has no partition {partition}: its partition count is {known}"
            ))),
        }
    }

    /// Nodes that run and hear most of the others: A1.
    fn heard(&self) -> Result<Vec<&Member>, Error> {
        let mut awake = self.awake()?;
        if self.is_several() {
            awake.retain(|member| self.is_heard(member));
        }
        if awake.is_empty() {
            let why = "the cluster has no quorum: start the stopped nodes or call heal";
            return Err(Error::new(ErrorKind::Stopped, why));
        }
        Ok(awake)
    }

    /// The newest metadata that a node has.
    pub(crate) fn newest(&self) -> Result<Image, Error> {
        if let [only] = &self.members[..] {
            return only.look(|broker| Image::clone(broker.image()));
        }
        let mut newest = Image::new();
        for member in self.heard()? {
            let image = member.look(|broker| match broker.committed_image() {
                Some(image) => image.clone(),
                None => Image::clone(broker.image()),
            })?;
            if image.offset > newest.offset {
                newest = image;
            }
        }
        Ok(newest)
    }

    /// Waits until all nodes that hear the others serve what is committed now.
    pub(crate) fn agree(&self) -> Result<(), Error> {
        if !self.is_several() {
            return Ok(());
        }
        let newest = self.newest()?.offset;
        self.wait_for(|| {
            for member in self.heard()? {
                if member.look(|broker| broker.image().offset)? < newest {
                    return Ok(None);
                }
            }
            Ok(Some(()))
        })
    }

    /// Waits until these nodes have everything that is committed, of all partitions that somebody leads.
    pub(crate) fn wait_for_copies(&self, members: &[&Member]) -> Result<(), Error> {
        if !self.is_several() {
            return Ok(());
        }
        self.wait_for(|| {
            let heard = |node: i32| {
                let mut all = self.members.iter();
                all.any(|member| member.id() == node && self.is_heard(member))
            };
            let ids = members.iter().map(|member| member.id());
            let ids: Vec<i32> = ids.filter(|id| heard(*id)).collect();
            if ids.is_empty() {
                return Ok(Some(()));
            }
            let image = self.newest()?;
            let mut partitions = image.topics().flat_map(|topic| &topic.partitions);
            let lacks = partitions.any(|partition| {
                let mut copies = partition.replicas.iter();
                let waits = |node: &NodeId| ids.contains(&node.0) && !partition.isr.contains(node);
                heard(partition.leader.0) && copies.any(waits)
            });
            Ok((!lacks).then_some(()))
        })
    }

    fn wait_for<T>(&self, look: impl FnMut() -> Result<Option<T>, Error>) -> Result<T, Error> {
        until("the cluster", PAUSE, look)
    }

    /// Who leads a partition, once that node knows it; `None`: there is no such partition.
    fn led(&self, topic: &str, index: i32) -> Result<Option<i32>, Error> {
        self.wait_for(|| {
            let image = self.newest()?;
            let Some(found) = partition(&image, topic, index) else {
                return Ok(Some(None));
            };
            let (leader, epoch) = (found.leader.0, found.leader_epoch);
            let member = self.heard()?.into_iter().find(|it| it.id() == leader);
            let Some(member) = member else {
                return Ok(None);
            };
            let name = topic.to_owned();
            let knows = member.look(move |broker| {
                let found = partition(broker.image(), &name, index);
                found.is_some_and(|found| found.leader_epoch == epoch)
            })?;
            Ok(knows.then_some(Some(leader)))
        })
    }

    fn answering(&self, to: To<'_>) -> Result<&Member, Error> {
        if let [only] = &self.members[..] {
            return Ok(only);
        }
        let node = match to {
            To::Any => None,
            To::Node(node) => Some(node),
            To::Leader(topic, partition) => self.led(topic, partition)?,
            To::Coordinator(group) => {
                let found = self.wait_for(|| coordinator(self, group))?;
                Some(found.0)
            }
        };
        match node {
            Some(node) => self.member(node),
            None => Ok(self.heard()?[0]),
        }
    }
}

fn partition<'a>(image: &'a Image, topic: &str, index: i32) -> Option<&'a Partition> {
    let topic = image.topic_named(topic)?;
    let found = topic.partitions.get(usize::try_from(index).ok()?);
    found.map(|partition| &**partition)
}

impl Wire for Broker {
    fn ask(&self, to: To<'_>, key: ApiKey, version: i16, body: Body<'_>) -> Result<Bytes, Error> {
        self.answering(to)?.ask(key, version, body)
    }

    fn counts(&self) -> Result<Counts, Error> {
        let image = self.newest()?;
        let topics = image.topics();
        let topics = topics.filter(|topic| !topic.name.starts_with("__"));
        let counts = topics.map(|topic| (topic.name.to_string(), topic.partitions.len()));
        Ok(counts.collect())
    }

    fn count(&self, topic: &str) -> Result<Option<usize>, Error> {
        let image = self.newest()?;
        let topic = image.topic_named(topic);
        Ok(topic.map(|topic| topic.partitions.len()))
    }

    fn create_for_writing(&self, topic: &str) -> Result<(), Error> {
        let statics = &self.members[0].configuration.statics;
        match statics.is("auto.create.topics.enable") {
            true => self.create_missing(&[NewTopic::new(topic, -1)]),
            false => Ok(()),
        }
    }

    fn by_leader(&self, counts: &Counts) -> Result<ByLeader, Error> {
        let mut by_leader: BTreeMap<i32, Vec<(String, i32)>> = BTreeMap::new();
        for (topic, count) in counts {
            for index in 0..*count as i32 {
                let leader = match &self.members[..] {
                    [only] => only.id(),
                    // One that was deleted meanwhile is not there for anybody.
                    _ => self.led(topic, index)?.unwrap_or(self.heard()?[0].id()),
                };
                let partitions = by_leader.entry(leader).or_default();
                partitions.push((topic.clone(), index));
            }
        }
        Ok(by_leader.into_iter().collect())
    }

    fn ends(&self, _: &Counts) -> Result<Vec<(String, i32, i64)>, Error> {
        let mut ends = BTreeMap::new();
        for member in self.heard()? {
            let logs = member.look(|broker| {
                let logs = broker.logs().filter(|log| !log.leaving);
                let end = |log: ReplicaView<'_>| {
                    let partition = (log.topic.to_owned(), log.id.index);
                    (partition, log.leader_epoch, log.assigned.0)
                };
                logs.map(end).collect::<Vec<_>>()
            })?;
            for (partition, epoch, end) in logs {
                // Who led it before may not know of that yet.
                let last = ends.entry(partition).or_insert((epoch, end));
                if epoch > last.0 {
                    *last = (epoch, end);
                }
            }
        }
        let ends = ends.into_iter();
        let ends = ends.map(|((topic, index), (_, end))| (topic, index, end));
        Ok(ends.collect())
    }

    fn waiting_fetches(&self) -> Result<Fetches, Error> {
        let mut all = Fetches::new();
        for member in self.heard()? {
            all.extend(member.look(|broker| {
                let fetches = broker.waiting_fetches();
                let fetches = fetches.map(|(client, topic, at)| (client.into(), topic.into(), at));
                fetches.collect::<Fetches>()
            })?);
        }
        Ok(all)
    }

    fn nodes(&self) -> Result<Vec<i32>, Error> {
        let heard = self.heard()?;
        Ok(heard.iter().map(|member| member.id()).collect())
    }

    fn is_alone(&self) -> bool {
        !self.is_several()
    }

    fn turn(&self) -> &AtomicU32 {
        &self.turn
    }
}
