//! Counts responses and successes by API. A request that always fails tests nothing.

use std::collections::BTreeMap;

use ottla_protocol::ApiKey;

use crate::history::consumer_and_streams;
use crate::history::groups::{GroupRequest, GroupResponse};
use crate::history::security::{Body, Outcome, UserRequest};
use crate::history::share::ShareResponse;
use crate::history::transactions::TransactionResponse;
use crate::history::{Named, Reply, Request};
use crate::script::security::Action;

/// The numbers of responses and of successful ones, by API. Then those of the users' calls of any
/// API that were allowed and that were denied.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tally(
    pub BTreeMap<&'static str, (u64, u64)>,
    pub BTreeMap<&'static str, [u64; 2]>,
);

impl Tally {
    /// Counts a response.
    pub fn count(&mut self, body: &Request, reply: &Reply) {
        // These deletions aim at groups with members, to check that they are rejected.
        if let Request::Group(
            GroupRequest::Delete { group } | GroupRequest::DeleteOffsets { group, .. },
        ) = body
            && consumer_and_streams::group_number(group).is_some()
        {
            return;
        }
        let (kind, succeeded) = outcome(reply);
        self.count_kind(kind, succeeded);
    }

    /// Counts the response to a user.
    pub fn count_user(&mut self, request: &UserRequest, outcome: &Outcome) {
        let kind = match &request.body {
            Body::Login(..) | Body::TokenLogin(_) => "a user's login",
            Body::Action(Action::Produce(_, _, Some(_))) => "a user's transactional write",
            Body::Action(Action::Produce(..)) => "a user's write",
            Body::Action(Action::Fetch(..)) => "a user's fetch",
            Body::Action(
                Action::OffsetCommit(..) | Action::JoinGroup(_) | Action::Subscribe(_),
            ) => "a user's group request",
            Body::Action(Action::CreateAcls(_) | Action::DeleteAcls(..)) => "a user's ACL change",
            Body::Action(Action::Call(key, _)) => {
                let key = ApiKey::from_i16(*key).expect("it was sent");
                return self.1.entry(key.name()).or_default()[usize::from(outcome.is_denial())] +=
                    1;
            }
            Body::Action(_) => "another request of a user",
        };
        self.count_kind(kind, outcome.error == 0);
    }

    fn count_kind(&mut self, kind: &'static str, succeeded: bool) {
        let (responded, done) = self.0.entry(kind).or_default();
        *responded += 1;
        *done += u64::from(succeeded);
    }

    /// Adds the counts of another run.
    pub fn add(&mut self, other: &Tally) {
        for (kind, (responded, done)) in &other.0 {
            let own = self.0.entry(kind).or_default();
            own.0 += responded;
            own.1 += done;
        }
        for (api, [allowed, denied]) in &other.1 {
            let own = self.1.entry(api).or_default();
            *own = [own[0] + allowed, own[1] + denied];
        }
    }
}

/// The API of a response, and whether it succeeded for at least one partition.
fn outcome(reply: &Reply) -> (&'static str, bool) {
    match reply {
        Reply::ApiVersions { error, .. } => ("ApiVersions", *error == 0),
        Reply::Metadata { topics } => {
            let known = topics.iter().any(|topic| topic.error == 0);
            ("Metadata", topics.is_empty() || known)
        }
        Reply::InitProducerId { error, .. } => ("InitProducerId", *error == 0),
        Reply::Produce { parts } => ("Produce", any(parts, |it| it.error == 0)),
        Reply::Fetch { parts, .. } => ("Fetch", any(parts, |it| !it.batches.is_empty())),
        Reply::ListOffsets { parts } => ("ListOffsets", any(parts, |it| it.offset >= 0)),
        Reply::EpochEnd { parts } => ("OffsetForLeaderEpoch", any(parts, |it| it.end_offset >= 0)),
        Reply::CreateTopic { error, .. } => ("CreateTopics", *error == 0),
        Reply::DeleteTopic { error } => ("DeleteTopics", *error == 0),
        Reply::Admin { error } => ("Admin", *error == 0),
        Reply::DescribeConfigs { error, .. } => ("DescribeConfigs", *error == 0),
        Reply::DeleteRecords { parts } => {
            let mut parts = parts.iter();
            ("DeleteRecords", parts.any(|(_, _, error)| *error == 0))
        }
        Reply::Group(reply) => of_group(reply),
        Reply::Modern(reply) => (reply.api, reply.error == 0),
        Reply::Share(reply) => of_share_group(reply),
        Reply::Transaction(reply) => of_transaction(reply),
    }
}

fn any<T>(parts: &[(Named, T)], succeeded: fn(&T) -> bool) -> bool {
    parts.iter().any(|(_, it)| succeeded(it))
}

fn any_ok(parts: &[(Named, i16)]) -> bool {
    any(parts, |error| *error == 0)
}

fn of_share_group(reply: &ShareResponse) -> (&'static str, bool) {
    match reply {
        ShareResponse::Heartbeat { error, .. } => ("ShareGroupHeartbeat", *error == 0),
        ShareResponse::Session { parts, .. } => {
            let delivers = parts.iter().any(|it| !it.acquired.is_empty());
            ("ShareFetch and ShareAcknowledge", delivers)
        }
        ShareResponse::Offsets { parts, .. } => (
            "DescribeShareGroupOffsets",
            parts.iter().any(|it| it.lag >= 0),
        ),
        ShareResponse::Changed { error } => ("a share group's offset change", *error == 0),
    }
}

fn of_transaction(reply: &TransactionResponse) -> (&'static str, bool) {
    match reply {
        TransactionResponse::Init { error, .. } => ("InitProducerId", *error == 0),
        TransactionResponse::AddPartitions { parts } => ("AddPartitionsToTxn", any_ok(parts)),
        TransactionResponse::AddOffsets { error } => ("AddOffsetsToTxn", *error == 0),
        TransactionResponse::Commit { parts } => ("TxnOffsetCommit", any_ok(parts)),
        TransactionResponse::End { error, .. } => ("EndTxn", *error == 0),
    }
}

fn of_group(reply: &GroupResponse) -> (&'static str, bool) {
    match reply {
        GroupResponse::FindCoordinator { error, .. } => ("FindCoordinator", *error == 0),
        GroupResponse::Join { error, .. } => ("JoinGroup", *error == 0),
        GroupResponse::Sync { error, .. } => ("SyncGroup", *error == 0),
        GroupResponse::Heartbeat { error } => ("Heartbeat", *error == 0),
        GroupResponse::Leave { error } => ("LeaveGroup", *error == 0),
        GroupResponse::Commit { parts } => ("OffsetCommit", any_ok(parts)),
        GroupResponse::Fetch { parts, .. } => {
            let mut parts = parts.iter();
            (
                "OffsetFetch",
                parts.any(|(_, commit, _)| commit.offset >= 0),
            )
        }
        GroupResponse::DeleteOffsets { parts, .. } => ("OffsetDelete", any_ok(parts)),
        GroupResponse::Describe { error, .. } => ("DescribeGroups", *error == 0),
        GroupResponse::List { groups, .. } => ("ListGroups", !groups.is_empty()),
        GroupResponse::Delete { error } => ("DeleteGroups", *error == 0),
    }
}
