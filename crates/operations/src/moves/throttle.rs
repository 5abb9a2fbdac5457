//! Sets and restores replication throttles (KIP-73).
//!
//! A throttle has two parts: a rate on each broker, and on each topic the replicas that it applies
//! to. Only the partitions in flight are listed, so that a broker that restarts meanwhile catches
//! up on the others at full speed.

use std::collections::{BTreeMap, BTreeSet};

use ottla_client::admin::{AlterResourceConfigs, DescribeResourceConfigs, Resource};
use ottla_client::{Admin, Blocking, Error, ErrorCode};
use ottla_machine::CollectBTree;
use serde::Serialize;

use super::journal::{Journal, Pair};
use super::layout::{Layout, Move};
use super::polling::from_broker;

const RATES: [&str; 2] = [
    "leader.replication.throttled.rate",
    "follower.replication.throttled.rate",
];
const LISTS: [&str; 2] = [
    "leader.replication.throttled.replicas",
    "follower.replication.throttled.replicas",
];

/// Stands for a rate that is set but that the broker does not reveal, as some releases of Kafka do.
const HIDDEN: &str = "(hidden)";

/// The throttle configs that are set on a broker or a topic, or as the default of all brokers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Throttle {
    /// Where they are set.
    pub resource: Resource,
    /// The leader's rate or list of replicas.
    pub leader: Option<String>,
    /// The follower's rate or list of replicas.
    pub follower: Option<String>,
}

/// The throttles of all topics and running brokers.
pub fn list_throttles(admin: &Admin, layout: &Layout) -> Result<Vec<Throttle>, Error> {
    let topics: BTreeSet<&str> = layout
        .partitions
        .keys()
        .map(|id| &*id.topic)
        .collect_btree();
    let topics = topics.into_iter().map(|it| Resource::Topic(it.into()));
    let brokers = layout.running().map(Resource::Broker);
    let found = read(admin, topics.chain(brokers).chain([Resource::Cluster]))?;
    let set = found.into_iter().filter(|(_, pair)| *pair != [None, None]);
    let throttle = |(resource, [leader, follower]): (Resource, Pair)| Throttle {
        resource,
        leader,
        follower,
    };
    Ok(set.map(throttle).collect())
}

/// Removes throttles.
pub fn clear_throttles(admin: &Admin, throttles: &[Throttle]) -> Result<(), Error> {
    let resources = throttles.iter().map(|it| it.resource.clone());
    write_all(
        admin,
        &resources.map(|it| (it, [None, None])).collect_btree(),
    )
}

/// Keeps the throttles in line with the moves in flight.
pub(super) struct Throttler {
    /// Bytes per second, or `None` for no throttle of ours.
    rate: Option<u64>,
    /// The configs that differ from their earlier values. `None` is what an earlier run left.
    written: BTreeMap<Resource, Option<Pair>>,
}

impl Throttler {
    pub fn new(rate: Option<u64>, journal: &Journal) -> Throttler {
        let written = earlier(journal)
            .into_keys()
            .map(|it| (it, None))
            .collect_btree();
        Throttler { rate, written }
    }

    /// Throttles exactly `moves`. Returns the brokers that keep a rate which they do not reveal.
    pub fn update(
        &mut self,
        admin: &Admin,
        journal: &mut Journal,
        layout: &Layout,
        moves: &[&Move],
    ) -> Result<Vec<i32>, Error> {
        let copying = moves.iter().filter(|it| it.added().next().is_some());
        let moves: Vec<&Move> = copying.filter(|_| self.rate.is_some()).copied().collect();
        let running: BTreeSet<i32> = layout.running().collect_btree();
        let brokers = moves.iter().flat_map(|it| it.from.iter().chain(&it.to));
        let brokers: BTreeSet<i32> = brokers
            .filter(|it| running.contains(it))
            .copied()
            .collect_btree();
        let topics = moves
            .iter()
            .map(|it| Resource::Topic(it.id.topic.to_string()));
        let resources = topics.chain(brokers.iter().copied().map(Resource::Broker));
        let earlier = remember(admin, journal, resources.collect_btree())?;

        let mut wanted: BTreeMap<Resource, Pair> = BTreeMap::new();
        for it in moves {
            let resource = Resource::Topic(it.id.topic.to_string());
            if let Some(lists) = earlier.get(&resource) {
                let [leader, follower] = wanted.entry(resource).or_insert_with(|| lists.clone());
                extend(leader, it.id.partition, it.from.iter().copied());
                extend(follower, it.id.partition, it.added());
            }
        }
        let (rate, mut hidden) = (self.rate.map(|it| it.to_string()), Vec::new());
        for id in running {
            let resource = Resource::Broker(id);
            let is_used = brokers.contains(&id) || self.written.contains_key(&resource);
            if rate.is_some() && is_used {
                match earlier.contains_key(&resource) {
                    true => _ = wanted.insert(resource, [rate.clone(), rate.clone()]),
                    false => hidden.push(id),
                }
            }
        }
        let obsolete = self.written.keys().filter(|it| is_reachable(layout, it));
        let obsolete = obsolete.filter(|it| !wanted.contains_key(it));
        let obsolete = obsolete.filter_map(|it| Some((it.clone(), earlier.get(it)?.clone())));
        let mut changes: BTreeMap<Resource, Pair> = obsolete.collect_btree();
        let is_written = |it, pair| self.written.get(it).and_then(Option::as_ref) == Some(pair);
        let new = wanted.iter().filter(|(it, pair)| !is_written(*it, *pair));
        changes.extend(new.map(|(it, pair)| (it.clone(), pair.clone())));
        // After a failure, any of them may have been written.
        self.written
            .extend(changes.keys().map(|it| (it.clone(), None)));
        write_all(admin, &changes)?;
        for (resource, pair) in changes {
            match wanted.contains_key(&resource) {
                true => self.written.insert(resource, Some(pair)),
                false => self.written.remove(&resource),
            };
        }
        Ok(hidden)
    }
}

/// Restores the earlier throttles, and returns them. Those of stopped brokers stay in the journal.
pub(super) fn restore(
    admin: &Admin,
    journal: &mut Journal,
    layout: &Layout,
) -> Result<BTreeMap<Resource, Pair>, Error> {
    let mut earlier = earlier(journal);
    earlier.retain(|it, _| is_reachable(layout, it));
    let errors = write(admin, &earlier)?;
    // A user who may not change a config has not changed it in the first place.
    let current = read(admin, errors.keys().cloned())?;
    let mut failures = errors.into_iter();
    if let Some((_, error)) = failures.find(|(it, _)| current.get(it) != earlier.get(it)) {
        return Err(error);
    }
    journal.entries.topics.clear();
    let brokers = &mut journal.entries.brokers;
    brokers.retain(|id, _| !earlier.contains_key(&Resource::Broker(*id)));
    journal.save()?;
    Ok(earlier)
}

/// The leader's and the follower's values of the resources that exist.
pub(super) fn read(
    admin: &Admin,
    resources: impl IntoIterator<Item = Resource>,
) -> Result<BTreeMap<Resource, Pair>, Error> {
    let describe = DescribeResourceConfigs {
        resources: resources.into_iter().collect(),
        names: Some(
            RATES
                .iter()
                .chain(&LISTS)
                .map(|it| it.to_string())
                .collect(),
        ),
    };
    let mut found = BTreeMap::new();
    for (resource, result) in admin.run(describe).wait()? {
        let entries = match result {
            Err(error) if error.is(ErrorCode::UnknownTopicOrPartition) => continue,
            result => result.map_err(from_broker)?,
        };
        let source = match resource {
            Resource::Broker(_) => "broker",
            Resource::Cluster => "cluster",
            _ => "topic",
        };
        let value = |name: &str| {
            let mut entries = entries.iter();
            let entry = entries.find(|it| it.name == name && it.source == source)?;
            Some(entry.value.clone().unwrap_or_else(|| HIDDEN.into()))
        };
        let pair = names(&resource).map(value);
        found.insert(resource, pair);
    }
    Ok(found)
}

/// Saves the values of the resources that the journal lacks, and returns all earlier values.
fn remember(
    admin: &Admin,
    journal: &mut Journal,
    mut resources: BTreeSet<Resource>,
) -> Result<BTreeMap<Resource, Pair>, Error> {
    let known = earlier(journal);
    resources.retain(|it| !known.contains_key(it));
    if resources.is_empty() {
        return Ok(known);
    }
    for (resource, pair) in read(admin, resources)? {
        match resource {
            // It could not be restored.
            _ if pair.iter().flatten().any(|it| it == HIDDEN) => {}
            Resource::Broker(id) => _ = journal.entries.brokers.insert(id, pair),
            Resource::Topic(name) => _ = journal.entries.topics.insert(name, pair),
            _ => {}
        }
    }
    journal.save()?;
    Ok(earlier(journal))
}

fn earlier(journal: &Journal) -> BTreeMap<Resource, Pair> {
    let brokers = journal.entries.brokers.iter();
    let brokers = brokers.map(|(id, pair)| (Resource::Broker(*id), pair.clone()));
    let topics = journal.entries.topics.iter();
    let topics = topics.map(|(name, pair)| (Resource::Topic(name.clone()), pair.clone()));
    brokers.chain(topics).collect_btree()
}

/// Only a broker itself accepts changes of its configs.
fn is_reachable(layout: &Layout, resource: &Resource) -> bool {
    !matches!(resource, Resource::Broker(id) if layout.running().all(|it| it != *id))
}

fn names(resource: &Resource) -> [&'static str; 2] {
    match resource {
        Resource::Topic(_) => LISTS,
        _ => RATES,
    }
}

/// Adds replicas to a list of throttled replicas.
fn extend(list: &mut Option<String>, partition: i32, brokers: impl Iterator<Item = i32>) {
    let entries = list.iter().flat_map(|it| it.split(',')).map(str::trim);
    let mut entries: BTreeSet<String> = entries.map(String::from).collect_btree();
    if !entries.contains("*") {
        entries.remove("");
        entries.extend(brokers.map(|broker| format!("{partition}:{broker}")));
        *list = Some(Vec::from_iter(entries).join(","));
    }
}

/// Returns the errors, except those for topics that have been deleted.
fn write(
    admin: &Admin,
    values: &BTreeMap<Resource, Pair>,
) -> Result<BTreeMap<Resource, Error>, Error> {
    let change = |(resource, pair): (&Resource, &Pair)| {
        let configs = names(resource).map(String::from).into_iter();
        (resource.clone(), configs.zip(pair.clone()).collect_btree())
    };
    let alter = AlterResourceConfigs {
        changes: values.iter().map(change).collect_btree(),
        validate_only: false,
    };
    let (_, mut errors) = admin.run(alter).wait()?.split();
    errors.retain(|_, error| !error.is(ErrorCode::UnknownTopicOrPartition));
    Ok(errors)
}

fn write_all(admin: &Admin, values: &BTreeMap<Resource, Pair>) -> Result<(), Error> {
    let error = write(admin, values)?.into_values().next();
    error.map(from_broker).map_or(Ok(()), Err)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn list_keeps_its_earlier_replicas() {
        for (earlier, expected) in [
            (None, "0:1,0:2"),
            (Some(""), "0:1,0:2"),
            (Some("0:1, 7:3"), "0:1,0:2,7:3"),
            (Some("*"), "*"),
        ] {
            let mut list = earlier.map(String::from);
            extend(&mut list, 0, [1, 2].into_iter());
            assert_eq!(list.as_deref(), Some(expected));
        }
    }
}
