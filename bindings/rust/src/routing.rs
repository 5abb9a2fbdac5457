//! Routes requests to the nodes of an embedded [`Broker`], using their metadata images.
//!
//! A node that cannot reach a majority is not trusted, because the others may have elected new
//! leaders.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicU32;
use std::time::Duration;

use bytes::Bytes;
use ottla_broker::ReplicaView;
use ottla_client::TopicPartition;
use ottla_machine::NodeId;
use ottla_metadata::{Image, Partition};
use ottla_protocol::ApiKey;

use crate::broker::Broker;
use crate::embedded_node::EmbeddedNode;
use crate::error::{Error, ErrorKind};
use crate::new_topic::NewTopic;
use crate::topics;
use crate::transport::{
    Body, ByLeader, Fetches, PartitionCounts, Target, Transport, coordinator, retry_until,
};

/// The interval between two checks.
const BACKOFF: Duration = Duration::from_millis(2);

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
        if self.is_cluster()
            && let Some(leader) = self.partition_leader(topic, partition)?
        {
            return Ok(leader);
        }
        // A single node leads every partition that exists.
        let known = topics::one(self, topic)?.partitions.len();
        match usize::try_from(partition).is_ok_and(|partition| partition < known) {
            true => Ok(self.members[0].id()),
            false => Err(Error::invalid(format!(
                "topic {topic} has no partition {partition}: its partition count is {known}"
            ))),
        }
    }

    /// The running nodes that can reach a majority.
    fn majority(&self) -> Result<Vec<&EmbeddedNode>, Error> {
        let mut responsive = self.responsive()?;
        if self.is_cluster() {
            responsive.retain(|member| self.is_in_majority(member));
        }
        if responsive.is_empty() {
            let why = "the cluster has no quorum: start the stopped nodes or call heal";
            return Err(Error::new(ErrorKind::Stopped, why));
        }
        Ok(responsive)
    }

    /// The newest metadata image of any node in the majority.
    pub(crate) fn latest_image(&self) -> Result<Image, Error> {
        if let [only] = &self.members[..] {
            return only.inspect(|broker| Image::clone(broker.image()));
        }
        let mut latest_image = Image::new();
        for member in self.majority()? {
            let image = member.inspect(|broker| match broker.committed_image() {
                Some(image) => image.clone(),
                None => Image::clone(broker.image()),
            })?;
            if image.offset > latest_image.offset {
                latest_image = image;
            }
        }
        Ok(latest_image)
    }

    /// Waits until all nodes in the majority have applied the committed metadata.
    pub(crate) fn wait_for_metadata(&self) -> Result<(), Error> {
        if !self.is_cluster() {
            return Ok(());
        }
        let latest_image = self.latest_image()?.offset;
        self.wait_for(|| {
            for member in self.majority()? {
                if member.inspect(|broker| broker.image().offset)? < latest_image {
                    return Ok(None);
                }
            }
            Ok(Some(()))
        })
    }

    /// Waits until these nodes are in the ISR of each of their partitions that has a reachable
    /// leader.
    pub(crate) fn wait_for_isr(&self, members: &[&EmbeddedNode]) -> Result<(), Error> {
        if !self.is_cluster() {
            return Ok(());
        }
        self.wait_for(|| {
            let majority = |node: i32| {
                let mut all = self.members.iter();
                all.any(|member| member.id() == node && self.is_in_majority(member))
            };
            let ids = members.iter().map(|member| member.id());
            let ids: Vec<i32> = ids.filter(|id| majority(*id)).collect();
            if ids.is_empty() {
                return Ok(Some(()));
            }
            let image = self.latest_image()?;
            let mut partitions = image.topics().flat_map(|topic| &topic.partitions);
            let is_lagging = partitions.any(|partition| {
                let mut replicas = partition.replicas.iter();
                let waits = |node: &NodeId| ids.contains(&node.0) && !partition.isr.contains(node);
                majority(partition.leader.0) && replicas.any(waits)
            });
            Ok((!is_lagging).then_some(()))
        })
    }

    fn wait_for<T>(&self, inspect: impl FnMut() -> Result<Option<T>, Error>) -> Result<T, Error> {
        retry_until("the cluster", BACKOFF, inspect)
    }

    /// Waits until a partition's leader knows that it leads, and returns it. Returns `None` if the
    /// partition does not exist.
    fn partition_leader(&self, topic: &str, index: i32) -> Result<Option<i32>, Error> {
        self.wait_for(|| {
            let image = self.latest_image()?;
            let Some(found) = partition(&image, topic, index) else {
                return Ok(Some(None));
            };
            let (leader, epoch) = (found.leader.0, found.leader_epoch);
            let member = self.majority()?.into_iter().find(|it| it.id() == leader);
            let Some(member) = member else {
                return Ok(None);
            };
            let name = topic.to_owned();
            let knows = member.inspect(move |broker| {
                let found = partition(broker.image(), &name, index);
                found.is_some_and(|found| found.leader_epoch == epoch)
            })?;
            Ok(knows.then_some(Some(leader)))
        })
    }

    fn route(&self, to: Target<'_>) -> Result<&EmbeddedNode, Error> {
        if let [only] = &self.members[..] {
            return Ok(only);
        }
        let node = match to {
            Target::Any => None,
            Target::Node(node) => Some(node),
            Target::Leader(topic, partition) => self.partition_leader(topic, partition)?,
            Target::Coordinator(group) => Some(self.wait_for(|| coordinator(self, group))?),
        };
        match node {
            Some(node) => self.member(node),
            None => Ok(self.majority()?[0]),
        }
    }
}

fn partition<'a>(image: &'a Image, topic: &str, index: i32) -> Option<&'a Partition> {
    let topic = image.topic_named(topic)?;
    let found = topic.partitions.get(usize::try_from(index).ok()?);
    found.map(|partition| &**partition)
}

impl Transport for Broker {
    fn send(
        &self,
        to: Target<'_>,
        key: ApiKey,
        version: i16,
        body: Body<'_>,
    ) -> Result<Bytes, Error> {
        self.route(to)?.send(key, version, body)
    }

    fn counts(&self) -> Result<PartitionCounts, Error> {
        let image = self.latest_image()?;
        let topics = image.topics();
        let topics = topics.filter(|topic| !topic.name.starts_with("__"));
        let counts = topics.map(|topic| (topic.name.to_string(), topic.partitions.len()));
        Ok(counts.collect())
    }

    fn count(&self, topic: &str) -> Result<Option<usize>, Error> {
        let image = self.latest_image()?;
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

    fn by_leader(&self, counts: &PartitionCounts) -> Result<ByLeader, Error> {
        let mut by_leader = ByLeader::new();
        for (topic, count) in counts {
            for index in 0..*count as i32 {
                let leader = match &self.members[..] {
                    [only] => only.id(),
                    // If the topic has just been deleted, any node reports that.
                    _ => self
                        .partition_leader(topic, index)?
                        .unwrap_or(self.majority()?[0].id()),
                };
                let partitions = by_leader.entry(leader).or_default();
                partitions.push(TopicPartition::new(&**topic, index));
            }
        }
        Ok(by_leader)
    }

    fn ends(&self, _: &PartitionCounts) -> Result<Vec<(String, i32, i64)>, Error> {
        let mut ends = BTreeMap::new();
        for member in self.majority()? {
            let logs = member.inspect(|broker| {
                let logs = broker.logs().filter(|log| !log.leaving);
                let end = |log: ReplicaView<'_>| {
                    let partition = (log.topic.to_owned(), log.id.index);
                    (partition, log.leader_epoch, log.assigned.0)
                };
                logs.map(end).collect::<Vec<_>>()
            })?;
            for (partition, epoch, end) in logs {
                // A former leader may not know about the new epoch yet.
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
        for member in self.majority()? {
            all.extend(member.inspect(|broker| {
                let fetches = broker.waiting_fetches();
                let fetches = fetches.map(|(client, topic, at)| (client.into(), topic.into(), at));
                fetches.collect::<Fetches>()
            })?);
        }
        Ok(all)
    }

    fn nodes(&self) -> Result<Vec<i32>, Error> {
        let majority = self.majority()?;
        Ok(majority.iter().map(|member| member.id()).collect())
    }

    fn is_single_node(&self) -> bool {
        !self.is_cluster()
    }

    fn has_stable_leaders(&self) -> bool {
        // After a restart, the leader of a tiered partition first reads its manifest.
        let statics = &self.members[0].configuration.statics;
        self.is_single_node() && !statics.is("remote.log.storage.system.enable")
    }

    fn round_robin(&self) -> &AtomicU32 {
        &self.round_robin
    }
}
