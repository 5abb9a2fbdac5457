//! Encodes transaction requests, in any version that clients use.

use std::borrow::Cow;

use bytes::Bytes;
use ottla_protocol::Uuid;
use ottla_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use ottla_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use ottla_protocol::messages::{
    AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, EndTxnRequest, InitProducerIdRequest,
    TxnOffsetCommitRequest,
};

use super::groups::grouped;
use super::{Frame, Outgoing, by_topic};
use crate::history::groups::{Commit, NO_GENERATION, Who};
use crate::history::transactions::{Epoch, Of, TransactionRequest};
use crate::history::{Named, Request};

impl Frame {
    pub fn transaction(self, body: TransactionRequest) -> Outgoing {
        let bytes = match &body {
            TransactionRequest::Init {
                id,
                known,
                timeout_ms,
            } => self.init_producer(Some(id), *timeout_ms, *known),
            TransactionRequest::AddPartitions { of, parts } => {
                let topics = grouped(parts).into_iter();
                let topics = topics.map(|(named, partitions)| AddPartitionsToTxnTopic {
                    name: Cow::Borrowed(&*named.topic),
                    partitions,
                });
                let request = AddPartitionsToTxnRequest {
                    v3_and_below_transactional_id: Cow::Borrowed(&of.id),
                    v3_and_below_producer_id: of.producer.0,
                    v3_and_below_producer_epoch: of.producer.1,
                    v3_and_below_topics: topics.collect(),
                    ..AddPartitionsToTxnRequest::default()
                };
                self.of(|w| request.encode(w, self.version))
            }
            TransactionRequest::AddOffsets { of, group } => {
                let request = AddOffsetsToTxnRequest {
                    transactional_id: Cow::Borrowed(&of.id),
                    producer_id: of.producer.0,
                    producer_epoch: of.producer.1,
                    group_id: Cow::Borrowed(group),
                };
                self.of(|w| request.encode(w, self.version))
            }
            TransactionRequest::Commit {
                of,
                group,
                who,
                parts,
            } => self.txn_offset_commit(of, group, who.as_ref(), parts),
            TransactionRequest::End { of, commit } => {
                let request = EndTxnRequest {
                    transactional_id: Cow::Borrowed(&of.id),
                    producer_id: of.producer.0,
                    producer_epoch: of.producer.1,
                    committed: *commit,
                };
                self.of(|w| request.encode(w, self.version))
            }
        };
        self.with(Request::Transaction(body), bytes)
    }

    pub fn init_producer(self, id: Option<&str>, timeout_ms: i32, known: Option<Epoch>) -> Bytes {
        let (producer_id, producer_epoch) = known.unwrap_or((-1, -1));
        let request = InitProducerIdRequest {
            transactional_id: id.map(Cow::Borrowed),
            transaction_timeout_ms: timeout_ms,
            producer_id,
            producer_epoch,
            ..InitProducerIdRequest::default()
        };
        self.of(|w| request.encode(w, self.version))
    }

    fn txn_offset_commit(
        self,
        of: &Of,
        group: &str,
        who: Option<&Who>,
        parts: &[(Named, Commit)],
    ) -> Bytes {
        let parts = parts.iter().map(|(named, commit)| {
            let partition = TxnOffsetCommitRequestPartition {
                partition_index: named.index,
                committed_offset: commit.offset,
                committed_leader_epoch: -1,
                committed_metadata: Some(Cow::Borrowed(&commit.metadata)),
            };
            (named, partition)
        });
        let topics = by_topic(parts).map(|(named, partitions)| TxnOffsetCommitRequestTopic {
            name: Cow::Borrowed(&named.topic),
            topic_id: Uuid(named.id),
            partitions,
        });
        let request = TxnOffsetCommitRequest {
            transactional_id: Cow::Borrowed(&of.id),
            group_id: Cow::Borrowed(group),
            producer_id: of.producer.0,
            producer_epoch: of.producer.1,
            generation_id_or_member_epoch: who.map_or(NO_GENERATION, |it| it.generation),
            member_id: Cow::Borrowed(who.map_or("", |it| &it.member)),
            group_instance_id: who.and_then(|it| it.instance.as_deref()).map(Cow::Borrowed),
            topics: topics.collect(),
        };
        self.of(|w| request.encode(w, self.version))
    }
}
