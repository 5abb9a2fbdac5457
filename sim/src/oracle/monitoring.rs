//! Metrics and Metadata responses describe the cluster as it is.
//!
//! - In an idle cluster, each partition's end offset is reported once, by its leader, and each
//!   committed offset has a lag, wherever its partition is.
//! - Metadata lists a replica as offline if its broker is fenced or lacks its directory.

use std::collections::BTreeMap;

use ottla_machine::{Inspect, Machine, Offset};
use ottla_protocol::Uuid;

use super::{Oracle, Rest, Scene, Verdict, fired};
use crate::history::{Ask, Reply, Seen, TopicMetadata};

const NAME: &str = "monitoring";
/// The first version of Metadata with topic ids. All such versions have offline replicas.
const WITH_IDS: i16 = 10;

/// See the module documentation.
#[derive(Clone, Debug, Default)]
pub struct Monitoring {
    /// For each open Metadata request, the broker's image when it was sent.
    images: BTreeMap<u64, Offset>,
}

impl Oracle for Monitoring {
    fn name(&self) -> &'static str {
        NAME
    }

    fn see(&mut self, scene: &Scene<'_>, seen: &Seen<'_>) -> Verdict {
        let applied = || scene.broker.map(|broker| broker.image().offset);
        match seen {
            Seen::SentRequest(asked)
                if matches!(asked.ask, Ask::Metadata { .. }) && asked.version >= WITH_IDS =>
            {
                self.images.extend(
                    applied()
                        .filter(|_| scene.view(scene.node).ready)
                        .map(|offset| (asked.number, offset)),
                );
            }
            Seen::Answered(asked, Reply::Metadata { topics }) => {
                let before = self.images.remove(&asked.number);
                if before.is_some() && before == applied() && !scene.ledger.died_since(asked.at) {
                    return topics
                        .iter()
                        .try_for_each(|topic| check_offline_replicas(scene, topic));
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn rested(&mut self, scene: &Scene<'_>, _: Rest) -> Verdict {
        let Some(broker) = scene.broker else {
            return Ok(());
        };
        let mut gauges = Gauges::default();
        broker.inspect(&mut gauges);
        for (partition, topic, assignment) in scene
            .observer
            .assignments()
            .filter(|(_, it, _)| !it.name.starts_with("__"))
        {
            let (truth, index) = (&scene.observer.partitions[&partition], partition.index);
            let reported = gauges.get(
                "kafka_topic_partition_current_offset",
                "",
                &topic.name,
                index,
            );
            let expected = (assignment.leader == scene.node).then(|| truth.log.end());
            if reported != expected && !truth.unclean {
                return fired(
                    NAME,
                    format!(
                        "the end offset of {} is reported as {reported:?}, not {expected:?}",
                        truth.log.dir
                    ),
                );
            }
            for (name, group) in broker.groups().flat_map(|(_, groups, _)| groups.groups()) {
                let has_lag = gauges
                    .get("kafka_consumergroup_lag", name, &topic.name, index)
                    .is_some();
                if group.commit(&topic.name, index).is_some() && !has_lag {
                    return fired(
                        NAME,
                        format!(
                            "group {name} has an offset for {}, but no lag",
                            truth.log.dir
                        ),
                    );
                }
            }
        }
        Ok(())
    }
}

fn check_offline_replicas(scene: &Scene<'_>, topic: &TopicMetadata) -> Verdict {
    let Some(image) = scene.broker.map(|broker| broker.image()) else {
        return Ok(());
    };
    for (index, assignment) in (0..).zip(
        image
            .topic(Uuid(topic.id))
            .iter()
            .flat_map(|it| &it.partitions),
    ) {
        for (replica, dir) in assignment.replicas.iter().zip(&assignment.directories) {
            let is_online = image
                .broker(*replica)
                .is_some_and(|it| !it.fenced && it.dirs.contains(dir));
            if is_online == topic.offline.contains(&(index, replica.0)) {
                let state = if is_online { "online" } else { "offline" };
                return fired(
                    NAME,
                    format!(
                        "Metadata misreports the {state} replica of {}-{index} on node {replica}",
                        topic.name
                    ),
                );
            }
        }
    }
    Ok(())
}

/// Gauges by name, group, topic and partition.
#[derive(Default)]
struct Gauges(BTreeMap<(&'static str, [String; 3]), i64>);

impl Gauges {
    fn get(&self, name: &'static str, group: &str, topic: &str, index: i32) -> Option<i64> {
        self.0
            .get(&(
                name,
                [group.to_owned(), topic.to_owned(), index.to_string()],
            ))
            .copied()
    }
}

impl Inspect for Gauges {
    fn counter(&mut self, _: &'static str, _: &[(&'static str, &str)], _: u64) {}

    fn gauge(&mut self, name: &'static str, labels: &[(&'static str, &str)], value: i64) {
        let label = |wanted| {
            labels
                .iter()
                .find(|(name, _)| *name == wanted)
                .map_or("", |(_, value)| value)
                .to_owned()
        };
        self.0.insert(
            (name, ["consumergroup", "topic", "partition"].map(label)),
            value,
        );
    }
}
