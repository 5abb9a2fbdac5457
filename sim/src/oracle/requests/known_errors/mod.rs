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

use crate::history::fault_log::Entry;
use crate::history::groups::{FENCED_MEMBER, GroupRequest, GroupResponse};
use crate::history::transactions::{TransactionRequest, TransactionResponse};
use crate::history::{Reply, Request, Seen, SentRequest};
use crate::oracle::{Oracle, Scene, Verdict, fired};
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

impl Oracle for KnownErrors {
    fn see(&mut self, scene: &Scene<'_>, seen: &Seen<'_>) -> Verdict {
        self.producers.see(scene, seen);
        if let Seen::Cluster(ClusterEvent::MetadataCommitted(commit)) = seen
            && lacks_brokers(scene, &commit.before)
        {
            self.lacked_brokers = scene.at;
        }
        let Seen::Responded(sent, reply) = seen else {
            return Ok(());
        };
        let oversized = requests::oversized_generation(scene, seen);
        self.oversized.extend(oversized);
        if let (Request::Share(_, body), Reply::Share(reply)) = (&sent.body, reply)
            && let Some(code) = share::fatal(scene.script, body, reply)
        {
            return fired!(
                "{body:?} failed with {:?}, which is fatal for clients",
                ErrorCode::from_code(code)
            );
        }
        for (position, code) in errors(reply).into_iter().enumerate().filter(|it| it.1 != 0) {
            let named = match reply {
                Reply::Produce { parts } => Some(&parts[position].0),
                _ => None,
            };
            let error = ErrorCode::from_code(code);
            if !error.is_some_and(|error| {
                is_handled(scene, sent, error)
                    || requests::deserves(scene, sent, named, error)
                    || error == ErrorCode::InvalidReplicationFactor
                        && self.cannot_place(scene, sent)
                    || error == ErrorCode::UnknownServerError && self.cannot_store(sent)
                    || self.producers.justifies(scene, sent, named, error)
            }) {
                let number = sent.number;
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
    fn cannot_store(&self, sent: &SentRequest) -> bool {
        matches!(&sent.body, Request::Group(GroupRequest::Sync { who, .. })
            if self.oversized.contains(&(who.group.clone(), who.generation)))
    }

    /// Whether the request may create partitions, and the brokers for them may have been missing.
    fn cannot_place(&self, scene: &Scene<'_>, sent: &SentRequest) -> bool {
        let creates = matches!(
            sent.body,
            Request::CreateTopic { .. }
                | Request::Metadata { .. }
                | Request::Admin(Operation::CreatePartitions { .. })
        );
        creates && (self.lacked_brokers >= sent.at || lacks_brokers(scene, scene.observer.image()))
    }
}

/// Whether a broker has not registered yet, or none is active.
fn lacks_brokers(scene: &Scene<'_>, image: &Image) -> bool {
    image.brokers().count() < scene.script.topology.brokers().count()
        || !image.brokers().any(|it| it.is_active())
}

/// The error codes of a response, starting with those of its partitions.
fn errors(reply: &Reply) -> Vec<i16> {
    match reply {
        Reply::Produce { parts } => parts.iter().map(|(_, it)| it.error).collect(),
        Reply::Fetch { error, parts, .. } => parts
            .iter()
            .map(|(_, it)| it.error)
            .chain([*error])
            .collect(),
        Reply::ListOffsets { parts } => parts.iter().map(|(_, it)| it.error).collect(),
        Reply::EpochEnd { parts } => parts.iter().map(|(_, it)| it.error).collect(),
        Reply::DeleteRecords { parts } => parts.iter().map(|(.., error)| *error).collect(),
        Reply::Metadata { topics } => topics.iter().map(|it| it.error).collect(),
        Reply::Transaction(
            TransactionResponse::AddPartitions { parts } | TransactionResponse::Commit { parts },
        ) => parts.iter().map(|(_, error)| *error).collect(),
        Reply::Transaction(
            TransactionResponse::Init { error, .. }
            | TransactionResponse::AddOffsets { error }
            | TransactionResponse::End { error, .. },
        )
        | Reply::InitProducerId { error, .. }
        | Reply::CreateTopic { error, .. }
        | Reply::DeleteTopic { error }
        | Reply::Admin { error }
        | Reply::DescribeConfigs { error, .. } => vec![*error],
        Reply::Group(reply) => group_errors(reply),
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
fn is_handled(scene: &Scene<'_>, sent: &SentRequest, error: ErrorCode) -> bool {
    use ErrorCode as E;
    let is_coordinators = matches!(
        error,
        E::CoordinatorLoadInProgress | E::CoordinatorNotAvailable | E::NotCoordinator
    );
    let is_missing = matches!(error, E::UnknownTopicOrPartition | E::UnknownTopicId);
    let expected: &[E] = match &sent.body {
        Request::Group(body) => return is_handled_for_group(body, error),
        Request::Transaction(TransactionRequest::Commit { who, .. }) => {
            let is_retried = error == E::ConcurrentTransactions && sent.version >= 5;
            if who.is_some() && FENCED_MEMBER.contains(&error) {
                return true;
            }
            return is_coordinators || is_missing || is_retried || error == E::RequestTimedOut;
        }
        Request::Transaction(_) | Request::InitProducerId => {
            return is_coordinators
                || is_missing
                || matches!(error, E::ConcurrentTransactions | E::OperationNotAttempted);
        }
        Request::Produce { parts, .. } if parts.iter().any(|(_, batch)| batch.transactional) => &[],
        Request::Produce { .. } => &[
            // An idempotent producer recovers from these with a new epoch.
            E::OutOfOrderSequenceNumber,
            E::UnknownProducerId,
            E::InvalidProducerEpoch,
        ],
        Request::Fetch { .. } | Request::ListOffsets { .. } | Request::DeleteRecords { .. } => {
            &[E::OffsetOutOfRange]
        }
        Request::CreateTopic { .. } => &[E::TopicAlreadyExists],
        Request::Admin(Operation::CreatePartitions { .. }) => &[E::InvalidPartitions],
        Request::Admin(_) => &[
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
        Entry::Failed { .. } => at + SECOND >= sent.at,
        Entry::Full { until } => until + SECOND >= sent.at,
        entry => matches!(entry, Entry::Damaged { .. }),
    };
    error.is_retriable()
        || expected.contains(&error)
        || error == E::UnknownServerError && scene.fault_log.entries().any(has_failed)
}

/// Whether consumers or admin clients handle this error for a group API.
fn is_handled_for_group(body: &GroupRequest, error: ErrorCode) -> bool {
    use ErrorCode as E;
    use GroupRequest as R;
    match error {
        E::CoordinatorNotAvailable | E::NotCoordinator => true,
        E::CoordinatorLoadInProgress => !matches!(body, R::Sync { .. } | R::Heartbeat { .. }),
        E::UnknownMemberId => body.who().is_some() || matches!(body, R::Fetch { .. }),
        E::RebalanceInProgress => body.who().is_some() && !matches!(body, R::Leave { .. }),
        E::IllegalGeneration => {
            matches!(
                body,
                R::Sync { .. } | R::Heartbeat { .. } | R::Commit { .. }
            )
        }
        E::MemberIdRequired => matches!(body, R::Join { .. }),
        E::RequestTimedOut => matches!(body, R::Commit { .. }),
        E::UnstableOffsetCommit => matches!(body, R::Fetch { .. }),
        E::UnknownTopicOrPartition | E::UnknownTopicId => {
            matches!(
                body,
                R::Commit { .. } | R::Fetch { .. } | R::DeleteOffsets { .. }
            )
        }
        E::GroupIdNotFound => matches!(
            body,
            R::Commit { .. } | R::Describe { .. } | R::Delete { .. } | R::DeleteOffsets { .. }
        ),
        E::NonEmptyGroup => matches!(body, R::Delete { .. } | R::DeleteOffsets { .. }),
        E::GroupSubscribedToTopic => matches!(body, R::DeleteOffsets { .. }),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::oracle::rig::{self, Rig, fires, passes};
    use crate::oracle::rig_groups as groups;

    #[test]
    fn group_apis_return_only_codes_that_consumers_handle() {
        let (who, rig) = (groups::who("m", 1), Rig::<KnownErrors>::new);
        let loading = ErrorCode::CoordinatorLoadInProgress;
        let sync = |error: ErrorCode| rig().fail_sync(&who, error.code());
        passes(sync(ErrorCode::None));
        passes(sync(ErrorCode::RebalanceInProgress));
        fires(sync(loading), "CoordinatorLoadInProgress");
        let commit = |error: ErrorCode| rig().commit(&who, 7, "", error.code());
        passes(commit(loading));
        fires(commit(ErrorCode::KafkaStorageError), "KafkaStorageError");
        fires(commit(ErrorCode::OffsetMetadataTooLarge), "is fatal");
        fires(commit(ErrorCode::FencedInstanceId), "is fatal");
        let heartbeat = |error: ErrorCode| rig().heartbeat(&who, error.code());
        passes(heartbeat(ErrorCode::IllegalGeneration));
        fires(heartbeat(loading), "CoordinatorLoadInProgress");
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
        rig.fault_log.record(rig.at, Entry::Full { until: rig.at });
        passes(fetch(rig, ErrorCode::UnknownServerError));
    }

    #[test]
    fn txn_offset_commit_returns_only_codes_that_its_version_retries() {
        let commit = |version, error: ErrorCode| {
            let mut rig = Rig::<KnownErrors>::new();
            rig.version = version;
            rig.commit_in_transaction(1, groups::committed_offset(7, ""), error.code())
        };
        passes(commit(4, ErrorCode::NotCoordinator));
        passes(commit(5, ErrorCode::ConcurrentTransactions));
        fires(commit(4, ErrorCode::ConcurrentTransactions), "is fatal");
        fires(commit(5, ErrorCode::NotEnoughReplicas), "is fatal");
    }
}
