//! Leases a block of producer ids to a broker. The record stores the first id after the block (C6).

use std::ops::Range;

use ottla_machine::{NodeId, plant};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::{MetadataRecord, ProducerIdsRecord};

use crate::draft::Draft;
use crate::membership::registered;
use crate::view::At;
use crate::{ApiError, limits};

/// The ids that were leased.
pub(crate) fn decide(
    draft: &mut Draft,
    at: &At<'_>,
    broker: NodeId,
    epoch: i64,
) -> Result<Range<i64>, ApiError> {
    let broker = registered(draft.image(), broker, epoch)?;
    let first = draft.image().next_producer_id();
    let Some(next_producer_id) = first.checked_add(limits::PRODUCER_IDS) else {
        let why = "all producer ids are leased".to_owned();
        return Err((ErrorCode::UnknownServerError, why));
    };
    let block = first..next_producer_id;
    plant!(at.view.switch, "producer-id-block-leased-twice" => let next_producer_id = first + 1);
    draft.push(MetadataRecord::ProducerIds(ProducerIdsRecord {
        broker_id: broker.id.0,
        broker_epoch: broker.epoch,
        next_producer_id,
    }));
    Ok(block)
}
