//! Tests of client transactions. Each has one transaction with two records at offset 0.

use std::sync::Arc;

use super::Transactions;
use crate::history::groups::{Commit, GroupRequest, GroupResponse};
use crate::history::transactions::{Epoch, Of, TransactionRequest, TransactionResponse};
use crate::history::{Named, Producer, Reply, Request};
use crate::oracle::Verdict;
use crate::oracle::rig::{self, Rig, batch, fetch, fetched, fires, passes, shown, topic};

const PRODUCER: Epoch = (7, 3);

struct History {
    rig: Rig<Transactions>,
    to: Named,
}

impl History {
    /// Writes the records, and ends the transaction with this response.
    fn new(commit: bool, error: i16) -> History {
        let mut rig = Rig::new();
        let to = topic("t", 1);
        rig.know(&to);
        let mut written = batch(1, 2);
        Arc::make_mut(&mut written).transactional = true;
        passes(rig.produce(&to, &written, 0));
        let mut history = History { rig, to };
        passes(history.end(commit, error, (7, 4)));
        history
    }

    fn of() -> Of {
        Of {
            id: "x".into(),
            producer: PRODUCER,
            name: (1, 1),
        }
    }

    fn end(&mut self, commit: bool, error: i16, next: Epoch) -> Verdict {
        let body = TransactionRequest::End {
            of: History::of(),
            commit,
        };
        let next = (error == 0).then_some(next);
        let reply = TransactionResponse::End { error, next };
        self.rig
            .exchange(Request::Transaction(body), &Reply::Transaction(reply))
    }

    /// Sends InitProducerId for the transactional id.
    fn init(&mut self, producer: Epoch) -> Verdict {
        let reply = TransactionResponse::Init { error: 0, producer };
        self.rig
            .exchange(rig::init_transactions(), &Reply::Transaction(reply))
    }

    /// Performs the final read, which returns the records and the marker, if any.
    fn read(&mut self, marker: Option<bool>, last_stable: i64) -> Verdict {
        let mut records = shown(&batch(1, 2), 0);
        records.attributes = 1 << 4;
        let mut batches = vec![records];
        if marker.is_some() {
            let mut end = shown(&batch(9, 1), 2);
            end.attributes = 3 << 4;
            end.ends = marker;
            batches.push(end);
        }
        for batch in &mut batches {
            batch.producer = Some(Producer::new(PRODUCER.0, PRODUCER.1, 0));
        }
        let mut given = fetched(2 + i64::from(marker.is_some()), batches);
        given.last_stable = last_stable;
        if marker == Some(false) {
            given.aborted = vec![(PRODUCER.0, 0)];
        }
        self.rig.start_final_read();
        let mut body = fetch(&self.to, 0);
        if let Request::Fetch { committed, .. } = &mut body {
            *committed = marker.is_some();
        }
        let reply = rig::fetch_reply(&self.to, given);
        self.rig.exchange(body, &reply)?;
        self.rig.over()
    }

    /// Commits a group's offset in the transaction, and fetches it.
    fn offset(&mut self, committed: bool) -> Verdict {
        let commit = self.send_offset(History::of());
        passes(self.end(committed, 0, (7, 5)));
        self.fetch_offset(commit)
    }

    fn send_offset(&mut self, of: Of) -> Commit {
        let commit = Commit {
            offset: 1,
            metadata: "x1.1".into(),
        };
        let parts = vec![(self.to.clone(), commit.clone())];
        let body = TransactionRequest::Commit {
            who: None,
            of,
            group: "g".into(),
            parts,
        };
        let parts = vec![(self.to.clone(), 0)];
        let reply = Reply::Transaction(TransactionResponse::Commit { parts });
        passes(self.rig.exchange(Request::Transaction(body), &reply));
        commit
    }

    fn fetch_offset(&mut self, commit: Commit) -> Verdict {
        let body = GroupRequest::Fetch {
            group: "g".into(),
            parts: Some(vec![self.to.clone()]),
            who: None,
            stable: true,
        };
        let parts = vec![(self.to.clone(), commit, 0)];
        let reply = GroupResponse::Fetch { error: 0, parts };
        self.rig
            .exchange(Request::Group(body), &Reply::Group(reply))
    }
}

#[test]
fn outcome_matches_the_end_txn_response() {
    passes(History::new(true, 0).read(Some(true), 3));
    passes(History::new(false, 0).read(Some(false), 3));
    // After a retriable error, either outcome is allowed.
    let retriable = 15;
    passes(History::new(true, retriable).read(Some(true), 3));
    passes(History::new(true, retriable).read(Some(false), 3));
    fires(
        History::new(true, 0).read(Some(false), 3),
        "its commit was acknowledged",
    );
    fires(
        History::new(false, 0).read(Some(true), 3),
        "its client did not commit it",
    );
}

#[test]
fn transaction_must_end_and_release_the_last_stable_offset() {
    fires(History::new(true, 0).read(None, 0), "is still open");
    fires(
        History::new(true, 0).read(Some(true), 0),
        "the last stable offset is 3, but a fetch returned 0",
    );
}

#[test]
fn epoch_is_assigned_once_and_never_decreases() {
    passes(History::new(true, 0).init((7, 5)));
    fires(History::new(true, 0).init((7, 4)), "were both given 7/4");
    fires(History::new(true, 0).init((7, 2)), "was at epoch 4");
}

#[test]
fn pending_offset_is_unstable_unless_another_producer_may_have_aborted_it() {
    let fetched = |is_contested: bool| {
        let mut history = History::new(true, 0);
        passes(history.init((7, 5)));
        if is_contested {
            history.rig.send(rig::init_transactions());
        }
        history.send_offset(Of {
            name: (1, 2),
            ..History::of()
        });
        history.rig.at += crate::script::MS;
        history.fetch_offset(Commit {
            offset: -1,
            metadata: "".into(),
        })
    };
    fires(fetched(false), "has a pending offset");
    passes(fetched(true));
}

#[test]
fn a_group_has_the_offsets_of_committed_transactions() {
    passes(History::new(true, 15).offset(true));
    fires(
        History::new(false, 0).offset(false),
        "not from a committed transaction",
    );
}
