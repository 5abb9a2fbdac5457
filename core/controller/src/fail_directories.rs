//! Handles log directory failures (KIP-858). The broker keeps serving from its remaining
//! directories. In Kafka, brokers report these failures in heartbeats.

use ottla_machine::NodeId;
use ottla_protocol::Uuid;
use ottla_protocol::messages::{BrokerRegistrationChangeRecord, MetadataRecord};

use crate::ApiError;
use crate::draft::Draft;
use crate::membership::{fence, leave, leave_failed, registered};
use crate::view::DecisionContext;

pub(crate) fn decide(
    draft: &mut Draft,
    ctx: &DecisionContext<'_>,
    broker: NodeId,
    epoch: i64,
    failed: &[Uuid],
) -> Result<(), ApiError> {
    let broker = registered(draft.image(), broker, epoch)?;
    let left = broker.dirs.iter().filter(|dir| !failed.contains(dir));
    let left: Vec<Uuid> = left.copied().collect();
    if left.len() == broker.dirs.len() {
        return Ok(());
    }
    if left.is_empty() {
        leave(draft, ctx, broker.id, false);
        fence(draft, broker.id, broker.epoch);
        return Ok(());
    }
    let change = BrokerRegistrationChangeRecord {
        broker_id: broker.id.0,
        broker_epoch: broker.epoch,
        log_dirs: left,
        ..BrokerRegistrationChangeRecord::default()
    };
    draft.push(MetadataRecord::BrokerRegistrationChange(change));
    leave_failed(draft, ctx, broker.id);
    Ok(())
}
