//! Finds the offset at which each partition starts: from the group's committed offsets, or from the
//! partition's leader.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_machine::{CollectBTree, plant, sometimes};
use ottla_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use ottla_protocol::messages::{ListOffsetsRequest, ListOffsetsResponse};
use ottla_protocol::{ApiKey, ErrorCode, Uuid};

use super::assignment::{Assignment, Partition};
use super::offset_fetch::{CommittedOffsets, FIRST_WITH_TOPIC_IDS, OffsetFetch};
use super::records::Stamps;
use crate::cluster::{Call, Key, Lane, Response};
use crate::config::Reset;
use crate::context::Context;
use crate::error::Error;
use crate::limits::ERROR_BACKOFF_MS;
use crate::offsets::{Start, TopicPartition, by_topic};

type Asked = Vec<(TopicPartition, Stamps)>;

#[derive(Debug, Default)]
pub(super) struct Positions {
    /// The partitions of the OffsetFetch request in flight.
    committed: Option<Asked>,
    /// The partitions of the ListOffsets request in flight, by broker.
    listed: BTreeMap<i32, Asked>,
}

impl Positions {
    pub(super) fn poll(&mut self, cx: &mut Context<'_>, assignment: &mut Assignment) {
        let (mut committed, mut failed) = (Vec::new(), Vec::new());
        let mut lookups: BTreeMap<i32, Vec<_>> = BTreeMap::new();
        assignment.partitions.for_each_marked(|slot, it| {
            if it.start.is_none() || it.is_revoked || it.has_error || !cx.is_due(it.backoff.until) {
                return;
            }
            if it.start == Some(Start::Committed) && cx.config.consumer.group.is_none() {
                failed.extend(reset(cx, it).err().map(|error| (slot, error)));
            }
            if it.start == Some(Start::Committed) {
                cx.cluster.watch(&it.id.topic);
                // The request needs the topic's id.
                match cx.cluster.topics.get(&it.id.topic) {
                    Some(topic) if topic.is_looked_up() => {
                        committed.push((it.id.clone(), it.stamps))
                    }
                    _ => cx.cluster.keep_refreshing(),
                }
            } else if let Some(leader) = cx.cluster.leader(&it.id).filter(|_| it.start.is_some()) {
                let entry = ListOffsetsPartition {
                    partition_index: it.id.partition,
                    current_leader_epoch: leader.epoch,
                    timestamp: timestamp(cx, it),
                };
                lookups
                    .entry(leader.node)
                    .or_default()
                    .push(((it.id.clone(), it.stamps), entry));
            }
        });
        for (slot, error) in failed {
            fail(cx, assignment, slot, error);
        }
        if let Some(group) = &cx.config.consumer.group
            && !committed.is_empty()
            && self.committed.is_none()
        {
            self.fetch_committed(cx, assignment, group.clone(), committed);
        }
        for (node, entries) in lookups {
            if !self.listed.contains_key(&node) {
                self.list(cx, node, entries);
            }
        }
    }

    fn fetch_committed(
        &mut self,
        cx: &mut Context<'_>,
        assignment: &mut Assignment,
        group: Arc<str>,
        asked: Asked,
    ) {
        let node = match cx.cluster.coordinator(&Key::Group(group.clone())) {
            Ok(Some(node)) => node,
            Ok(None) => return,
            Err(error) => return fail(cx, assignment, assignment.slots[&asked[0].0], error),
        };
        let topic_id = |id| assignment.partitions[assignment.slots[id]].topic_id;
        let partitions = asked.iter().map(|(id, _)| (id.clone(), topic_id(id)));
        let partitions: Vec<_> = partitions.collect();
        let is_by_id = partitions.iter().all(|(_, topic_id)| !topic_id.is_zero())
            && (cx.cluster).coordinator_supports(node, ApiKey::OffsetFetch, FIRST_WITH_TOPIC_IDS);
        if !is_by_id && !cx.cluster.has_recent_metadata(cx.now) {
            return;
        }
        let request = OffsetFetch { group, partitions };
        let call = Call::new(request, cx.config.request_timeout_ms);
        cx.cluster.network.call(node, Lane::Coordinator, call);
        sometimes!(cx.fx, "a consumer sent OffsetFetch");
        self.committed = Some(asked);
    }

    fn list(
        &mut self,
        cx: &mut Context<'_>,
        node: i32,
        entries: Vec<((TopicPartition, Stamps), ListOffsetsPartition)>,
    ) {
        let partitions = entries.iter().map(|((id, _), entry)| (id, entry.clone()));
        let request = ListOffsetsRequest {
            replica_id: -1,
            isolation_level: cx.config.consumer.read_committed.into(),
            topics: by_topic(partitions, |name, partitions| ListOffsetsTopic {
                name: name.into(),
                partitions,
            }),
            ..ListOffsetsRequest::default()
        };
        let call = Call::new(request, cx.config.request_timeout_ms);
        cx.cluster.network.call(node, Lane::Lookup, call);
        self.listed
            .insert(node, entries.into_iter().map(|(asked, _)| asked).collect());
    }

    pub(super) fn on_offset_fetch(
        &mut self,
        cx: &mut Context<'_>,
        assignment: &mut Assignment,
        response: &Response,
    ) {
        let what = |id: &TopicPartition| format!("cannot fetch the committed offset of {id}");
        let decoded = CommittedOffsets::decode(response);
        for (id, stamps) in self.committed.take().unwrap_or_default() {
            let topic_id = assignment.get(&id).map_or(Uuid::ZERO, |it| it.topic_id);
            let result = decoded.as_ref().map_err(Error::clone).and_then(|it| {
                Error::check(it.error_code, None, || what(&id))?;
                let (code, at) = it.get(&id, topic_id).ok_or_else(|| missing(&what(&id)))?;
                Error::check(code, None, || what(&id)).map(|()| at)
            });
            if let (Err(error), Some(group)) = (&result, &cx.config.consumer.group) {
                cx.cluster
                    .on_coordinator_error(&Key::Group(group.clone()), response.node, error);
                if error.is_unknown_topic() {
                    cx.cluster.refresh();
                }
            }
            let Some(slot) = assignment.current(&id, stamps) else {
                continue;
            };
            let partition = &mut assignment.partitions[slot];
            let result = result.and_then(|at| {
                if at.offset < 0 {
                    return reset(cx, partition);
                }
                partition.committed = Some(at.offset);
                partition.resolve(at);
                Ok(())
            });
            result.unwrap_or_else(|error| fail(cx, assignment, slot, error));
        }
        cx.notify();
    }

    pub(super) fn on_list_offsets(
        &mut self,
        cx: &mut Context<'_>,
        assignment: &mut Assignment,
        response: &Response,
    ) {
        let decoded = response.decode(ListOffsetsResponse::decode);
        let topics = decoded.iter().flat_map(|it| &it.topics);
        let entries: BTreeMap<_, _> = topics
            .flat_map(|topic| {
                topic
                    .partitions
                    .iter()
                    .map(move |it| ((&*topic.name, it.partition_index), it))
            })
            .collect_btree();
        for (id, stamps) in self.listed.remove(&response.node).unwrap_or_default() {
            let Some(slot) = assignment.current(&id, stamps) else {
                continue;
            };
            let what = || format!("cannot look up an offset of {id}");
            let result = decoded.as_ref().map_err(Error::clone).and_then(|_| {
                let entry = entries
                    .get(&(&*id.topic, id.partition))
                    .ok_or_else(|| missing(&what()))?;
                Error::check(entry.error_code, None, what).map(|()| entry.offset)
            });
            let partition = &mut assignment.partitions[slot];
            let end = partition.fallback.map_or(-1, |it| it.offset);
            let result = result.map(|offset| if offset < 0 { end } else { offset });
            match (result, partition.start) {
                (_, None) => {}
                (Ok(offset @ 0..), Some(Start::Timestamp(_))) if partition.fallback.is_none() => {
                    partition.fallback = Some(offset.into());
                }
                (Ok(..0), _) => fail(cx, assignment, slot, missing(&what())),
                (Ok(offset), start) => {
                    // Committing this keeps the next owner from skipping to a later end.
                    if !partition.is_reset || start == Some(Start::Latest) {
                        partition.finished = Some(offset.into());
                    }
                    partition.resolve(offset.into());
                }
                (Err(error), _) => {
                    cx.cluster.refresh();
                    fail(cx, assignment, slot, error);
                }
            }
        }
        cx.notify();
    }
}

fn missing(what: &str) -> Error {
    let code = ErrorCode::OffsetNotAvailable.code();
    Error::kafka(what, code, Some("the response has no offset"))
}

/// Retries a partition later. An error that is not transient is also returned to the application.
pub(super) fn fail(cx: &mut Context<'_>, assignment: &mut Assignment, slot: usize, error: Error) {
    let backoff = &mut assignment.partitions[slot].backoff;
    cx.back_off(backoff, error.clone());
    if !error.is_retriable() {
        backoff.until = cx.now.after_ms(ERROR_BACKOFF_MS);
        assignment.report(slot, error);
        cx.notify();
    }
    cx.is_due(assignment.partitions[slot].backoff.until);
}

/// Applies `auto.offset.reset` to a partition without a committed offset.
fn reset(cx: &Context<'_>, partition: &mut Partition) -> Result<(), Error> {
    if let Some(at) = partition.fallback {
        partition.resolve(at);
        return Ok(());
    }
    let topic = cx.cluster.topics.get(&partition.id.topic);
    partition.start = Some(match cx.config.consumer.reset {
        _ if topic.is_some_and(|it| it.is_recreated) => Start::Earliest,
        Reset::Default | Reset::Earliest => Start::Earliest,
        Reset::Latest | Reset::LatestOnce => Start::Latest,
        Reset::None => {
            let id = &partition.id;
            let why = format!(
                "{id} has no committed offset and auto.offset.reset is none: seek to a position"
            );
            return Err(Error::invalid(why));
        }
    });
    partition.is_reset = true;
    Ok(())
}

/// Whether a partition was created after this consumer started, so that all its records are new.
pub(super) fn is_added(cx: &Context<'_>, partition: &Partition) -> bool {
    let first_count = cx
        .cluster
        .topics
        .get(&partition.id.topic)
        .and_then(|it| it.first_count);
    first_count.is_some_and(|count| count <= partition.id.partition as usize)
}

/// The timestamp that ListOffsets takes for a partition's start.
fn timestamp(cx: &Context<'_>, partition: &Partition) -> i64 {
    let is_new = is_added(cx, partition);
    plant!(cx.fx, "client-latest-skips-new-partitions" => let is_new = false);
    match partition.start {
        // The end is looked up first, so that it cannot be past a record that matches.
        Some(Start::Timestamp(ms)) => partition.fallback.map_or(-1, |_| ms),
        Some(Start::Latest) if !(partition.is_reset && is_new) => -1,
        _ => -2,
    }
}
