//! Counts responses and successes by API. A request that always fails tests nothing.

use std::collections::BTreeMap;

use crate::groups::GroupReply;
use crate::history::{Named, Reply};
use crate::transactions::TransactionReply;

/// The numbers of responses and of successful ones, by API.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tally(pub BTreeMap<&'static str, (u64, u64)>);

impl Tally {
    /// Counts a response.
    pub fn count(&mut self, reply: &Reply) {
        let (kind, succeeded) = outcome(reply);
        let (answered, done) = self.0.entry(kind).or_default();
        *answered += 1;
        *done += u64::from(succeeded);
    }

    /// Adds the counts of another run.
    pub fn add(&mut self, other: &Tally) {
        for (kind, (answered, done)) in &other.0 {
            let own = self.0.entry(kind).or_default();
            own.0 += answered;
            own.1 += done;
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
        Reply::Produce { parts } => {
            let mut parts = parts.iter();
            ("Produce", parts.any(|(_, produced)| produced.error == 0))
        }
        Reply::Fetch { parts, .. } => {
            let mut parts = parts.iter();
            (
                "Fetch",
                parts.any(|(_, fetched)| !fetched.batches.is_empty()),
            )
        }
        Reply::ListOffsets { parts } => {
            let mut parts = parts.iter();
            ("ListOffsets", parts.any(|(_, listed)| listed.offset >= 0))
        }
        Reply::EpochEnd { parts } => {
            let mut parts = parts.iter();
            (
                "OffsetForLeaderEpoch",
                parts.any(|(_, end)| end.end_offset >= 0),
            )
        }
        Reply::CreateTopic { error, .. } => ("CreateTopics", *error == 0),
        Reply::DeleteTopic { error } => ("DeleteTopics", *error == 0),
        Reply::Admin { error } => ("Admin", *error == 0),
        Reply::DescribeConfigs { error, .. } => ("DescribeConfigs", *error == 0),
        Reply::DeleteRecords { parts } => {
            let mut parts = parts.iter();
            ("DeleteRecords", parts.any(|(_, _, error)| *error == 0))
        }
        Reply::Group(reply) => of_group(reply),
        Reply::Transaction(reply) => of_transaction(reply),
    }
}

fn of_transaction(reply: &TransactionReply) -> (&'static str, bool) {
    let any = |parts: &[(Named, i16)]| parts.iter().any(|(_, error)| *error == 0);
    match reply {
        TransactionReply::Init { error, .. } => ("InitProducerId", *error == 0),
        TransactionReply::AddPartitions { parts } => ("AddPartitionsToTxn", any(parts)),
        TransactionReply::AddOffsets { error } => ("AddOffsetsToTxn", *error == 0),
        TransactionReply::Commit { parts } => ("TxnOffsetCommit", any(parts)),
        TransactionReply::End { error, .. } => ("EndTxn", *error == 0),
    }
}

fn of_group(reply: &GroupReply) -> (&'static str, bool) {
    match reply {
        GroupReply::FindCoordinator { error, .. } => ("FindCoordinator", *error == 0),
        GroupReply::Join { error, .. } => ("JoinGroup", *error == 0),
        GroupReply::Sync { error, .. } => ("SyncGroup", *error == 0),
        GroupReply::Heartbeat { error } => ("Heartbeat", *error == 0),
        GroupReply::Leave { error } => ("LeaveGroup", *error == 0),
        GroupReply::Commit { parts } => {
            ("OffsetCommit", parts.iter().any(|(_, error)| *error == 0))
        }
        GroupReply::Fetch { parts, .. } => {
            let mut parts = parts.iter();
            (
                "OffsetFetch",
                parts.any(|(_, commit, _)| commit.offset >= 0),
            )
        }
        GroupReply::DeleteOffsets { parts, .. } => {
            ("OffsetDelete", parts.iter().any(|(_, error)| *error == 0))
        }
        GroupReply::Describe { error, .. } => ("DescribeGroups", *error == 0),
        GroupReply::List { groups, .. } => ("ListGroups", !groups.is_empty()),
        GroupReply::Delete { error } => ("DeleteGroups", *error == 0),
    }
}
