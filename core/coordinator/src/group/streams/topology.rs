//! Validates a topology, and derives the partition counts of its repartition topics. Nothing here
//! depends on which topics exist.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ottla_machine::{CollectBTree, quoted};

use super::limits;
use crate::group::record::{Subtopology, Topology};

/// Partition counts by topic.
pub(super) type Counts = BTreeMap<Arc<str>, i32>;

/// Returns the message for STREAMS_INVALID_TOPOLOGY, if there is a reason.
pub(super) fn validate(topology: &Topology) -> Result<(), String> {
    let subtopologies = &topology.subtopologies;
    if topology.epoch < 0 {
        return Err(format!(
            "The topology epoch {} is negative.",
            topology.epoch
        ));
    }
    let groups = subtopologies.iter().flat_map(|it| &it.copartition_groups);
    let indexes = groups.map(|it| (it.source_topics.len() + it.repartition_sources.len()).max(1));
    let names = subtopologies.iter().map(|it| it.topics().count());
    let mentions = names.chain(indexes).sum();
    check_size(subtopologies.len(), limits::SUBTOPOLOGIES, "subtopologies")?;
    check_size(mentions, limits::TOPIC_MENTIONS, "references to topics")?;
    let mut ids = BTreeSet::new();
    for subtopology in subtopologies {
        let checked = match ids.insert(&subtopology.id) {
            true => validate_subtopology(subtopology),
            false => Err("occurs twice".to_owned()),
        };
        checked.map_err(|why| format!("Subtopology {} {why}.", quoted(&subtopology.id)))?;
    }
    let counts = repartition_counts(topology, |_| 1);
    let sinks = subtopologies.iter().flat_map(|it| &it.repartition_sinks);
    let mut repartitions = subtopologies
        .iter()
        .flat_map(repartition_names)
        .chain(sinks);
    match repartitions.find(|it| !counts.contains_key(*it)) {
        Some(topic) => Err(format!(
            "Cannot derive the partition count of repartition topic {}: no path leads to it from a \
             source topic. Check the topology for loops and for topics that nothing writes.",
            quoted(topic)
        )),
        None => Ok(()),
    }
}

pub(super) fn check_size(size: usize, limit: usize, what: &str) -> Result<(), String> {
    match size <= limit {
        true => Ok(()),
        false => Err(format!(
            "The topology has {size} {what}, but the limit is {limit}. Split the application."
        )),
    }
}

fn validate_subtopology(subtopology: &Subtopology) -> Result<(), String> {
    if limits::SUBTOPOLOGY_ID_BYTES < subtopology.id.len() {
        let limit = limits::SUBTOPOLOGY_ID_BYTES;
        return Err(format!("has an id of more than {limit} bytes"));
    }
    if subtopology.inputs().next().is_none() {
        return Err("has no source topic".to_owned());
    }
    if let Some(topic) = subtopology.changelogs.iter().find(|it| it.partitions != 0) {
        return Err(format!(
            "sets {} partitions for changelog topic {}, but must leave the count undefined",
            topic.partitions,
            quoted(&topic.name)
        ));
    }
    if let Some(topic) = subtopology.internal_topics().find(|it| it.partitions < 0) {
        let name = quoted(&topic.name);
        return Err(format!("sets a negative partition count for topic {name}"));
    }
    let fit = |indexes: &[i16], len: usize| {
        let mut indexes = indexes.iter();
        indexes.all(|it| usize::try_from(*it).is_ok_and(|it| it < len))
    };
    let are_valid = subtopology.copartition_groups.iter().all(|it| {
        fit(&it.source_topics, subtopology.source_topics.len())
            && fit(
                &it.repartition_sources,
                subtopology.repartition_sources.len(),
            )
    });
    match are_valid {
        true => Ok(()),
        false => Err("has a copartition group with an index outside its topics".to_owned()),
    }
}

fn repartition_names(subtopology: &Subtopology) -> impl Iterator<Item = &Arc<str>> {
    subtopology.repartition_sources.iter().map(|it| &it.name)
}

/// Whether two topologies are equal, apart from the order of their subtopologies.
pub(super) fn are_equal(a: &Topology, b: &Topology) -> bool {
    let [of_a, of_b] = [a, b].map(|it| {
        let by_id = it.subtopologies.iter().map(|it| (&it.id, it));
        by_id.collect_btree::<BTreeMap<_, _>>()
    });
    a.epoch == b.epoch && of_a == of_b
}

/// The topics that must exist, sorted.
pub(super) fn required_topics(topology: &Topology) -> impl Iterator<Item = &str> {
    let names = topology.subtopologies.iter().flat_map(|it| {
        let internal = it.internal_topics().map(|it| &it.name);
        it.source_topics.iter().chain(internal)
    });
    let names: BTreeSet<&str> = names.map(|it| &**it).collect_btree();
    names.into_iter()
}

/// The repartition topics whose partition count the application has set.
pub(super) fn fixed_counts(topology: &Topology) -> Counts {
    let topics = topology.subtopologies.iter();
    let topics = topics.flat_map(|it| &it.repartition_sources);
    let fixed = topics.filter(|it| it.partitions != 0);
    fixed
        .map(|it| (it.name.clone(), it.partitions))
        .collect_btree()
}

/// Gives each repartition topic the largest partition count among the inputs of its writer. Kafka
/// sweeps the subtopologies until nothing changes, and uses the inputs that are known by then. This
/// visits them in the same order, but each only once.
pub(super) fn repartition_counts(topology: &Topology, source: impl Fn(&str) -> i32) -> Counts {
    let mut counts = fixed_counts(topology);
    let subtopologies = in_kafka_order(topology);
    let mut readers: BTreeMap<&str, Vec<usize>> = BTreeMap::new();
    // The sweep and the position at which a subtopology has a known input.
    let mut due: BTreeSet<(usize, usize)> = BTreeSet::new();
    for (at, subtopology) in subtopologies.iter().enumerate() {
        for name in repartition_names(subtopology) {
            readers.entry(name).or_default().push(at);
        }
        let has_fixed = repartition_names(subtopology).any(|it| counts.contains_key(it));
        if has_fixed || !subtopology.source_topics.is_empty() {
            due.insert((0, at));
        }
    }
    let mut visited = BTreeSet::new();
    while let Some((sweep, at)) = due.pop_first() {
        if !visited.insert(at) {
            continue;
        }
        let subtopology = subtopologies[at];
        let known = repartition_names(subtopology).filter_map(|it| counts.get(it).copied());
        let sources = subtopology.source_topics.iter().map(|it| source(it));
        let count = known.chain(sources).max().expect("an input is known");
        for sink in &subtopology.repartition_sinks {
            counts.entry(Arc::clone(sink)).or_insert(count);
            let readers = readers.remove(&**sink).into_iter().flatten();
            due.extend(readers.map(|next| (sweep + usize::from(next < at), next)));
        }
    }
    counts
}

/// The subtopologies in the order of a Java `HashMap` that is keyed by id. Derived counts can depend
/// on the order, and must match those of the topics that Kafka has created.
pub(super) fn in_kafka_order(topology: &Topology) -> Vec<&Subtopology> {
    let needed = (topology.subtopologies.len() * 4).div_ceil(3);
    let buckets = needed.next_power_of_two().max(16);
    let mut subtopologies: Vec<&Subtopology> = topology.subtopologies.iter().collect();
    subtopologies.sort_by_cached_key(|it| {
        let units = it.id.encode_utf16().map(u32::from);
        let hash = units.fold(0_u32, |hash, unit| hash.wrapping_mul(31).wrapping_add(unit));
        (hash ^ (hash >> 16)) as usize % buckets
    });
    subtopologies
}
