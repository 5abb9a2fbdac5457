//! Topics being auto-created. Each is requested from the controller once, and Metadata requests wait
//! for the batch that contains it. A streams group's topic is not requested again soon after a failure.

use std::collections::{BTreeMap, BTreeSet};

use ottla_machine::{CollectBTree, Ticket, Time};

use crate::limits;

/// The topics whose creation the controller has not confirmed yet.
#[derive(Clone, Debug, Default)]
pub(crate) struct AutoCreations {
    batches: BTreeMap<i32, CreationBatch>,
    number: i32,
    /// The end of the backoff and the reason, for each topic of a streams group that has failed.
    failures: BTreeMap<String, (Time, String)>,
}

/// The topics of one controller request.
#[derive(Clone, Debug, Default)]
pub(crate) struct CreationBatch {
    names: BTreeSet<String>,
    /// The client that requested them first, for log messages.
    pub client: String,
    /// The Metadata requests that wait for the result.
    pub waiting: Vec<Ticket>,
    /// How long a failure is remembered, in milliseconds.
    backoff_ms: Option<i64>,
}

impl AutoCreations {
    /// Starts a batch with the names that are not being created yet, up to the limit. Returns its
    /// number and those names.
    pub fn begin(
        &mut self,
        names: impl Iterator<Item = String>,
        client: String,
        backoff_ms: Option<i64>,
    ) -> (i32, BTreeSet<String>) {
        let in_flight: usize = self.batches.values().map(|batch| batch.names.len()).sum();
        let room = limits::CREATING_TOPICS.saturating_sub(in_flight);
        let new = names.filter(|name| self.of(name).is_none());
        let names: BTreeSet<String> = new.take(room).collect_btree();
        if !names.is_empty() {
            self.number = self.number.wrapping_add(1);
            let batch = CreationBatch {
                names: names.clone(),
                client,
                waiting: Vec::new(),
                backoff_ms,
            };
            self.batches.insert(self.number, batch);
        }
        (self.number, names)
    }

    /// The batch that is creating this topic.
    pub fn of(&self, name: &str) -> Option<i32> {
        let mut batches = self.batches.iter();
        let found = batches.find(|(_, batch)| batch.names.contains(name));
        found.map(|(number, _)| *number)
    }

    /// The batches that contain any of these names and accept another waiter.
    pub fn batches_of(&self, names: &[String]) -> BTreeSet<i32> {
        let batches = names.iter().filter_map(|name| self.of(name));
        let has_room = |number: &i32| {
            let batch = self.batches.get(number);
            batch.is_some_and(|it| it.waiting.len() < limits::WAITING_FOR_TOPICS)
        };
        batches.filter(has_room).collect_btree()
    }

    /// Adds a waiter to a batch.
    pub fn wait(&mut self, number: i32, ticket: Ticket) {
        let batch = self.batches.get_mut(&number);
        batch
            .expect("a batch that was just found")
            .waiting
            .push(ticket);
    }

    /// Why the topic could not be created, until its backoff ends.
    pub fn failure(&self, name: &str, now: Time) -> Option<&str> {
        let (until, why) = self.failures.get(name)?;
        (now < *until).then_some(why)
    }

    /// Remembers the failures of a batch that has a backoff. `why` returns a topic's error.
    pub fn back_off(
        &mut self,
        batch: &CreationBatch,
        now: Time,
        why: impl Fn(&str) -> Option<String>,
    ) {
        let Some(backoff_ms) = batch.backoff_ms else {
            return;
        };
        self.failures.retain(|_, (until, _)| now < *until);
        let until = now.after_ms(backoff_ms);
        let room = limits::CREATING_TOPICS.saturating_sub(self.failures.len());
        let names = batch.names.iter();
        let failures = names.filter_map(|name| Some((name.clone(), (until, why(name)?))));
        self.failures.extend(failures.take(room));
    }

    /// Removes a batch that has completed or timed out.
    pub fn done(&mut self, number: i32) -> CreationBatch {
        self.batches.remove(&number).unwrap_or_default()
    }
}
