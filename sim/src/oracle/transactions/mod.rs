//! Checks `read_committed` reads of the transactions that Apache Kafka has left on the disk.
//! `decided` checks those of the run's own clients, once their outcomes are known.
//!
//! - The last stable offset is the first remaining offset of the oldest open transaction, or else
//!   the high watermark.
//! - After filtering by the aborted transactions, a consumer has exactly the committed records.
//! - A marker is fetched only at an offset where one was written.

mod decided;
#[cfg(test)]
mod histories;
pub(super) mod index;
mod log;
pub(super) mod markers;
pub(super) mod replay;

use std::collections::BTreeSet;

use super::{LATEST, Oracle, Oracles, Scene, Scope, Verdict, fetches, fired, lookups, require};
use crate::history::kafka_transactions::Transactions as Known;
use crate::history::{Fetched, FetchedBatch, Named, Partition, Seen, SentRequest};

pub(super) fn register(oracles: &mut Oracles) {
    oracles.add::<markers::Markers>(Scope::Nodes);
    oracles.add::<index::TransactionIndex>(Scope::Nodes);
    oracles.add::<replay::TransactionsReplay>(Scope::Nodes);
    oracles.add::<decided::Decided>(Scope::Clients);
    oracles.add::<Transactions>(Scope::Clients);
}

#[derive(Clone, Debug, Default)]
pub struct Transactions;

const NAME: &str = "transactions";

impl Oracle for Transactions {
    fn see(&mut self, scene: &Scene<'_>, seen: &Seen<'_>) -> Verdict {
        // A response from an earlier process may predate Kafka's writes.
        if matches!(seen, Seen::Responded(sent, _) if scene.ledger.died_since(sent.at)) {
            return Ok(());
        }
        for (sent, named, fetched) in fetches(seen).filter(|(.., it)| it.error == 0) {
            if let Some((partition, known)) = known(scene, named) {
                check_last_stable(scene, partition, known, fetched)?;
                check_batches(scene, sent, named, known, fetched)?;
            }
        }
        for (sent, named, timestamp, listed) in lookups(seen) {
            if timestamp == LATEST && sent.reads_committed() {
                check_listed(scene, named, listed.offset)?;
            }
        }
        Ok(())
    }
}

/// The transactions of a partition, unless it is ambiguous or corrupt.
fn known<'s>(scene: &'s Scene<'_>, named: &Named) -> Option<(Partition, &'s Known)> {
    let partition = scene.ledger.unambiguous(named)?;
    let known = scene.ledger.transactions.get(&partition)?;
    scene.damaged(named).is_none().then_some((partition, known))
}

/// The first offset of an open transaction in a log that starts at `start`.
fn first_open(known: &Known, start: i64) -> Option<i64> {
    let left = known.open().flat_map(|open| &open.batches);
    let left = left.filter(|(base, batch)| base + batch.records.len() as i64 > start);
    left.map(|(base, _)| start.max(*base)).min()
}

/// The log start offset, even if no response has reported it.
fn log_start(scene: &Scene<'_>, partition: Partition) -> i64 {
    let replica = scene.replica(scene.node, partition);
    let reported = scene.ledger.books.get(&partition);
    let reported = reported.map_or(0, |book| book.log_start);
    replica.map_or(0, |it| it.log_start.0).max(reported)
}

/// Checks the last stable offset of a fetch.
fn check_last_stable(
    scene: &Scene<'_>,
    partition: Partition,
    known: &Known,
    fetched: &Fetched,
) -> Verdict {
    // Old versions omit the log start offset, which may have moved since.
    let omitted = fetched.log_start < 0;
    let start = if omitted {
        log_start(scene, partition)
    } else {
        fetched.log_start
    };
    let (reported, high) = (fetched.last_stable, fetched.high_watermark);
    // The broker may have forgotten a transaction whose first records were deleted.
    let forgotten = known.open().any(|open| open.batches[0].0 < start);
    let expected = first_open(known, start).map_or(high, |first| first.min(high));
    let least = if omitted { 0 } else { start.min(expected) };
    require!(
        reported == expected || (forgotten || omitted) && (least..=expected).contains(&reported),
        "{}: the last stable offset is {expected}, but a fetch returned {reported}, with high watermark {high}",
        scene.name(partition)
    )
}

fn check_listed(scene: &Scene<'_>, named: &Named, reported: i64) -> Verdict {
    let Some((partition, known)) = known(scene, named) else {
        return Ok(());
    };
    let first = first_open(known, log_start(scene, partition));
    match first.filter(|first| reported > *first) {
        Some(first) => fired!(
            "{}: a transaction is open at {first}, but ListOffsets returned {reported}",
            scene.name(partition)
        ),
        None => Ok(()),
    }
}

/// Checks the markers and the transactional records of a fetch.
fn check_batches(
    scene: &Scene<'_>,
    sent: &SentRequest,
    named: &Named,
    known: &Known,
    fetched: &Fetched,
) -> Verdict {
    let batches = scene.intact(sent, named, fetched);
    let end_of = |base| known.with(base).and_then(|transaction| transaction.end);
    for marker in batches.iter().filter(|batch| batch.is_control()) {
        let base = marker.base_offset;
        require!(
            end_of(base).is_some_and(|(at, _)| at == base),
            "{named}: at {base} a consumer fetched a marker that was never written"
        )?;
    }
    for (batch, is_hidden) in read(fetched, batches).filter(|_| sent.reads_committed()) {
        let base = batch.base_offset;
        let what = match (end_of(base).map(|(_, commits)| commits), is_hidden) {
            (Some(true), true) => "committed records that are listed as aborted",
            (Some(false), false) => "records of a transaction that was aborted",
            (None, _) => "records of a transaction that is open",
            _ => continue,
        };
        return fired!("{named}: at {base} a consumer fetched {what}");
    }
    Ok(())
}

/// The transactional batches, each with whether a `read_committed` consumer discards it.
pub(crate) fn read<'f>(
    fetched: &Fetched,
    batches: &'f [FetchedBatch],
) -> impl Iterator<Item = (&'f FetchedBatch, bool)> + use<'f> {
    let mut listed = fetched.aborted.clone();
    listed.sort_unstable_by_key(|(_, first)| *first);
    let mut listed = listed.into_iter().peekable();
    let mut aborted = BTreeSet::new();
    batches.iter().filter_map(move |batch| {
        while let Some((producer, _)) = listed.next_if(|(_, first)| *first <= batch.last_offset) {
            aborted.insert(producer);
        }
        let producer = batch.producer?.id;
        if batch.ends == Some(false) {
            aborted.remove(&producer);
        }
        let is_read = batch.is_transactional() && !batch.is_control() && !batch.records.is_empty();
        is_read.then(|| (batch, aborted.contains(&producer)))
    })
}

#[cfg(test)]
mod tests {
    use super::super::rig::{self, Rig, batch, fetched, fires, offset, passes, topic};
    use super::super::rig_transactions::{marker, records};
    use super::*;
    use crate::history::{Appended, Reply, What};

    const OF: i64 = 7;

    /// Fetches a log with two records at 0, their marker at 2, and an open transaction at 3.
    fn read_with(commits: bool, change: impl FnOnce(&mut Fetched)) -> Verdict {
        let t = topic("t", 1);
        let mut rig = written_by_kafka(&t, commits);
        let mut result = fetched(5, vec![records(OF, 1, 0), marker(OF, 2, commits)]);
        result.last_stable = 3;
        change(&mut result);
        rig.fetch_with(&t, true, result)
    }

    fn written_by_kafka(t: &Named, committed: bool) -> Rig<Transactions> {
        let mut rig = Rig::new();
        let appended = |base, producer, what| Appended {
            partition: rig::partition(t),
            topic: t.topic.clone(),
            base,
            producer,
            what,
        };
        let left = [
            appended(0, OF, What::Batch(batch(1, 2))),
            appended(2, OF, What::End { committed }),
            appended(3, OF + 1, What::Batch(batch(2, 2))),
        ];
        passes(rig.see(&Seen::KafkaWrote { left: &left }));
        rig
    }

    fn list_aborted(result: &mut Fetched) {
        result.aborted = vec![(OF, 0)];
    }

    #[test]
    fn only_committed_records_are_read() {
        passes(read_with(true, |_| {}));
        passes(read_with(false, list_aborted));
        fires(read_with(true, list_aborted), "listed as aborted");
        fires(read_with(false, |_| {}), "a transaction that was aborted");
    }

    #[test]
    fn open_transaction_is_not_read() {
        let open = |result: &mut Fetched| result.batches.push(records(OF, 2, 3));
        fires(read_with(true, open), "a transaction that is open");
        let stable_at = |offset| read_with(true, |it| it.last_stable = offset);
        fires(stable_at(5), "is 3, but a fetch returned 5");
        fires(stable_at(2), "is 3, but a fetch returned 2");
    }

    #[test]
    fn fetched_marker_must_have_been_written() {
        let moved = |result: &mut Fetched| {
            result.batches.remove(0);
            result.batches[0].base_offset = 0;
        };
        fires(read_with(true, moved), "a marker that was never written");
    }

    #[test]
    fn listed_offset_stops_at_an_open_transaction() {
        let listed = |reported| {
            let t = topic("t", 1);
            let mut rig = written_by_kafka(&t, true);
            let sent = rig.send(rig::list_offsets(&t, LATEST, true));
            let parts = vec![(t, offset(reported, -1))];
            rig.respond(&sent, &Reply::ListOffsets { parts })
        };
        passes(listed(3));
        fires(listed(5), "is open at 3, but ListOffsets returned 5");
    }
}
