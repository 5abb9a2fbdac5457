//! Topics being auto-created for Metadata requests. Each is requested from the controller once, and
//! the clients wait for the batch that contains it.

use std::collections::{BTreeMap, BTreeSet};

use ottla_machine::Ticket;

use crate::limits;

/// The topics that were asked of the controller and not answered yet.
#[derive(Clone, Debug, Default)]
pub(crate) struct Creating {
    batches: BTreeMap<i32, Batch>,
    number: i32,
}

/// What one request to the controller is about.
#[derive(Clone, Debug, Default)]
pub(crate) struct Batch {
    names: BTreeSet<String>,
    /// Who has asked first, for the operator.
    pub client: String,
    /// Who waits for it.
    pub waiting: Vec<Ticket>,
}

impl Creating {
    /// Begins a batch with those names that are not under way, as many as may be. Answers its number and them.
    pub fn begin(
        &mut self,
        names: impl Iterator<Item = String>,
        client: String,
    ) -> (i32, BTreeSet<String>) {
        let under_way: usize = self.batches.values().map(|batch| batch.names.len()).sum();
        let room = limits::CREATING_TOPICS.saturating_sub(under_way);
        let new = names.filter(|name| self.of(name).is_none());
        let names: BTreeSet<String> = new.take(room).collect();
        if !names.is_empty() {
            self.number = self.number.wrapping_add(1);
            let batch = Batch {
                names: names.clone(),
                client,
                waiting: Vec::new(),
            };
            self.batches.insert(self.number, batch);
        }
        (self.number, names)
    }

    fn of(&self, name: &str) -> Option<i32> {
        let mut batches = self.batches.iter();
        let found = batches.find(|(_, batch)| batch.names.contains(name));
        found.map(|(number, _)| *number)
    }

    /// The batches that some of these names are in, if one more may wait for each.
    pub fn batches_of(&self, names: &[String]) -> BTreeSet<i32> {
        let batches = names.iter().filter_map(|name| self.of(name));
        let has_room = |number: &i32| {
            let batch = self.batches.get(number);
            batch.is_some_and(|it| it.waiting.len() < limits::WAITING_FOR_TOPICS)
        };
        batches.filter(has_room).collect()
    }

    /// This ticket waits for a batch.
    pub fn wait(&mut self, number: i32, ticket: Ticket) {
        let batch = self.batches.get_mut(&number);
        batch
            .expect("a batch that was just found")
            .waiting
            .push(ticket);
    }

    /// The answer to this batch has come, or never will.
    pub fn done(&mut self, number: i32) -> Batch {
        self.batches.remove(&number).unwrap_or_default()
    }
}
