//! Records the log directory of a broker's new or moved replicas (KIP-858). A lost replica is in no
//! directory.

use ottla_machine::NodeId;
use ottla_metadata::Partition;
use ottla_protocol::Uuid;

use crate::ApiError;
use crate::draft::Draft;
use crate::membership::{NO_DIRECTORY, lose, place, registered};
use crate::view::DecisionContext;

pub(crate) fn decide(
    draft: &mut Draft,
    ctx: &DecisionContext<'_>,
    broker: NodeId,
    epoch: i64,
    partitions: &[(Uuid, i32, Uuid)],
) -> Result<(), ApiError> {
    let broker = registered(draft.image(), broker, epoch)?;
    for (topic, index, dir) in partitions {
        if *dir == Partition::LOST {
            lose(draft, ctx, &broker, (*topic, *index));
        } else if !broker.dirs.is_empty() && !NO_DIRECTORY.contains(dir) {
            place(draft, ctx, &broker, (*topic, *index), *dir);
        }
    }
    Ok(())
}
