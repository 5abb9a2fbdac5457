//! The record of the attempts to fill a log's holes: the one in progress, and the last result.

use ottla_machine::{NodeId, Offset};

use super::Age;

/// The attempt in progress.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Attempt {
    /// The leader epoch in which it has started.
    pub age: Age,
    /// Whether it gives up the records that no replica supplies.
    pub gives_up: bool,
    /// Whether holes were found, or a wait for silent replicas has started, since its start.
    pub is_outdated: bool,
}

/// The result of an attempt.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct AttemptReport {
    /// The replicas that have responded, each with the first offset in a hole at which it has
    /// another leader epoch.
    pub responded: Vec<(NodeId, Option<Offset>)>,
    /// Whether no local obstacle has kept it from trying a hole.
    pub is_complete: bool,
    /// Whether a replica was silent, or has batches that only an accepted loss would take.
    pub may_find_more: bool,
    /// The holes that it has left.
    pub remainder: Remainder,
}

/// The holes that an attempt has left. The caller counts the retries, as it times them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Remainder {
    /// The log has no holes.
    Nothing,
    /// It has holes, and retries are left.
    Retry,
    /// It has holes after the last retry, or after a later attempt.
    Exhausted,
}

/// An attempt that has tried all known holes.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Search {
    /// The leader epoch in which it has started.
    pub age: Age,
    /// See [`AttemptReport::responded`].
    pub responded: Vec<(NodeId, Option<Offset>)>,
}

impl Search {
    /// The divergence of the replica on `node`, if it has responded.
    pub fn response(&self, node: NodeId) -> Option<Option<Offset>> {
        let found = self.responded.iter().find(|it| it.0 == node);
        found.map(|it| it.1)
    }

    /// The same, unless the replica may have fetched the records since, under an earlier leader.
    pub fn current_response(&self, node: NodeId) -> Option<Option<Offset>> {
        self.response(node).filter(|_| self.age == Age::Current)
    }
}
