//! The rules for the applications' share group, checked against a replay of `__share_group_state`.
//!
//! - `client-records`: a poll returns only acquired and committed records, as they are stored.
//! - `client-acknowledgements`: the group finishes only records that an application has accepted or
//!   rejected, that have reached the delivery limit, that were aborted, or that the log may have
//!   lost to compaction or DeleteRecords. After a commit without failures, it has finished all that
//!   the application had.

use std::collections::{BTreeMap, BTreeSet};

use ottla_client_core::{Batch, TopicPartition};

use super::logs::{Log, Logs};
use crate::history::Partition;
use crate::oracle::{Verdict, fired};
use crate::readers::share_log::{self, Change, State};
use crate::script::applications::DELIVERY_LIMIT;

const ACKNOWLEDGEMENTS: &str = "client-acknowledgements";

/// The state of the share group.
#[derive(Debug, Default)]
pub struct Queue {
    pub names: BTreeMap<Partition, TopicPartition>,
    /// The records that applications have accepted or rejected.
    pub finished: BTreeSet<(TopicPartition, i64)>,
    states: BTreeMap<TopicPartition, State>,
}

impl Queue {
    /// Applies a committed record of `__share_group_state`.
    pub fn on_state(&mut self, logs: &Logs, key: &[u8], value: Option<&[u8]>) -> Verdict {
        let ((_, partition), change, _) =
            share_log::decode(key, value).expect("the record is valid");
        let id = &self.names[&partition];
        let state = self.states.entry(id.clone()).or_default();
        let before = state.clone();
        match change {
            Change::Snapshot { state: new, .. } => *state = new,
            Change::Update(update) => state.update(&update),
            Change::Tombstone => *state = State::default(),
        }
        let is_unjustified = |offset: &i64| {
            let log = &logs.partitions[id];
            state.is_final(*offset)
                && !before.is_final(*offset)
                && before.mark(*offset).0 + 1 < DELIVERY_LIMIT
                && !self.finished.contains(&(id.clone(), *offset))
                && log.first_required(*offset, offset + 1, false).is_some()
                && log
                    .at(*offset)
                    .is_some_and(|it| it.is_visible != Some(false))
        };
        let mut changed = (before.start..state.start).chain(state.marks.keys().copied());
        match changed.find(is_unjustified) {
            Some(offset) => fired!(
                ACKNOWLEDGEMENTS,
                "{id} at {offset} is finished, but no application has processed it"
            ),
            None => Ok(()),
        }
    }

    /// Checks the records of a commit that has succeeded.
    pub fn on_confirmed(&self, logs: &Logs, records: &[(TopicPartition, i64)]) -> Verdict {
        let is_final = |(id, offset): &&(TopicPartition, i64)| {
            *offset < logs.deleted_below(id)
                || self.states.get(id).is_some_and(|it| it.is_final(*offset))
        };
        match records.iter().find(|it| !is_final(it)) {
            Some(lost) => fired!(
                ACKNOWLEDGEMENTS,
                "a commit has succeeded, but {lost:?} is not finished"
            ),
            None => Ok(()),
        }
    }

    /// Whether the group has finished all of a partition.
    pub fn has_finished(&self, id: &TopicPartition, log: &Log) -> bool {
        let start = self
            .states
            .get(id)
            .map(|it| it.start.max(log.deleted_below));
        start.is_some_and(|start| log.end <= start)
    }
}

/// Checks the records of a poll.
pub fn check_records(logs: &Logs, batch: &Batch) -> Verdict {
    for record in batch {
        let (id, offset) = (record.topic_partition(), record.offset());
        let stored = logs.partitions[id].at(offset);
        let stored = stored.filter(|it| it.is_visible == Some(true));
        let stored = stored.map(|it| (it.key.as_deref(), Some(&*it.value)));
        let count = record.delivery_count();
        if stored != Some((record.key(), record.value())) || !(1..=DELIVERY_LIMIT).contains(&count)
        {
            let what = format!(
                "{id} returned {offset} with delivery count {count}, which is not an acquired and committed record"
            );
            return fired("client-records", what);
        }
    }
    Ok(())
}
