//! Builds the requests of a share session.

use std::collections::{BTreeMap, BTreeSet};

use ottla_machine::CollectBTree;
use ottla_protocol::Uuid;
use ottla_protocol::messages::share_acknowledge_request::{
    self, AcknowledgePartition, AcknowledgeTopic,
};
use ottla_protocol::messages::share_fetch_request::{
    self, FetchPartition, FetchTopic, ForgottenTopic,
};
use ottla_protocol::messages::{ShareAcknowledgeRequest, ShareFetchRequest};

use super::ledger::{Ack, Acknowledgement};
use crate::cluster::{Call, owned};
use crate::consumer::heartbeats::{Partitions, by_topic_id};
use crate::context::Context;

/// The fields that identify a request within a session.
pub(super) struct Header<'a> {
    pub(super) group: &'a str,
    pub(super) member_id: &'a str,
    pub(super) epoch: i32,
}

/// The first offset, the last offset and the type of an acknowledgement batch.
type AckBatch = (i64, i64, i8);

/// Each partition's acknowledgement batches. They are ascending and disjoint, even if a record was
/// delivered twice.
fn batches(acks: &[Ack]) -> BTreeMap<(Uuid, i32), Vec<AckBatch>> {
    let mut sorted: Vec<&Ack> = acks.iter().collect();
    sorted.sort_by_key(|it| it.first);
    let mut partitions: BTreeMap<_, Vec<AckBatch>> = BTreeMap::new();
    for ack in sorted {
        let batches = partitions.entry(ack.key()).or_default();
        match batches.last_mut() {
            Some((_, last, _)) if ack.last <= *last => {}
            Some((_, last, kind)) if *kind == ack.kind && ack.first - 1 <= *last => {
                *last = ack.last;
            }
            Some(&mut (_, last, _)) => batches.push((ack.first.max(last + 1), ack.last, ack.kind)),
            None => batches.push((ack.first, ack.last, ack.kind)),
        }
    }
    partitions
}

pub(super) fn acknowledge(cx: &Context<'_>, header: &Header<'_>, acks: &[Ack]) -> Call {
    let batch =
        |(first_offset, last_offset, kind)| share_acknowledge_request::AcknowledgementBatch {
            first_offset,
            last_offset,
            acknowledge_types: vec![kind],
        };
    let partitions = batches(acks).into_iter().map(|((id, index), batches)| {
        let partition = AcknowledgePartition {
            partition_index: index,
            acknowledgement_batches: batches.into_iter().map(batch).collect(),
        };
        (id, partition)
    });
    let renews = (acks.first()).is_some_and(|it| it.kind == Acknowledgement::Renew as i8);
    let request = ShareAcknowledgeRequest {
        group_id: Some(owned(header.group)),
        member_id: Some(owned(header.member_id)),
        share_session_epoch: header.epoch,
        is_renew_ack: renews,
        topics: by_topic_id(partitions, |topic_id, partitions| AcknowledgeTopic {
            topic_id,
            partitions,
        }),
    };
    Call::new(request, cx.config.request_timeout_ms).versions(if renews { 2..=2 } else { 1..=2 })
}

/// A fetch that changes the session's partitions from `cached` to `wanted`. One with
/// acknowledgements does not wait for records, so that a commit does not either.
pub(super) fn fetch(
    cx: &Context<'_>,
    header: &Header<'_>,
    (cached, wanted): (&Partitions, &Partitions),
    acks: &[Ack],
    max_records: usize,
) -> Call {
    let batch = |(first_offset, last_offset, kind)| share_fetch_request::AcknowledgementBatch {
        first_offset,
        last_offset,
        acknowledge_types: vec![kind],
    };
    let mut batches = batches(acks);
    let added = wanted.difference(cached);
    let listed: BTreeSet<_> = added.chain(batches.keys()).copied().collect_btree();
    let partitions = listed.into_iter().map(|key| {
        let batches = batches.remove(&key).into_iter().flatten();
        let partition = FetchPartition {
            partition_index: key.1,
            acknowledgement_batches: batches.map(batch).collect(),
        };
        (key.0, partition)
    });
    let config = &cx.config.consumer;
    let max_wait_ms = if acks.is_empty() {
        config.fetch_max_wait_ms
    } else {
        0
    };
    let brokers = cx.cluster.network.brokers().count().max(1);
    let max_bytes = (cx.config.buffer_memory / 2 / brokers).clamp(1, config.fetch_max_bytes) as i32;
    let max_records = i32::try_from(max_records).unwrap_or(i32::MAX);
    let forgotten = cached.difference(wanted).copied();
    let request = ShareFetchRequest {
        group_id: Some(owned(header.group)),
        member_id: Some(owned(header.member_id)),
        share_session_epoch: header.epoch,
        max_wait_ms: max_wait_ms as i32,
        min_bytes: config.fetch_min_bytes.min(max_bytes),
        max_bytes,
        max_records,
        batch_size: max_records,
        share_acquire_mode: config.acquire_mode,
        is_renew_ack: false,
        topics: by_topic_id(partitions, |topic_id, partitions| FetchTopic {
            topic_id,
            partitions,
        }),
        forgotten_topics_data: by_topic_id(forgotten, |topic_id, partitions| ForgottenTopic {
            topic_id,
            partitions,
        }),
    };
    Call::new(request, cx.config.request_timeout_ms + max_wait_ms)
}
