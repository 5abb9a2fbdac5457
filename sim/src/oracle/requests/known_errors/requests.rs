//! Decides whether a request itself deserves an error that clients treat as fatal.

use std::sync::Arc;

use ottla_protocol::ErrorCode as E;

use crate::history::consumer_and_streams;
use crate::history::groups::{Commit, GroupRequest};
use crate::history::transactions::TransactionRequest;
use crate::history::{Batch, Named, Request, Seen, SentRequest, Wrong};
use crate::oracle::excuses::setting;
use crate::oracle::{Join, Scene};
use crate::script::Place;

/// The default of `message.max.bytes`.
const MAX_BATCH_BYTES: u64 = 1_048_588;
/// The default of `message.timestamp.after.max.ms`.
const MAX_AHEAD_MS: i64 = 3_600_000;
/// The most bytes that the record of a committed offset or a member needs besides its metadata.
const RECORD_OVERHEAD: usize = 200;

/// Whether the request's sizes, timestamps, version or fields justify this error for `named`.
pub(super) fn deserves(
    scene: &Scene<'_>,
    sent: &SentRequest,
    named: Option<&Named>,
    error: E,
) -> bool {
    match (&sent.body, error) {
        (Request::Produce { .. }, E::UnsupportedVersion) => sent.version < 3,
        (Request::Produce { parts, .. }, _) => {
            let mut own = parts.iter().filter(|(of, _)| {
                // A response may name a topic only by its id.
                named.is_none_or(|it| crate::history::ledger::same(it, of))
            });
            own.any(|(of, batch)| batch_deserves(scene, sent, of, batch, error))
        }
        (Request::Fetch { .. }, E::UnsupportedCompressionType) => sent.version < 10,
        (Request::ListOffsets { parts, .. }, E::UnsupportedVersion) => {
            let first_versions = [(-3, 7), (-4, 8), (-5, 9), (-6, 11)];
            let is_known = |timestamp: i64| {
                let first = first_versions.iter().find(|it| it.0 == timestamp);
                timestamp >= -2 || first.is_some_and(|it| sent.version >= it.1)
            };
            parts.iter().any(|(_, timestamp)| !is_known(*timestamp))
        }
        (Request::DeleteRecords { parts }, E::PolicyViolation) => {
            let policies = |of| config_values(scene, of, "cleanup.policy");
            let mut all = parts.iter().flat_map(|(of, _)| policies(of));
            all.any(|it| it == "compact")
        }
        (
            Request::Transaction(TransactionRequest::Init { timeout_ms, .. }),
            E::InvalidTransactionTimeout,
        ) => !(1..=900_000).contains(timeout_ms),
        (Request::Transaction(TransactionRequest::Commit { parts, .. }), _) => {
            commit_deserves(scene, parts, error)
        }
        (Request::Group(body), _) => group_request_deserves(scene, body, error),
        _ => false,
    }
}

/// The group and generation of a leader's JoinGroup response whose subscriptions exceed a batch.
pub(super) fn oversized_generation(scene: &Scene<'_>, seen: &Seen<'_>) -> Option<(Arc<str>, i32)> {
    let join = Join::of(seen)?;
    let sizes = join
        .members
        .iter()
        .map(|it| it.bytes.len() + RECORD_OVERHEAD);
    let limit = setting(scene, "message.max.bytes", MAX_BATCH_BYTES);
    (sizes.sum::<usize>() as u64 > limit).then(|| (join.who.group.clone(), join.generation))
}

/// The values that a topic's config may have. A recreated topic may have another.
fn config_values<'a>(
    scene: &Scene<'a>,
    of: &'a Named,
    name: &'a str,
) -> impl Iterator<Item = &'a str> + use<'a> {
    let all = scene.script.topic_configs(name);
    all.filter_map(move |(number, value)| {
        (*of.topic == *Place::topic_name(number)).then_some(value)
    })
}

fn batch_deserves(
    scene: &Scene<'_>,
    sent: &SentRequest,
    of: &Named,
    batch: &Batch,
    error: E,
) -> bool {
    let configs = |name| config_values(scene, of, name);
    // The limits apply to the batch after the leader has compressed it again.
    let is_rewritten = configs("compression.type").any(|it| it != "producer");
    let most_bytes = match (is_rewritten, batch.codec) {
        (false, _) => batch.bytes,
        (true, 0) => batch.bytes + batch.bytes / 4 + 100,
        (true, _) => usize::MAX,
    };
    let exceeds = |limit: u64| most_bytes as u64 > limit;
    let exceeds_config = |name| configs(name).flat_map(str::parse).any(exceeds);
    match error {
        E::MessageTooLarge => {
            exceeds_config("max.message.bytes")
                || exceeds(setting(scene, "message.max.bytes", MAX_BATCH_BYTES))
        }
        E::RecordListTooLarge => exceeds_config("internal.segment.bytes"),
        E::InvalidRecord => {
            let lacks_key = batch.keys.iter().any(|it| it.hash.is_none());
            let is_compacted = configs("cleanup.policy").any(|it| it.contains("compact"));
            batch.wrong.is_some() || lacks_key && is_compacted
        }
        // The flipped bit may mark the batch as transactional. Kafka too authorizes such a batch
        // before it checks the CRC.
        E::TransactionalIdAuthorizationFailed => batch.wrong == Some(Wrong::Corrupt),
        E::InvalidTimestamp => {
            let latest = scene.clock.earliest(sent.at, scene.at) + MAX_AHEAD_MS;
            batch.records.iter().any(|(_, time)| *time > latest)
        }
        _ => false,
    }
}

fn group_request_deserves(scene: &Scene<'_>, body: &GroupRequest, error: E) -> bool {
    let is_modern = body
        .group()
        .is_some_and(|it| consumer_and_streams::is_modern(scene.script, it));
    match (body, error) {
        (_, E::FencedInstanceId) => body.who().is_some_and(|it| it.instance.is_some()),
        (GroupRequest::Commit { .. } | GroupRequest::Fetch { .. }, E::StaleMemberEpoch)
        | (GroupRequest::Join { .. }, E::InconsistentGroupProtocol) => is_modern,
        (GroupRequest::Join { session_ms, .. }, E::InvalidSessionTimeout) => {
            let least = setting(scene, "group.min.session.timeout.ms", 6_000) as i32;
            !(least..=1_800_000).contains(session_ms)
        }
        (GroupRequest::Join { .. }, E::GroupMaxSizeReached) => {
            let mut names = scene.script.settings.keys();
            names.any(|it| it.starts_with("group.") && it.ends_with("max.size"))
        }
        (GroupRequest::Commit { parts, .. }, _) => commit_deserves(scene, parts, error),
        _ => false,
    }
}

fn commit_deserves(scene: &Scene<'_>, parts: &[(Named, Commit)], error: E) -> bool {
    let mut sizes = parts.iter().map(|(_, commit)| commit.metadata.len());
    match error {
        E::OffsetMetadataTooLarge => {
            let most = setting(scene, "offset.metadata.max.bytes", 4_096);
            sizes.any(|it| it as u64 > most)
        }
        E::InvalidCommitOffsetSize => {
            let bytes: usize = sizes.map(|it| it + RECORD_OVERHEAD).sum();
            bytes as u64 > setting(scene, "message.max.bytes", MAX_BATCH_BYTES)
        }
        _ => false,
    }
}
