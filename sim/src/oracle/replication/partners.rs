//! A candidate does not wait for a replica that its stored partners rule out, so those must be true.
//! If some replicas name only each other, no other disk has a later batch that one of them has.
//!
//! The rule is checked when a node dies, unless a fault has damaged or replaced any disk.

use ottla_machine::NodeId;

use crate::history::{Partition, Seen};
use crate::oracle::{Oracle, Scene, Verdict, fired};
use crate::readers::observer::LogCursor;
use crate::readers::on_disk;

const NAME: &str = "partners";

/// Replicas whose inventories name no other partner.
pub(super) struct Group {
    pub nodes: Vec<NodeId>,
    /// The leader epoch and the offset from which only they can have a record.
    pub epoch: i32,
    pub start: i64,
}

impl Group {
    /// The group of this node's replica, if it has one.
    pub(super) fn of(scene: &Scene<'_>, node: NodeId, partition: Partition) -> Option<Group> {
        let dir = &scene.truth(partition)?.log.dir;
        let mut group = Group {
            nodes: vec![node],
            epoch: 0,
            start: 0,
        };
        let mut visited = 0;
        while let Some(member) = group.nodes.get(visited) {
            let entry = on_disk::inventory_entry(scene.view(*member).media, dir);
            let partners = entry
                .filter(|it| it.topic_id == partition.topic)?
                .partners?;
            group.epoch = group.epoch.max(partners.epoch().0);
            group.start = group.start.max(partners.start().0);
            let new = Vec::from_iter(partners.nodes().filter(|it| !group.nodes.contains(it)));
            group.nodes.extend(new);
            visited += 1;
        }
        Some(group)
    }
}

/// See the module documentation.
#[derive(Clone, Debug, Default)]
pub struct Partners;

impl Oracle for Partners {
    fn see(&mut self, scene: &Scene<'_>, seen: &Seen<'_>) -> Verdict {
        let is_intact = scene.observer.damaged.iter().all(|it| !it.is_pending);
        if !matches!(seen, Seen::Died { .. }) || !is_intact {
            return Ok(());
        }
        let all = scene.observer.assignments();
        let mut degraded = all.filter(|(.., it)| it.isr.len() < it.replicas.len());
        degraded.try_for_each(|(partition, _, it)| check(scene, partition, &it.replicas))
    }
}

fn check(scene: &Scene<'_>, partition: Partition, replicas: &[NodeId]) -> Verdict {
    let group = Group::of(scene, scene.node, partition);
    let Some(group) = group.filter(|_| replicas.contains(&scene.node)) else {
        return Ok(());
    };
    let dir = &scene.observer.partitions[&partition].log.dir;
    let covered = |node: NodeId| {
        let batches = LogCursor::at(group.start).read(scene.view(node).media, dir, i64::MAX);
        let headers = batches.into_iter().map(|it| it.header);
        let later = headers.filter(|it| group.epoch <= it.partition_leader_epoch);
        Vec::from_iter(later.map(|it| (it.base_offset, it.partition_leader_epoch, it.crc)))
    };
    let own = covered(scene.node);
    for other in replicas.iter().filter(|it| !group.nodes.contains(it)) {
        if let Some((base, ..)) = covered(*other).iter().find(|it| own.contains(it)) {
            let (nodes, start) = (&group.nodes, group.start);
            return fired!(
                "{dir}: {nodes:?} have no other partner from offset {start} on, but node {other} has their batch at {base}"
            );
        }
    }
    Ok(())
}
