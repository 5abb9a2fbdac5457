//! Matches a topology against the cluster's topics: derives the tasks and the partition counts of
//! the internal topics, and finds what keeps the group from being ready.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ottla_machine::CollectBTree;
use ottla_metadata::Image;

use super::limits;
use super::topology::{self, Counts};
use crate::group::messages::StreamsStatus;
use crate::group::record::{CopartitionGroup, InternalTopic, Subtopology, Topology};

/// The topics that a status names. It only counts the others.
const NAMED_TOPICS: usize = 3;

type Problem = (StreamsStatus, String);

/// A topology in one version of the metadata.
#[derive(Clone, Debug, Default)]
pub(super) struct Layout {
    /// The subtopologies by id. It is empty unless the group is ready.
    pub subtopologies: BTreeMap<Arc<str>, Shape>,
    /// The reason why the group is not ready.
    pub problem: Option<Problem>,
    /// The internal topics to create next.
    pub missing: Vec<InternalTopic>,
}

/// The tasks of a subtopology.
#[derive(Clone, Debug)]
pub(super) struct Shape {
    pub tasks: i32,
    pub is_stateful: bool,
    /// The topics that it reads with their partition counts, the largest first.
    pub inputs: Vec<(Arc<str>, i32)>,
}

impl Layout {
    pub fn new(topology: &Topology, image: &Image) -> Layout {
        derive(topology, image).unwrap_or_else(|problem| Layout {
            problem: Some(problem),
            ..Layout::default()
        })
    }

    pub fn is_ready(&self) -> bool {
        self.problem.is_none()
    }
}

/// The partition count of a topic that exists.
pub(super) fn partition_count(image: &Image, topic: &str) -> Option<i32> {
    let topic = image.topic_named(topic)?;
    i32::try_from(topic.partitions.len()).ok()
}

fn derive(topology: &Topology, image: &Image) -> Result<Layout, Problem> {
    let incorrect = |why| (StreamsStatus::IncorrectlyPartitionedTopics, why);
    // Kafka may have stored a topology that a join would be rejected for here.
    topology::validate(topology).map_err(incorrect)?;
    let sources = topology.subtopologies.iter();
    let sources = sources.flat_map(|it| &it.source_topics);
    let absent = sources.filter(|it| image.topic_named(it).is_none());
    let absent: BTreeSet<&Arc<str>> = absent.collect_btree();
    if !absent.is_empty() {
        let why = format!("Source topics {} are missing.", summary(absent.into_iter()));
        return Err((StreamsStatus::MissingSourceTopics, why));
    }
    let source_count = |topic: &str| partition_count(image, topic).unwrap_or(0);
    let mut plan = Plan::new(topology, image, source_count);
    for subtopology in topology::in_kafka_order(topology) {
        for group in &subtopology.copartition_groups {
            plan.copartition(subtopology, group).map_err(incorrect)?;
        }
    }
    let shapes = topology.subtopologies.iter();
    let shapes = shapes.map(|it| (Arc::clone(&it.id), plan.shape(it)));
    let subtopologies: BTreeMap<Arc<str>, Shape> = shapes.collect_btree();
    check_sizes(&subtopologies).map_err(incorrect)?;
    let missing = plan.missing(topology, &subtopologies).map_err(incorrect)?;
    if missing.is_empty() {
        return Ok(Layout {
            subtopologies,
            ..Layout::default()
        });
    }
    let why = format!("Internal topics are missing: {}", summary(missing.keys()));
    let mut partitions = 0;
    let missing = missing.into_values().take_while(|topic| {
        let is_first = partitions == 0;
        partitions += size(topic.partitions);
        is_first || partitions <= limits::CREATED_PARTITIONS
    });
    Ok(Layout {
        subtopologies: BTreeMap::new(),
        problem: Some((StreamsStatus::MissingInternalTopics, why)),
        missing: missing.collect(),
    })
}

fn size(count: i32) -> usize {
    usize::try_from(count).unwrap_or(0)
}

fn check_sizes(subtopologies: &BTreeMap<Arc<str>, Shape>) -> Result<(), String> {
    let tasks = subtopologies.values().map(|it| size(it.tasks));
    topology::check_size(tasks.fold(0, usize::saturating_add), limits::TASKS, "tasks")?;
    let inputs = subtopologies.values().flat_map(|it| &it.inputs);
    let partitions = inputs.map(|(_, count)| size(*count)).sum();
    topology::check_size(partitions, limits::INPUT_PARTITIONS, "input partitions")
}

fn summary<T: ToString>(topics: impl ExactSizeIterator<Item = T>) -> String {
    let others = topics.len().saturating_sub(NAMED_TOPICS);
    let named: Vec<String> = topics.take(NAMED_TOPICS).map(|it| it.to_string()).collect();
    match others {
        0 => named.join(", "),
        _ => format!("{} and {others} more", named.join(", ")),
    }
}

/// The partition counts that the repartition topics should have.
struct Plan<'a> {
    image: &'a Image,
    counts: Counts,
    fixed: Counts,
    /// The count of the fixed topics, if they all have the same.
    common: Option<i32>,
}

impl<'a> Plan<'a> {
    fn new(topology: &Topology, image: &'a Image, source: impl Fn(&str) -> i32) -> Plan<'a> {
        let fixed = topology::fixed_counts(topology);
        let first = fixed.values().next().copied();
        Plan {
            image,
            counts: topology::repartition_counts(topology, source),
            common: first.filter(|first| fixed.values().all(|it| it == first)),
            fixed,
        }
    }

    /// The actual partition count of an input, or else the planned one.
    fn count(&self, topic: &str) -> i32 {
        let count = partition_count(self.image, topic);
        let count = count.or_else(|| self.counts.get(topic).copied());
        count.expect("the inputs of a valid topology exist or are planned")
    }

    /// Gives the group's repartition topics the partition count of its other topics.
    fn copartition(&mut self, of: &Subtopology, group: &CopartitionGroup) -> Result<(), String> {
        let sources = group.source_topics.iter();
        let sources = sources.map(|at| &of.source_topics[*at as usize]);
        let repartitions = group.repartition_sources.iter();
        let repartitions = repartitions.map(|at| &of.repartition_sources[*at as usize].name);
        let (given, flexible): (Vec<_>, Vec<_>) =
            repartitions.partition(|it| self.fixed.contains_key(*it));
        let given = sources.chain(given).map(|it| (it, self.count(it)));
        let given: BTreeMap<&Arc<str>, i32> = given.collect_btree();
        let first = given.iter().next();
        let other = first.and_then(|(_, first)| given.iter().find(|(_, it)| *it != first));
        if let Some(((a, of_a), (b, of_b))) = first.zip(other) {
            return Err(format!(
                "Topics {a} ({of_a} partitions) and {b} ({of_b} partitions) are joined or merged, \
                 so they need the same number of partitions. Repartition one of them."
            ));
        }
        // Kafka prefers the count of the topology's fixed topics even if none is in this group.
        let count = first.map(|(_, count)| *count).or(self.common);
        let count = count.or_else(|| flexible.iter().map(|it| self.count(it)).max());
        for (topic, count) in flexible.into_iter().filter_map(|it| Some((it, count?))) {
            self.counts.insert(Arc::clone(topic), count);
        }
        Ok(())
    }

    fn shape(&self, subtopology: &Subtopology) -> Shape {
        let inputs = subtopology.inputs();
        let mut inputs: Vec<_> = inputs.map(|it| (Arc::clone(it), self.count(it))).collect();
        inputs.sort_by_key(|(topic, count)| (Reverse(*count), Arc::clone(topic)));
        inputs.dedup();
        Shape {
            tasks: inputs[0].1,
            is_stateful: !subtopology.changelogs.is_empty(),
            inputs,
        }
    }

    /// Checks the internal topics that exist, and returns the others.
    fn missing(
        &self,
        topology: &Topology,
        shapes: &BTreeMap<Arc<str>, Shape>,
    ) -> Result<BTreeMap<Arc<str>, InternalTopic>, String> {
        let mut missing = BTreeMap::new();
        for subtopology in &topology.subtopologies {
            let tasks = shapes[&subtopology.id].tasks;
            let repartitions = subtopology.repartition_sources.iter();
            let repartitions = repartitions.map(|it| (it, self.counts[&it.name]));
            let changelogs = subtopology.changelogs.iter().map(|it| (it, tasks));
            for (topic, partitions) in repartitions.chain(changelogs) {
                match partition_count(self.image, &topic.name) {
                    Some(actual) if actual == partitions => {}
                    Some(actual) => {
                        return Err(format!(
                            "Internal topic {} has {actual} partitions, but the topology needs \
                             {partitions}. Reset the application to recreate it.",
                            topic.name
                        ));
                    }
                    None => {
                        let topic = InternalTopic {
                            partitions,
                            ..topic.clone()
                        };
                        missing.insert(Arc::clone(&topic.name), topic);
                    }
                }
            }
        }
        Ok(missing)
    }
}
