//! Transactional requests and batches for [`super::rig`]. The transactional id is `x`.

use super::rig::{Rig, batch, shown};
use super::rig_groups::part;
use crate::history::groups::Commit;
use crate::history::transactions::{Epoch, Of, TransactionRequest, TransactionResponse};
use crate::history::{FetchedBatch, Producer, Reply, Request};
use crate::oracle::{Oracle, Verdict};

impl<O: Oracle + Default> Rig<O> {
    /// Sends [`init_transactions`], and receives this response.
    pub fn init_transactions(&mut self, error: i16, producer: Epoch) -> Verdict {
        let reply = TransactionResponse::Init { error, producer };
        self.exchange(init_transactions(), &Reply::Transaction(reply))
    }

    /// Sends [`end_transaction`], and receives this response.
    pub fn end_transaction(&mut self, commit: bool, error: i16, next: Option<Epoch>) -> Verdict {
        let reply = TransactionResponse::End { error, next };
        self.exchange(end_transaction(commit), &Reply::Transaction(reply))
    }

    /// Commits an offset of [`part`] for `g1`, in the transaction of operation `op`.
    pub fn commit_in_transaction(&mut self, op: u32, commit: Commit, error: i16) -> Verdict {
        let body = TransactionRequest::Commit {
            of: of(op),
            group: "g1".into(),
            who: None,
            parts: vec![(part(), commit)],
        };
        let parts = vec![(part(), error)];
        let reply = TransactionResponse::Commit { parts };
        self.exchange(Request::Transaction(body), &Reply::Transaction(reply))
    }
}

fn of(op: u32) -> Of {
    let (id, producer, name) = ("x".into(), (7, 0), (1, op));
    Of { id, producer, name }
}

/// An InitProducerId request with a transaction timeout of one second.
pub(crate) fn init_transactions() -> Request {
    Request::Transaction(TransactionRequest::Init {
        id: "x".into(),
        known: None,
        timeout_ms: 1_000,
    })
}

/// An EndTxn request for the transaction of operation 1.
pub(crate) fn end_transaction(commit: bool) -> Request {
    Request::Transaction(TransactionRequest::End { of: of(1), commit })
}

/// Two transactional records of operation `op`, as a consumer fetches them at `base`.
pub(crate) fn records(producer: i64, op: u32, base: i64) -> FetchedBatch {
    FetchedBatch {
        attributes: 1 << 4,
        producer: Some(Producer::new(producer, 0, 0)),
        ..shown(&batch(op, 2), base)
    }
}

/// A marker, as a consumer fetches it at `base`.
pub(crate) fn marker(producer: i64, base: i64, commits: bool) -> FetchedBatch {
    FetchedBatch {
        attributes: 3 << 4,
        producer: Some(Producer::new(producer, 0, 0)),
        ends: Some(commits),
        ..shown(&batch(9, 1), base)
    }
}
