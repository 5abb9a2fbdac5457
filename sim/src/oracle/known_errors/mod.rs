//! A client gets no error code that real clients treat as fatal, unless the request or a fault
//! justifies it.
//!
//! The codes for groups are those that Java's consumer and admin client of 4.3 handle for each API.
//! For transactions, older clients retry only the coordinator's own codes. Other APIs may return
//! any retriable code.

mod fenced;
mod requests;
mod share;

use std::collections::BTreeSet;
use std::sync::Arc;

use ottla_metadata::Image;
use ottla_protocol::ErrorCode;

use super::{Oracle, Scene, Verdict, fired};
use crate::history::groups::{GroupRequest, GroupResponse};
use crate::history::injected_faults::Entry;
use crate::history::transactions::{TransactionRequest, TransactionResponse};
use crate::history::{Ask, Named, Reply, Seen, SentRequest};
use crate::readers::observer::ClusterEvent;
use crate::script::{Nanos, Operation, SECOND};

#[derive(Clone, Debug, Default)]
pub struct KnownErrors {
    producers: fenced::Producers,
    /// When the committed metadata last had too few brokers to place replicas.
    lacked_brokers: Nanos,
    /// The generations of classic groups whose subscriptions do not fit a record batch.
    oversized: BTreeSet<(Arc<str>, i32)>,
}

const NAME: &str = "known-errors";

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
        let oversized = requests::oversized_generation(scene, &asked.ask, reply);
        self.oversized.extend(oversized);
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
                    || requests::deserves(scene, asked, named, error)
                    || error == ErrorCode::InvalidReplicationFactor
                        && self.cannot_place(scene, asked)
                    || error == ErrorCode::UnknownServerError && self.cannot_store(asked)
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
    /// Whether the request waits for a generation that is too large to store, as in Kafka.
    fn cannot_store(&self, asked: &SentRequest) -> bool {
        matches!(&asked.ask, Ask::Group(GroupRequest::Sync { who, .. })
            if self.oversized.contains(&(who.group.clone(), who.generation)))
    }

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
        Reply::Group(reply) => group_errors(reply)
            .into_iter()
            .map(|it| (None, it))
            .collect(),
        Reply::ApiVersions { .. } | Reply::Modern(_) | Reply::Share(_) => Vec::new(),
    }
}

fn group_errors(reply: &GroupResponse) -> Vec<i16> {
    use GroupResponse as R;
    match reply {
        R::Commit { parts } => parts.iter().map(|it| it.1).collect(),
        R::Fetch { error, parts } => parts.iter().map(|it| it.2).chain([*error]).collect(),
        R::DeleteOffsets { error, parts } => parts.iter().map(|it| it.1).chain([*error]).collect(),
        R::FindCoordinator { error, .. }
        | R::Join { error, .. }
        | R::Sync { error, .. }
        | R::Heartbeat { error }
        | R::Leave { error }
        | R::Describe { error, .. }
        | R::List { error, .. }
        | R::Delete { error } => vec![*error],
    }
}

/// Whether clients retry this error, or expect it from this API in some state of the cluster.
fn is_handled(scene: &Scene<'_>, asked: &SentRequest, error: ErrorCode) -> bool {
    use ErrorCode as E;
    let is_coordinators = matches!(
        error,
        E::CoordinatorLoadInProgress | E::CoordinatorNotAvailable | E::NotCoordinator
    );
    let is_missing = matches!(error, E::UnknownTopicOrPartition | E::UnknownTopicId);
    let expected: &[E] = match &asked.ask {
        Ask::Group(ask) => return is_handled_for_group(ask, error),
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
                || matches!(error, E::ConcurrentTransactions | E::OperationNotAttempted);
        }
        Ask::Produce { parts, .. } if parts.iter().any(|(_, batch)| batch.transactional) => &[],
        Ask::Produce { .. } => &[
            // An idempotent producer recovers from these with a new epoch.
            E::OutOfOrderSequenceNumber,
            E::UnknownProducerId,
            E::InvalidProducerEpoch,
        ],
        Ask::Fetch { .. } | Ask::ListOffsets { .. } | Ask::DeleteRecords { .. } => {
            &[E::OffsetOutOfRange]
        }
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
        || expected.contains(&error)
        || error == E::UnknownServerError && scene.atlas.entries().any(has_failed)
}

/// Whether consumers or admin clients handle this error for a group API.
fn is_handled_for_group(ask: &GroupRequest, error: ErrorCode) -> bool {
    use ErrorCode as E;
    use GroupRequest as R;
    match error {
        E::CoordinatorNotAvailable | E::NotCoordinator => true,
        E::CoordinatorLoadInProgress => !matches!(ask, R::Sync { .. } | R::Heartbeat { .. }),
        E::UnknownMemberId => ask.who().is_some() || matches!(ask, R::Fetch { .. }),
        E::RebalanceInProgress => ask.who().is_some() && !matches!(ask, R::Leave { .. }),
        E::IllegalGeneration => {
            matches!(ask, R::Sync { .. } | R::Heartbeat { .. } | R::Commit { .. })
        }
        E::MemberIdRequired => matches!(ask, R::Join { .. }),
        E::RequestTimedOut => matches!(ask, R::Commit { .. }),
        E::UnstableOffsetCommit => matches!(ask, R::Fetch { .. }),
        E::UnknownTopicOrPartition | E::UnknownTopicId => {
            matches!(
                ask,
                R::Commit { .. } | R::Fetch { .. } | R::DeleteOffsets { .. }
            )
        }
        E::GroupIdNotFound => matches!(
            ask,
            R::Commit { .. } | R::Describe { .. } | R::Delete { .. } | R::DeleteOffsets { .. }
        ),
        E::NonEmptyGroup => matches!(ask, R::Delete { .. } | R::DeleteOffsets { .. }),
        E::GroupSubscribedToTopic => matches!(ask, R::DeleteOffsets { .. }),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::super::rig::{self, Rig, fires, passes};
    use super::super::rig_groups as groups;
    use super::*;
    use crate::history::transactions::Of;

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
            "CoordinatorLoadInProgress",
        );
        let commit = |error: ErrorCode| {
            let ask = groups::commit(&who, 7, "");
            Rig::<KnownErrors>::new().exchange(ask, &groups::committed(error.code()))
        };
        passes(commit(ErrorCode::CoordinatorLoadInProgress));
        fires(commit(ErrorCode::KafkaStorageError), "KafkaStorageError");
        fires(commit(ErrorCode::OffsetMetadataTooLarge), "is fatal");
        fires(commit(ErrorCode::FencedInstanceId), "is fatal");
        let heartbeat = |error: ErrorCode| {
            let ask = groups::heartbeat(&who);
            Rig::<KnownErrors>::new().exchange(ask, &groups::heard(error.code()))
        };
        passes(heartbeat(ErrorCode::IllegalGeneration));
        fires(
            heartbeat(ErrorCode::CoordinatorLoadInProgress),
            "CoordinatorLoadInProgress",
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
