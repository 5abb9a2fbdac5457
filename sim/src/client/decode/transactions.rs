//! Decodes and validates transaction responses.

use ottla_protocol::Reader;
use ottla_protocol::messages::{
    AddOffsetsToTxnResponse, AddPartitionsToTxnResponse, EndTxnResponse, InitProducerIdResponse,
    TxnOffsetCommitResponse,
};

use super::{Decoded, Parts};
use crate::history::transactions::{TransactionRequest, TransactionResponse};

/// The first EndTxn version that returns the next producer id and epoch.
const NEXT_SINCE: i16 = 5;

pub(super) fn response(
    reader: &mut Reader<'_>,
    version: i16,
    body: &TransactionRequest,
) -> Decoded<TransactionResponse> {
    Ok(match body {
        TransactionRequest::Init { .. } => {
            let response = InitProducerIdResponse::decode(reader, version)?;
            TransactionResponse::Init {
                error: response.error_code,
                producer: (response.producer_id, response.producer_epoch),
            }
        }
        TransactionRequest::AddPartitions { parts, .. } => {
            let response = AddPartitionsToTxnResponse::decode(reader, version)?;
            let mut requested = Parts::new(parts.iter());
            let mut parts = Vec::new();
            for topic in &response.results_by_topic_v3_and_below {
                for entry in &topic.results_by_partition {
                    let named = requested.take(&topic.name, [0; 16], entry.partition_index)?;
                    parts.push((named.clone(), entry.partition_error_code));
                }
            }
            requested.all()?;
            TransactionResponse::AddPartitions { parts }
        }
        TransactionRequest::AddOffsets { .. } => TransactionResponse::AddOffsets {
            error: AddOffsetsToTxnResponse::decode(reader, version)?.error_code,
        },
        TransactionRequest::Commit { parts, .. } => {
            let response = TxnOffsetCommitResponse::decode(reader, version)?;
            let mut requested = Parts::of(parts);
            let mut parts = Vec::new();
            for topic in &response.topics {
                for entry in &topic.partitions {
                    let named =
                        requested.take(&topic.name, topic.topic_id.0, entry.partition_index)?;
                    parts.push((named.clone(), entry.error_code));
                }
            }
            requested.all()?;
            TransactionResponse::Commit { parts }
        }
        TransactionRequest::End { .. } => {
            let response = EndTxnResponse::decode(reader, version)?;
            let next = (response.producer_id, response.producer_epoch);
            TransactionResponse::End {
                error: response.error_code,
                next: (version >= NEXT_SINCE && response.error_code == 0).then_some(next),
            }
        }
    })
}
