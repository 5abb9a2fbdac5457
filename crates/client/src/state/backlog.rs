//! Sends that wait for metadata or buffer space. A commit, a flush or a close hands the earlier
//! ones to the producer itself, so it does not depend on their callers being scheduled.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use ottla_client_core::{Error, ErrorKind, Outgoing, RecordHeader, Recovery};

use super::{Completion, State};

/// A record's batch and its index there, or the reason the producer did not accept it.
type Accepted = Result<(Arc<Completion>, u32), Error>;

pub(crate) struct Waiting {
    pub(crate) topic: String,
    pub(crate) key: Option<Vec<u8>>,
    pub(crate) value: Option<Vec<u8>>,
    pub(crate) headers: Vec<(Vec<u8>, Option<Vec<u8>>)>,
    pub(crate) timestamp: i64,
    pub(crate) partition: Option<i32>,
    pub(crate) since: Instant,
    /// Whether the caller may never look at the result.
    pub(crate) is_detached: bool,
}

#[derive(Default)]
pub(crate) struct Backlog {
    pub(crate) waiting: BTreeMap<u64, Waiting>,
    pub(crate) results: BTreeMap<u64, Accepted>,
    pub(crate) next: u64,
    /// A commit, a flush or a close has waited for the sends below this number.
    pub(crate) awaited_below: u64,
    /// The first failure among those sends that has not been reported.
    pub(crate) failure: Option<Error>,
}

impl State {
    /// Offers a waiting record to the producer. Returns whether it has stopped waiting.
    pub(crate) fn offer_waiting(&mut self, number: u64) -> bool {
        let Some(it) = self.backlog.waiting.get(&number) else {
            return true;
        };
        let headers = it.headers.iter().map(|(key, value)| RecordHeader {
            key,
            value: value.as_deref(),
        });
        let record = Outgoing {
            key: it.key.as_deref(),
            value: it.value.as_deref(),
            headers: &headers.collect::<Vec<_>>(),
            timestamp: it.timestamp,
            partition: it.partition,
        };
        let Some(queued) = self.client.producer().send(&it.topic, &record).transpose() else {
            return false;
        };
        let result = queued.map(|it| (self.completion(it.batch).clone(), it.index));
        self.end_waiting(number, result);
        true
    }

    pub(crate) fn end_waiting(&mut self, number: u64, result: Accepted) {
        let Some(waiting) = self.backlog.waiting.remove(&number) else {
            return;
        };
        if let Err(error) = &result {
            let is_awaited = number < self.backlog.awaited_below;
            if is_awaited || waiting.is_detached {
                self.client.producer().fail_transaction(error);
            }
            if is_awaited {
                self.backlog.failure.get_or_insert_with(|| error.clone());
            }
        }
        self.backlog.results.insert(number, result);
    }

    /// Fails the waiting sends, which must not become part of the next transaction.
    pub(crate) fn discard_waiting(&mut self) {
        self.backlog.failure = None;
        for number in std::mem::take(&mut self.backlog.waiting).into_keys() {
            let why = "the transaction ended before the producer accepted the record";
            let error = Error::new(ErrorKind::Stopped, why).with_recovery(Recovery::Abort);
            self.backlog.results.insert(number, Err(error));
        }
    }
}
