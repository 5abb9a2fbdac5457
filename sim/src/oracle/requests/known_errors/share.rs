//! The error codes that Java's share consumer and admin client handle (ShareFetchCollector,
//! ShareSessionHandler and AbstractHeartbeatRequestManager of 4.3).

use ottla_protocol::ErrorCode as E;

use crate::history::share::{CLOSE, ShareRequest, ShareResponse};
use crate::script::share::ShareOperation;
use crate::script::{Operation, Script};

const HEARTBEAT: &[E] = &[
    E::NotCoordinator,
    E::CoordinatorNotAvailable,
    E::CoordinatorLoadInProgress,
    E::FencedMemberEpoch,
    E::UnknownMemberId,
];
const SESSION: &[E] = &[
    E::ShareSessionNotFound,
    E::InvalidShareSessionEpoch,
    E::ShareSessionLimitReached,
];
const FETCH: &[E] = &[
    E::NotLeaderOrFollower,
    E::ReplicaNotAvailable,
    E::KafkaStorageError,
    E::FencedLeaderEpoch,
    E::OffsetNotAvailable,
    E::UnknownTopicOrPartition,
    E::UnknownTopicId,
    E::InconsistentTopicId,
    E::UnknownLeaderEpoch,
    E::UnknownServerError,
];
/// The application receives these. The `share-locks` oracle checks that a lock has really ended.
const ACKNOWLEDGE: &[E] = &[E::InvalidRecordState, E::InvalidRequest];
const ADMIN: &[E] = &[E::NonEmptyGroup, E::GroupIdNotFound];

/// The first error in a response that clients treat as fatal.
pub(super) fn fatal(script: &Script, body: &ShareRequest, response: &ShareResponse) -> Option<i16> {
    let unless = |error: i16, handled: &[E], retries: bool| {
        let is_handled = |it: E| handled.contains(&it) || retries && it.is_retriable();
        (error != 0 && !E::from_code(error).is_some_and(is_handled)).then_some(error)
    };
    match response {
        ShareResponse::Heartbeat { error, .. } => {
            let deletes =
                |it: &Operation| matches!(it, Operation::Share(ShareOperation::DeleteGroup { .. }));
            // As in Kafka, a member that was removed from a group that was then deleted must stop.
            let may_be_missing = *error == E::GroupIdNotFound.code()
                && (matches!(body, ShareRequest::Heartbeat { epoch: CLOSE, .. })
                    || script.operations().any(deletes));
            unless(*error, HEARTBEAT, false).filter(|_| !may_be_missing)
        }
        ShareResponse::Session { error, parts } => unless(*error, SESSION, false).or_else(|| {
            parts.iter().find_map(|it| {
                unless(it.error, FETCH, false).or(unless(it.acknowledge_error, ACKNOWLEDGE, true))
            })
        }),
        ShareResponse::Offsets { error, parts } => unless(*error, ADMIN, true)
            .or_else(|| parts.iter().find_map(|it| unless(it.error, &[], true))),
        ShareResponse::Changed { error } => unless(*error, ADMIN, true),
    }
}
