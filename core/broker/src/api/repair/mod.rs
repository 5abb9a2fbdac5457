//! The APIs with which replicas and operators find and repair corruption. Kafka has none of them,
//! and ApiVersions lists them only for Ottla's own client and nodes.

pub(crate) mod accept_loss;
pub(crate) mod describe_corruption;
pub(crate) mod describe_holes;
pub(crate) mod describe_log_ends;

use ottla_protocol::ErrorCode;
use ottla_shard::Answer;

use crate::state::request_context::PartResult;

/// The result of a query to the shard.
fn shard_result(result: Option<PartResult>) -> Result<Answer, ErrorCode> {
    match result {
        Some(PartResult::Shard(Answer::Refused(refused))) => Err(refused.error),
        Some(PartResult::Shard(answer)) => Ok(answer),
        _ => Err(ErrorCode::RequestTimedOut),
    }
}
