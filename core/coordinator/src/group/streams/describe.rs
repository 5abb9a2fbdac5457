//! StreamsGroupDescribe.

use std::sync::Arc;

use ottla_metadata::Image;

use super::groups::LiveGroup;
use super::layout::{Layout, partition_count};
use super::target::ASSIGNOR;
use crate::group::messages::{StreamsGroupDescription, StreamsMemberDescription};
use crate::group::record::Topology;
use crate::group::state::StreamsGroup;

pub(super) fn describe(
    stored: &StreamsGroup,
    live: Option<&LiveGroup>,
    image: &Image,
) -> StreamsGroupDescription {
    let membership = &stored.membership;
    let members = membership.members.iter().map(|(id, member)| {
        let current = membership.currents.get(id).cloned().unwrap_or_default();
        let target = membership.targets.get(id).cloned().unwrap_or_default();
        let report = live.and_then(|it| it.reports.get(id));
        let report = report.cloned().unwrap_or_default();
        StreamsMemberDescription {
            id: Arc::clone(id),
            epoch: current.epoch,
            metadata: Arc::clone(member),
            task_offsets: report.offsets,
            task_end_offsets: report.end_offsets,
            assigned: current.assigned.without_epochs(),
            target: Arc::unwrap_or_clone(target),
        }
    });
    StreamsGroupDescription {
        state: stored.state(),
        epoch: stored.epoch(),
        assignment_epoch: stored.assignment_epoch(),
        assignor: ASSIGNOR,
        topology: stored.topology.as_ref().map(|it| topology(it, image)),
        members: members.collect(),
    }
}

fn topology(stored: &Topology, image: &Image) -> Topology {
    let is_ready = Layout::new(stored, image).is_ready();
    let mut topology = stored.clone();
    topology.subtopologies.sort_by(|a, b| a.id.cmp(&b.id));
    for it in &mut topology.subtopologies {
        // Sorting invalidates their indexes.
        it.copartition_groups.clear();
        it.source_topics.sort();
        it.repartition_sinks.sort();
        for topics in [&mut it.repartition_sources, &mut it.changelogs] {
            topics.sort_by(|a, b| a.name.cmp(&b.name));
            for topic in topics.iter_mut().filter(|_| is_ready) {
                topic.partitions = partition_count(image, &topic.name).unwrap_or(0);
            }
        }
    }
    topology
}
