//! Describes a group before a consumer with default settings joins it, so that the new member does
//! not change how the others are assigned. The consumer protocol would convert a classic group to
//! the coordinator's assignor, and a classic member's vote could elect another one.
//!
//! | state | event | next |
//! |---|---|---|
//! | Due | the coordinator is known | InFlight |
//! | InFlight | the group is rebalancing and hides its assignor, or a retriable error | Due |
//! | InFlight | any other response | Done |
//! | Done | a member with `group.protocol=auto` loses its epoch | Due |

use ottla_machine::quoted;
use ottla_protocol::messages::{DescribeGroupsRequest, DescribeGroupsResponse};

use crate::cluster::{Call, Lane, Response, owned};
use crate::config::Strategy;
use crate::context::Context;
use crate::error::Error;

/// This client lacks librdkafka's and Java's `sticky`, but that promises only an even spread, as
/// the coordinator's default does.
const REPLACEABLE: &str = "sticky";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Survey {
    Due,
    InFlight(u64),
    Done,
}

/// What the members of a group use.
pub(super) enum Finding {
    /// The group has no classic members whose assignment depends on their assignor.
    Free,
    Rebalancing,
    Classic(Strategy),
    /// An assignor that this client does not have.
    Unsupported(Error),
}

impl Survey {
    pub(super) fn send(cx: &mut Context<'_>, node: i32, group: &str) -> Survey {
        let request = DescribeGroupsRequest {
            groups: vec![owned(group)],
            include_authorized_operations: false,
        };
        let timeout_ms = cx.config.consumer.session_timeout_ms / 2;
        let call = Call::new(request, cx.config.request_timeout_ms.min(timeout_ms));
        Survey::InFlight(cx.cluster.network.call(node, Lane::Coordinator, call))
    }
}

pub(super) fn finding(name: &str, response: &Response) -> Result<Finding, Error> {
    let described = response.decode(DescribeGroupsResponse::decode)?;
    let group = described.groups.into_iter().next().unwrap_or_default();
    let what = || format!("cannot join group {}", quoted(name));
    Error::check(group.error_code, None, what)?;
    let assignor = &*group.protocol_data;
    let known = Strategy::ALL.iter().find(|it| it.0 == assignor);
    Ok(match (&*group.group_state, known) {
        _ if group.members.is_empty() || group.protocol_type != "consumer" => Finding::Free,
        ("PreparingRebalance" | "CompletingRebalance", _) => Finding::Rebalancing,
        (_, Some((_, strategy))) => Finding::Classic(*strategy),
        _ if assignor.is_empty() || assignor == REPLACEABLE => Finding::Free,
        _ => Finding::Unsupported(Error::invalid(format!(
            "{}: its members use the assignor {}, which this client does not have; to replace it \
             for all members, set group.protocol=consumer or partition.assignment.strategy",
            what(),
            quoted(assignor)
        ))),
    })
}
