//! Lists the partitions behind each member's endpoint, which clients use to route interactive
//! queries.

use std::sync::Arc;

use super::layout::Layout;
use crate::group::messages::EndpointPartitions;
use crate::group::record::{StreamsAssignment, StreamsMember, Tasks};

/// Returns an entry for each member that has an endpoint.
pub(super) fn list<'a>(
    layout: &Layout,
    members: impl Iterator<Item = (&'a StreamsMember, &'a StreamsAssignment)>,
) -> Vec<EndpointPartitions> {
    let entries = members.filter_map(|(member, current)| {
        let endpoint = member.endpoint.clone()?;
        let assigned = current.assigned.without_epochs();
        Some(EndpointPartitions {
            endpoint,
            active: partitions(layout, &assigned.active),
            standby: partitions(layout, &assigned.standby),
        })
    });
    entries.collect()
}

fn partitions(layout: &Layout, tasks: &Tasks) -> Vec<(Arc<str>, Vec<i32>)> {
    let of_subtopologies = tasks.iter().filter_map(|(id, tasks)| {
        let inputs = layout.subtopologies.get(id)?.inputs.iter();
        let inputs = inputs.map(|(topic, count)| {
            let partitions: Vec<i32> = tasks.range(..count).copied().collect();
            (Arc::clone(topic), partitions)
        });
        Some(inputs.take_while(|(_, partitions)| !partitions.is_empty()))
    });
    of_subtopologies.flatten().collect()
}
