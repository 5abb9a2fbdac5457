//! Finds the deleted keys that a running mirror has left on the target; see [`super::tombstones`].
//!
//! | a compacted partition | event | next |
//! |---|---|---|
//! | checked | the copy reaches an end that the source had | checked, at the time of that end |
//! | checked, but overdue | the copy skips an offset | in doubt, saved with that progress |
//! | in doubt | the copy reaches such an end, and the clusters have the same keys | checked |
//!
//! Invariant: the lag is not 0 while a partition is in doubt.

use std::collections::{BTreeMap, BTreeSet};

use ottla_client::{Start, TopicPartition};

use super::compare::{Progress, Window, compare};
use super::failure::{Failure, Result, Scope};
use super::options::{Event, Observer};
use super::session::Session;
use super::tombstones::Checked;
use crate::units::now_ms;

/// An offset up to which the source had committed a partition.
#[derive(Clone, Copy)]
struct End {
    offset: i64,
    time_ms: i64,
}

/// The ends that the compacted partitions of one session have yet to reach.
#[derive(Default)]
pub(super) struct Audit(BTreeMap<TopicPartition, End>);

impl Audit {
    /// Checks the partitions that have reached their ends, and requests new ends for them.
    pub(super) async fn advance(
        &mut self,
        session: &mut Session<'_>,
        observer: Observer<'_>,
    ) -> Result {
        let compacted = Vec::from_iter(session.compacted_partitions().cloned());
        self.0.retain(|id, _| compacted.binary_search(id).is_ok());
        let due = Vec::from_iter(compacted.iter().filter(|id| !self.0.contains_key(id)));
        if !due.is_empty() {
            let time_ms = now_ms();
            let offsets = match session.setup.source.stable_offsets(due).await {
                // The next round tries again. Meanwhile the checks only get older.
                Err(failure) if failure.is_transient => BTreeMap::new(),
                offsets => offsets?,
            };
            let ends = offsets.into_iter();
            (self.0).extend(ends.map(|(id, offset)| (id, End { offset, time_ms })));
        }
        let is_reached =
            |id: &TopicPartition, end: &mut End| end.offset <= session.state.partitions[id].next;
        let reached = Vec::from_iter(self.0.extract_if(.., is_reached));
        for (id, end) in reached {
            let is_in_doubt = session.state.partitions[&id].checked.is_none();
            if is_in_doubt {
                compare_keys(session, &id, observer).await?;
            }
            let checked = Checked {
                time_ms: end.time_ms,
                tombstone_ms: session.topics[&*id.topic].tombstone_ms,
            };
            let copied = session.state.partitions.get_mut(&id);
            copied.expect("it is being copied").checked = Some(checked);
            if is_in_doubt {
                // A failure in a later comparison starts a new session, which must not repeat this.
                let entries = session.entries(BTreeSet::from([id]));
                session.save(entries).await?;
            }
        }
        Ok(())
    }
}

/// Fails unless the last record of each key is the same in both clusters.
async fn compare_keys(
    session: &Session<'_>,
    id: &TopicPartition,
    observer: Observer<'_>,
) -> Result {
    let setup = session.setup;
    let copied = &session.state.partitions[id];
    let starts = [
        setup.source.offsets([id], Start::Earliest).await?[id],
        setup.target.offsets([id], Start::Earliest).await?[id],
    ];
    let ends = [copied.next, copied.map.end().1];
    let window = Window::new(&session.topics[&*id.topic], copied, starts, None, ends);
    observer(Event::Note(format!(
        "Comparing {id}, because tombstones may have expired before they were copied."
    )));
    let mut ignore = |_: Event| {};
    let progress = &mut Progress::new(window.size(), &mut ignore);
    match compare(setup, BTreeMap::from([(id, &window)]), progress).await {
        Err(failure) if matches!(failure.scope, Scope::Topic(_)) => {
            let message =
                format!("the source compacted {id} before its tombstones were copied: {failure}");
            if !setup.options.skip_lost {
                return Err(Failure { message, ..failure });
            }
            observer(Event::Warning(message));
            Ok(())
        }
        result => result.map(drop),
    }
}
