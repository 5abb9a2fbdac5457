//! A client gets no error code that real clients treat as fatal, unless the request or a fault
//! justifies it.
//!
//! The codes for groups are those that Java's consumer handles for each API (AbstractCoordinator
//! and ConsumerCoordinator of 4.3). For transactions, older clients retry only the coordinator's
//! own codes. Other APIs may return any retriable code.

mod fenced;
mod share;

use ottla_metadata::Image;
use ottla_protocol::ErrorCode;

use super::{Oracle, Scene, Verdict, fired};
use crate::atlas::Entry;
use crate::groups::{GroupRequest, GroupResponse};
use crate::history::{Ask, Named, Reply, Seen, SentRequest};
use crate::modern;
use crate::observer::ClusterEvent;
use crate::script::{Nanos, Operation, SECOND};
use crate::transactions::{TransactionRequest, TransactionResponse};

#[derive(Clone, Debug, Default)]
pub struct KnownErrors {
    producers: fenced::Producers,
    /// When the committed metadata last had too few brokers to place replicas.
    lacked_brokers: Nanos,
}

const NAME: &str = "known-errors";

/// The codes that clients handle for every group API.
const EVERYWHERE: &[ErrorCode] = &[
    ErrorCode::None,
    ErrorCode::CoordinatorNotAvailable,
    ErrorCode::NotCoordinator,
    ErrorCode::InvalidGroupId,
    ErrorCode::FencedInstanceId,
    ErrorCode::UnknownMemberId,
];
const JOIN: &[ErrorCode] = &[
    ErrorCode::CoordinatorLoadInProgress,
    ErrorCode::InconsistentGroupProtocol,
    ErrorCode::InvalidSessionTimeout,
    ErrorCode::GroupMaxSizeReached,
    ErrorCode::UnsupportedVersion,
    ErrorCode::MemberIdRequired,
    ErrorCode::RebalanceInProgress,
];
const SYNC: &[ErrorCode] = &[ErrorCode::RebalanceInProgress, ErrorCode::IllegalGeneration];
const COMMIT: &[ErrorCode] = &[
    ErrorCode::CoordinatorLoadInProgress,
    ErrorCode::OffsetMetadataTooLarge,
    ErrorCode::InvalidCommitOffsetSize,
    ErrorCode::UnknownTopicOrPartition,
    ErrorCode::UnknownTopicId,
    ErrorCode::GroupIdNotFound,
    ErrorCode::RequestTimedOut,
    ErrorCode::RebalanceInProgress,
    ErrorCode::IllegalGeneration,
];
const FETCH: &[ErrorCode] = &[
    ErrorCode::CoordinatorLoadInProgress,
    ErrorCode::UnknownTopicOrPartition,
    ErrorCode::UnknownTopicId,
    ErrorCode::UnstableOffsetCommit,
];

/// The codes with which a transactional commit may be rejected if it names a member.
pub(super) const FENCED_MEMBER: &[ErrorCode] = &[
    ErrorCode::IllegalGeneration,
    ErrorCode::UnknownMemberId,
    ErrorCode::FencedInstanceId,
    ErrorCode::StaleMemberEpoch,
    ErrorCode::GroupIdNotFound,
];

impl Oracle for KnownErrors {
    fn see(&mut self, scene: &Scene<'_>, seen: &Seen<'_>) -> Verdict {
        self.producers.see(scene, seen);
        if let Seen::Cluster(ClusterEvent::MetadataCommitted(commit)) = seen
            && lacks_brokers(scene, &commit.before)
        {
            self.lacked_brokers = scene.at;
        }
        let Seen::Answered(asked, reply) = seen else {
            return Ok(());
        };
        if let (Ask::Group(ask), Reply::Group(reply)) = (&asked.ask, reply) {
            return check_group(ask, reply);
        }
        if let (Ask::Share(_, ask), Reply::Share(reply)) = (&asked.ask, reply)
            && let Some(code) = share::fatal(scene.script, ask, reply)
        {
            return fired!(
                "{ask:?} failed with {:?}, which is fatal for clients",
                ErrorCode::from_code(code)
            );
        }
        for (named, code) in errors(reply).into_iter().filter(|(_, code)| *code != 0) {
            let error = ErrorCode::from_code(code);
            if !error.is_some_and(|error| {
                is_handled(scene, asked, error)
                    || error == ErrorCode::InvalidReplicationFactor
                        && self.cannot_place(scene, asked)
                    || self.producers.justifies(scene, asked, named, error)
            }) {
                let number = asked.number;
                return fired!(
                    "request #{number} failed with {error:?} ({code}), which is fatal for clients, and no fault justifies it"
                );
            }
        }
        Ok(())
    }
}

impl KnownErrors {
    /// Whether the request may create partitions, and the brokers for them may have been missing.
    fn cannot_place(&self, scene: &Scene<'_>, asked: &SentRequest) -> bool {
        let creates = matches!(
            asked.ask,
            Ask::CreateTopic { .. }
                | Ask::Metadata { .. }
                | Ask::Admin(Operation::CreatePartitions { .. })
        );
        creates && (self.lacked_brokers >= asked.at || lacks_brokers(scene, scene.observer.image()))
    }
}

/// Whether a broker has not registered yet, or none is active.
fn lacks_brokers(scene: &Scene<'_>, image: &Image) -> bool {
    image.brokers().count() < scene.script.topology.brokers().count()
        || !image.brokers().any(|it| it.is_active())
}

/// The error codes of a response, each with its partition if it has one.
fn errors(reply: &Reply) -> Vec<(Option<&Named>, i16)> {
    match reply {
        Reply::Produce { parts } => parts
            .iter()
            .map(|(named, it)| (Some(named), it.error))
            .collect(),
        Reply::Fetch { error, parts, .. } => parts
            .iter()
            .map(|(_, it)| (None, it.error))
            .chain([(None, *error)])
            .collect(),
        Reply::ListOffsets { parts } => parts.iter().map(|(_, it)| (None, it.error)).collect(),
        Reply::EpochEnd { parts } => parts.iter().map(|(_, it)| (None, it.error)).collect(),
        Reply::DeleteRecords { parts } => parts.iter().map(|(.., error)| (None, *error)).collect(),
        Reply::Metadata { topics } => topics.iter().map(|it| (None, it.error)).collect(),
        Reply::Transaction(
            TransactionResponse::AddPartitions { parts } | TransactionResponse::Commit { parts },
        ) => parts.iter().map(|(_, error)| (None, *error)).collect(),
        Reply::Transaction(
            TransactionResponse::Init { error, .. }
            | TransactionResponse::AddOffsets { error }
            | TransactionResponse::End { error, .. },
        )
        | Reply::InitProducerId { error, .. }
        | Reply::CreateTopic { error, .. }
        | Reply::DeleteTopic { error }
        | Reply::Admin { error }
        | Reply::DescribeConfigs { error, .. } => vec![(None, *error)],
        Reply::ApiVersions { .. } | Reply::Group(_) | Reply::Modern(_) | Reply::Share(_) => {
            Vec::new()
        }
    }
}

/// Whether clients retry this error, or the request itself may deserve it.
fn is_handled(scene: &Scene<'_>, asked: &SentRequest, error: ErrorCode) -> bool {
    use ErrorCode as E;
    let is_coordinators = matches!(
        error,
        E::CoordinatorLoadInProgress | E::CoordinatorNotAvailable | E::NotCoordinator
    );
    let is_missing = matches!(error, E::UnknownTopicOrPartition | E::UnknownTopicId);
    let deserved: &[E] = match &asked.ask {
        Ask::Transaction(TransactionRequest::Commit { who, .. }) => {
            let is_retried = error == E::ConcurrentTransactions && asked.version >= 5;
            if who.is_some() && FENCED_MEMBER.contains(&error) {
                return true;
            }
            return is_coordinators || is_missing || is_retried || error == E::RequestTimedOut;
        }
        Ask::Transaction(_) | Ask::InitProducerId => {
            return is_coordinators
                || is_missing
                || matches!(
                    error,
                    E::ConcurrentTransactions
                        | E::OperationNotAttempted
                        | E::InvalidTransactionTimeout
                );
        }
        Ask::Produce { parts, .. } if parts.iter().any(|(_, batch)| batch.transactional) => &[
            E::MessageTooLarge,
            E::RecordListTooLarge,
            E::InvalidTimestamp,
        ],
        Ask::Produce { .. } => &[
            E::MessageTooLarge,
            E::RecordListTooLarge,
            E::InvalidRecord,
            E::InvalidTimestamp,
            E::UnsupportedVersion,
            // An idempotent producer recovers from these with a new epoch.
            E::OutOfOrderSequenceNumber,
            E::UnknownProducerId,
            E::InvalidProducerEpoch,
        ],
        Ask::Fetch { .. } | Ask::ListOffsets { .. } => &[
            E::OffsetOutOfRange,
            E::UnsupportedVersion,
            E::UnsupportedCompressionType,
        ],
        Ask::DeleteRecords { .. } => &[E::OffsetOutOfRange, E::PolicyViolation],
        Ask::CreateTopic { .. } => &[E::TopicAlreadyExists],
        Ask::Admin(Operation::CreatePartitions { .. }) => &[E::InvalidPartitions],
        Ask::Admin(_) => &[
            E::NoReassignmentInProgress,
            E::InvalidReplicaAssignment,
            E::InvalidConfig,
            E::InvalidUpdateVersion,
            E::InvalidRequest,
        ],
        _ => &[],
    };
    // The node exits or recovers soon after a disk fault, but corruption stays.
    let has_failed = |(at, entry): (Nanos, &Entry)| match entry {
        Entry::Failed { .. } => at + SECOND >= asked.at,
        Entry::Full { until } => until + SECOND >= asked.at,
        entry => matches!(entry, Entry::Damaged { .. }),
    };
    error.is_retriable()
        || deserved.contains(&error)
        || error == E::UnknownServerError && scene.atlas.entries().any(has_failed)
}

fn check_group(ask: &GroupRequest, reply: &GroupResponse) -> Verdict {
    // Only members of modern groups handle STALE_MEMBER_EPOCH.
    let is_stale = |error: i16| {
        let is_modern = ask
            .group()
            .and_then(|it| modern::group_number(it))
            .is_some();
        is_modern && error == ErrorCode::StaleMemberEpoch.code()
    };
    match (ask, reply) {
        (_, GroupResponse::Fetch { error, .. }) if is_stale(*error) => Ok(()),
        (GroupRequest::Join { .. }, GroupResponse::Join { error, .. }) => {
            check_code("JoinGroup", JOIN, *error)
        }
        (GroupRequest::Sync { .. }, GroupResponse::Sync { error, .. }) => {
            check_code("SyncGroup", SYNC, *error)
        }
        (GroupRequest::Heartbeat { .. }, GroupResponse::Heartbeat { error }) => {
            check_code("Heartbeat", SYNC, *error)
        }
        (GroupRequest::Commit { .. }, GroupResponse::Commit { parts }) => parts
            .iter()
            .filter(|(_, error)| !is_stale(*error))
            .try_for_each(|(_, error)| check_code("OffsetCommit", COMMIT, *error)),
        (GroupRequest::Fetch { .. }, GroupResponse::Fetch { error, parts }) => {
            check_code("OffsetFetch", FETCH, *error)?;
            let mut parts = parts.iter();
            parts.try_for_each(|(.., error)| check_code("OffsetFetch", FETCH, *error))
        }
        _ => Ok(()),
    }
}

fn check_code(request: &str, also: &[ErrorCode], error: i16) -> Verdict {
    let known = |it: ErrorCode| EVERYWHERE.contains(&it) || also.contains(&it);
    match ErrorCode::from_code(error) {
        Some(it) if known(it) => Ok(()),
        _ => {
            fired!("{request} failed with error {error}, which clients do not handle for that API")
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::rig::{self, Rig, fires, passes};
    use super::super::rig_groups as groups;
    use super::*;
    use crate::transactions::Of;

    #[test]
    fn group_apis_return_only_codes_that_consumers_handle() {
        let who = groups::who("m", 1);
        let sync = |error: ErrorCode| {
            let reply = Reply::Group(GroupResponse::Sync {
                error: error.code(),
                assignment: bytes::Bytes::new(),
            });
            Rig::<KnownErrors>::new().exchange(groups::sync(&who, &[]), &reply)
        };
        passes(sync(ErrorCode::None));
        passes(sync(ErrorCode::RebalanceInProgress));
        fires(
            sync(ErrorCode::CoordinatorLoadInProgress),
            "SyncGroup failed with error 14",
        );
        let commit = |error: ErrorCode| {
            let ask = groups::commit(&who, 7, "");
            Rig::<KnownErrors>::new().exchange(ask, &groups::committed(error.code()))
        };
        passes(commit(ErrorCode::CoordinatorLoadInProgress));
        fires(
            commit(ErrorCode::KafkaStorageError),
            "OffsetCommit failed with error 56",
        );
        let heartbeat = |error: ErrorCode| {
            let ask = groups::heartbeat(&who);
            Rig::<KnownErrors>::new().exchange(ask, &groups::heard(error.code()))
        };
        passes(heartbeat(ErrorCode::IllegalGeneration));
        fires(
            heartbeat(ErrorCode::CoordinatorLoadInProgress),
            "Heartbeat failed with error 14",
        );
    }

    #[test]
    fn fatal_error_needs_a_matching_request_or_a_disk_fault() {
        let fetch = |rig: &mut Rig<KnownErrors>, error: ErrorCode| {
            let mut fetched = rig::fetched(0, Vec::new());
            fetched.error = error.code();
            rig.fetch(&groups::part(), 0, fetched)
        };
        let rig = &mut Rig::new();
        passes(fetch(rig, ErrorCode::NotLeaderOrFollower));
        passes(fetch(rig, ErrorCode::OffsetOutOfRange));
        fires(fetch(rig, ErrorCode::MessageTooLarge), "MessageTooLarge");
        fires(fetch(rig, ErrorCode::UnknownServerError), "is fatal");
        rig.atlas.note(rig.at, Entry::Full { until: rig.at });
        passes(fetch(rig, ErrorCode::UnknownServerError));
    }

    #[test]
    fn txn_offset_commit_returns_only_codes_that_its_version_retries() {
        let commit = |version, error: ErrorCode| {
            let (id, producer, name) = ("x".into(), (7, 0), (1, 1));
            let (of, group, parts) = (Of { id, producer, name }, "g1".into(), Vec::new());
            let ask = Ask::Transaction(TransactionRequest::Commit {
                of,
                group,
                who: None,
                parts,
            });
            let parts = vec![(groups::part(), error.code())];
            let mut rig = Rig::<KnownErrors>::new();
            rig.version = version;
            rig.exchange(
                ask,
                &Reply::Transaction(TransactionResponse::Commit { parts }),
            )
        };
        passes(commit(4, ErrorCode::NotCoordinator));
        passes(commit(5, ErrorCode::ConcurrentTransactions));
        fires(commit(4, ErrorCode::ConcurrentTransactions), "is fatal");
        fires(commit(5, ErrorCode::NotEnoughReplicas), "is fatal");
    }
}
