//! `ottla group list` and `describe`, for groups of every type.

use std::collections::{BTreeMap, BTreeSet};

use ottla_client::admin::{
    DescribeGroups, GroupDescription, ListCommittedOffsets, ListGroups, ListPartitionOffsets,
};
use ottla_client::{Start, TopicPartition};
use ottla_operations::selection::summarize;
use serde::Serialize;

use crate::context::Context;
use crate::error::{Failures, Result};
use crate::output::{Table, cell};

#[derive(Serialize)]
pub(crate) struct Group {
    #[serde(flatten)]
    pub(crate) description: GroupDescription,
    /// `None` if the group has no offsets, or the lag of one is unknown.
    lag: Option<i64>,
    pub(crate) offsets: Vec<Progress>,
}

/// A partition with a committed offset or an owner.
#[derive(Serialize)]
pub(crate) struct Progress {
    #[serde(flatten)]
    pub(crate) id: TopicPartition,
    pub(crate) offset: Option<i64>,
    end_offset: Option<i64>,
    lag: Option<i64>,
}

/// Describes groups with their lag, in a number of requests that does not grow with them.
pub(crate) fn fetch(
    groups: Vec<String>,
    failures: &mut Failures,
    cx: &Context,
) -> Result<Vec<Group>> {
    let described = failures.values(cx.run(DescribeGroups { groups })?);
    let groups = described.keys().cloned().collect();
    let mut committed = failures.values(cx.run(ListCommittedOffsets {
        groups,
        require_stable: false,
    })?);
    let mut groups = Vec::new();
    for (name, description) in described {
        let assigned = description.members.iter().flat_map(|it| &it.partitions);
        let mut offsets: BTreeMap<_, _> = assigned.map(|id| (id.clone(), (None, None))).collect();
        for it in committed.remove(&name).unwrap_or_default() {
            offsets.insert(
                TopicPartition::new(it.topic, it.partition),
                (Some(it.offset), it.lag),
            );
        }
        let offsets = offsets.into_iter().map(|(id, (offset, lag))| Progress {
            id,
            offset,
            end_offset: None,
            lag,
        });
        groups.push(Group {
            description,
            lag: None,
            offsets: offsets.collect(),
        });
    }
    let ids: BTreeSet<_> = groups
        .iter()
        .flat_map(|it| &it.offsets)
        .map(|it| it.id.clone())
        .collect();
    let (ends, errors) = cx
        .run(ListPartitionOffsets::new(ids, Start::Latest))?
        .split();
    if let Some(error) = errors.values().next() {
        cx.out.warn(format!("some lag is unknown: {error}"));
    }
    for group in &mut groups {
        for it in &mut group.offsets {
            it.end_offset = ends.get(&it.id).map(|it| it.offset);
            let behind = it
                .end_offset
                .zip(it.offset)
                .map(|(end, offset)| (end - offset).max(0));
            it.lag = it.lag.or(behind);
        }
        let mut committed = group
            .offsets
            .iter()
            .filter(|it| it.offset.is_some())
            .peekable();
        group.lag = committed
            .peek()
            .is_some()
            .then(|| committed.map(|it| it.lag).sum())
            .flatten();
    }
    Ok(groups)
}

#[derive(Serialize)]
struct Summary<'a> {
    group: &'a str,
    group_type: &'a str,
    state: &'a str,
    members: usize,
    topics: BTreeSet<&'a str>,
    lag: Option<i64>,
}

/// One row per group.
pub(crate) fn summary(groups: &[Group]) -> Table {
    let rows = groups.iter().map(|it| Summary {
        group: &it.description.group,
        group_type: &it.description.group_type,
        state: &it.description.state,
        members: it.description.members.len(),
        topics: it.offsets.iter().map(|it| &*it.id.topic).collect(),
        lag: it.lag,
    });
    Table::of(
        rows,
        ["GROUP", "TYPE", "STATE", "MEMBERS", "TOPICS", "LAG"],
        |it| {
            let (members, topics) = (it.members.to_string(), it.topics.len().to_string());
            [
                it.group.into(),
                it.group_type.into(),
                it.state.into(),
                members,
                topics,
                cell(it.lag),
            ]
        },
    )
}

pub(crate) fn list(cx: &Context) -> Result {
    let names = cx
        .run(ListGroups {})?
        .into_iter()
        .map(|it| it.group)
        .collect();
    let mut failures = Failures::default();
    let groups = fetch(names, &mut failures, cx)?;
    cx.out.list(&summary(&groups), "No groups.")?;
    failures.finish()
}

pub(crate) fn describe(names: Vec<String>, cx: &Context) -> Result {
    let mut failures = Failures::default();
    for (index, group) in fetch(names, &mut failures, cx)?.iter().enumerate() {
        let it = &group.description;
        cx.out.separate(index)?;
        cx.out.object(group)?;
        cx.out.fields(&[
            ("Group", it.group.clone()),
            ("Type", it.group_type.clone()),
            ("State", it.state.clone()),
            ("Assignor", it.protocol.clone()),
            ("Coordinator", format!("broker {}", it.coordinator)),
            ("Members", it.members.len().to_string()),
            ("Lag", cell(group.lag)),
        ])?;
        cx.out.section(&offset_table(group))?;
        let header = ["MEMBER", "INSTANCE", "CLIENT", "HOST", "PARTITIONS"];
        let members = Table::of(&it.members, header, |it| {
            let (instance, partitions) = (cell(it.instance_id.as_ref()), summarize(&it.partitions));
            [
                it.member_id.clone(),
                instance,
                it.client_id.clone(),
                it.host.clone(),
                partitions,
            ]
        });
        cx.out.section(&members.optional(&["INSTANCE"]))?;
    }
    failures.finish()
}

fn offset_table(group: &Group) -> Table {
    let mut owners: BTreeMap<&TopicPartition, Vec<String>> = BTreeMap::new();
    for member in &group.description.members {
        let name = format!(
            "{}@{}",
            member.client_id,
            member.host.trim_start_matches('/')
        );
        for id in &member.partitions {
            owners.entry(id).or_default().push(name.clone());
        }
    }
    let header = ["TOPIC", "PARTITION", "OFFSET", "END", "LAG", "CLIENT"];
    let table = Table::of(&group.offsets, header, |it| {
        let owner = match owners.get(&it.id).map_or(&[][..], Vec::as_slice) {
            [] => String::new(),
            [owner] => owner.clone(),
            all => format!("{} members", all.len()),
        };
        let (topic, partition) = (it.id.topic.to_string(), it.id.partition.to_string());
        [
            topic,
            partition,
            cell(it.offset),
            cell(it.end_offset),
            cell(it.lag),
            owner,
        ]
    });
    table.optional(&["CLIENT"])
}
