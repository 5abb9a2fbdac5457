//! Tests of client transactions. Each has one transaction with two records at offset 0.

use std::sync::Arc;

use super::decided::Decided;
use crate::history::groups::{Commit, GroupRequest, GroupResponse};
use crate::history::{Reply, Request};
use crate::oracle::Verdict;
use crate::oracle::rig::{Rig, batch, fetched, fires, passes};
use crate::oracle::rig_groups::{committed_offset, part};
use crate::oracle::rig_transactions::{init_transactions, marker, records};

const PRODUCER: i64 = 7;

/// Writes the records, and ends the transaction with this response.
fn ended(commit: bool, error: i16) -> Rig<Decided> {
    let mut rig = Rig::new();
    rig.know(&part());
    let mut written = batch(1, 2);
    Arc::make_mut(&mut written).transactional = true;
    passes(rig.produce(&part(), &written, 0));
    passes(rig.end_transaction(commit, error, (error == 0).then_some((PRODUCER, 4))));
    rig
}

impl Rig<Decided> {
    /// Performs the final read, which returns the records and a marker with this outcome, if any.
    fn read(&mut self, outcome: Option<bool>, last_stable: i64) -> Verdict {
        let mut batches = vec![records(PRODUCER, 1, 0)];
        batches.extend(outcome.map(|commits| marker(PRODUCER, 2, commits)));
        let mut result = fetched(2 + i64::from(outcome.is_some()), batches);
        result.last_stable = last_stable;
        if outcome == Some(false) {
            result.aborted = vec![(PRODUCER, 0)];
        }
        self.start_final_read();
        self.fetch_with(&part(), outcome.is_some(), result)?;
        self.over()
    }

    /// Commits a group's offset in the transaction, and fetches it.
    fn offset(&mut self, committed: bool) -> Verdict {
        passes(self.commit_in_transaction(1, committed_offset(1, "x1.1"), 0));
        passes(self.end_transaction(committed, 0, Some((PRODUCER, 5))));
        self.fetch_stable(committed_offset(1, "x1.1"))
    }

    fn fetch_stable(&mut self, commit: Commit) -> Verdict {
        let body = GroupRequest::Fetch {
            group: "g1".into(),
            parts: Some(vec![part()]),
            who: None,
            stable: true,
        };
        let parts = vec![(part(), commit, 0)];
        let reply = GroupResponse::Fetch { error: 0, parts };
        self.exchange(Request::Group(body), &Reply::Group(reply))
    }
}

#[test]
fn outcome_matches_the_end_txn_response() {
    passes(ended(true, 0).read(Some(true), 3));
    passes(ended(false, 0).read(Some(false), 3));
    // After a retriable error, either outcome is allowed.
    let retriable = 15;
    passes(ended(true, retriable).read(Some(true), 3));
    passes(ended(true, retriable).read(Some(false), 3));
    fires(
        ended(true, 0).read(Some(false), 3),
        "its commit was acknowledged",
    );
    fires(
        ended(false, 0).read(Some(true), 3),
        "its client did not commit it",
    );
}

#[test]
fn transaction_must_end_and_release_the_last_stable_offset() {
    fires(ended(true, 0).read(None, 0), "is still open");
    fires(
        ended(true, 0).read(Some(true), 0),
        "the last stable offset is 3, but a fetch returned 0",
    );
}

#[test]
fn epoch_is_assigned_once_and_never_decreases() {
    let init = |epoch| ended(true, 0).init_transactions(0, (7, epoch));
    passes(init(5));
    fires(init(4), "were both given 7/4");
    fires(init(2), "was at epoch 4");
}

#[test]
fn pending_offset_is_unstable_unless_another_producer_may_have_aborted_it() {
    let fetched = |is_contested: bool| {
        let mut rig = ended(true, 0);
        passes(rig.init_transactions(0, (7, 5)));
        if is_contested {
            rig.send(init_transactions());
        }
        passes(rig.commit_in_transaction(2, committed_offset(1, "x1.1"), 0));
        rig.at += crate::script::MS;
        rig.fetch_stable(committed_offset(-1, ""))
    };
    fires(fetched(false), "has a pending offset");
    passes(fetched(true));
}

#[test]
fn a_group_has_the_offsets_of_committed_transactions() {
    passes(ended(true, 15).offset(true));
    fires(
        ended(false, 0).offset(false),
        "not from a committed transaction",
    );
}
