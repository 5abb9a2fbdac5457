//! Leases a block of producer ids to a broker. The record stores the first id after the block.

use std::ops::Range;

use ottla_machine::{NodeId, age, plant};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::{MetadataRecord, ProducerIdsRecord};

use crate::draft::Draft;
use crate::membership::registered;
use crate::view::DecisionContext;
use crate::{ApiError, limits};

/// Returns the leased ids.
pub(crate) fn decide(
    draft: &mut Draft,
    ctx: &DecisionContext<'_>,
    broker: NodeId,
    epoch: i64,
) -> Result<Range<i64>, ApiError> {
    let broker = registered(draft.image(), broker, epoch)?;
    let first = draft.image().next_producer_id();
    age!(ctx.view.switch => let first = first.max(i64::from(i32::MAX) - 2));
    let Some(next_producer_id) = first.checked_add(limits::PRODUCER_IDS) else {
        let why = "Cannot allocate a producer id block: all producer ids are in use.".to_owned();
        return Err((ErrorCode::UnknownServerError, why));
    };
    let block = first..next_producer_id;
    plant!(ctx.view.switch, "producer-id-block-leased-twice" => let next_producer_id = first + 1);
    draft.push(MetadataRecord::ProducerIds(ProducerIdsRecord {
        broker_id: broker.id.0,
        broker_epoch: broker.epoch,
        next_producer_id,
    }));
    Ok(block)
}
