//! Checks `read_committed` reads of the transactions that Apache Kafka has left on the disk.
//! `decided` checks those of the run's own clients, once their outcomes are known.
//!
//! - The last stable offset is the first remaining offset of the oldest open transaction, or else
//!   the high watermark.
//! - After filtering by the aborted transactions, a consumer has exactly the committed records.
//! - A marker is fetched only at an offset where one was written.

mod decided;
pub(super) mod describe_producers;
#[cfg(test)]
mod histories;
pub(super) mod index;
mod log;
pub(super) mod markers;
pub(super) mod replay;

use std::collections::BTreeSet;

use decided::Decided;

use ottla_broker::ReplicaView;

use super::{Oracle, Oracles, Scene, Scope, Verdict, fired, require};
use crate::history::kafka_transactions::Transactions as Known;
use crate::history::ledger::same;
use crate::history::{Fetched, FetchedBatch, Named, Partition, Reply, Request, Seen, SentRequest};

pub(super) fn register(oracles: &mut Oracles) {
    oracles.add::<markers::Markers>(Scope::Nodes);
    oracles.add::<index::TransactionIndex>(Scope::Nodes);
    oracles.add::<replay::TransactionsReplay>(Scope::Nodes);
    oracles.add::<describe_producers::DescribeProducers>(Scope::Nodes);
    oracles.add::<Transactions>(Scope::Clients);
}

#[derive(Clone, Debug, Default)]
pub struct Transactions {
    decided: Decided,
}

const NAME: &str = "transactions";
const LATEST: i64 = -1;

impl Oracle for Transactions {
    fn see(&mut self, scene: &Scene<'_>, seen: &Seen<'_>) -> Verdict {
        self.decided.see(scene, seen)?;
        let Seen::Responded(sent, reply) = seen else {
            return Ok(());
        };
        // A response from an earlier process may predate Kafka's writes.
        if scene.ledger.died_since(sent.at) {
            return Ok(());
        }
        match (&sent.body, reply) {
            (Request::Fetch { committed, .. }, Reply::Fetch { parts, .. }) => {
                for (named, fetched) in parts.iter().filter(|(_, fetched)| fetched.error == 0) {
                    if let Some((partition, known)) = known(scene, named) {
                        check_last_stable(scene, partition, known, fetched)?;
                        let batches = scene.intact(sent, named, fetched);
                        shown(scene, partition, known, fetched, batches, *committed)?;
                    }
                }
                Ok(())
            }
            (Request::ListOffsets { .. }, Reply::ListOffsets { parts }) => {
                let mut latest = parts.iter().filter(|(named, listed)| {
                    listed.error == 0 && queries_last_stable(sent, named)
                });
                latest.try_for_each(|(named, listed)| check_listed(scene, named, listed.offset))
            }
            _ => Ok(()),
        }
    }
}

/// The transactions of a partition, unless it is ambiguous or corrupt.
fn known<'s>(scene: &'s Scene<'_>, named: &Named) -> Option<(Partition, &'s Known)> {
    let partition = scene.ledger.unambiguous(named)?;
    let known = scene.ledger.transactions.get(&partition)?;
    scene.damaged(named).is_none().then_some((partition, known))
}

/// Whether the request queries the last stable offset.
fn queries_last_stable(sent: &SentRequest, named: &Named) -> bool {
    match &sent.body {
        Request::ListOffsets {
            committed: true,
            parts,
            ..
        } => parts
            .iter()
            .any(|(of, at)| same(of, named) && *at == LATEST),
        _ => false,
    }
}

/// The first offset of an open transaction in a log that starts at `start`.
fn first_open(known: &Known, start: i64) -> Option<i64> {
    let left = known.open().flat_map(|open| &open.batches);
    let left = left.filter(|(base, batch)| base + batch.records.len() as i64 > start);
    left.map(|(base, _)| start.max(*base)).min()
}

/// The log start offset, even if no response has reported it.
fn log_start(scene: &Scene<'_>, partition: Partition) -> i64 {
    let is_it = |held: &ReplicaView<'_>| Partition::of(held) == partition;
    let held = scene.broker.and_then(|broker| broker.logs().find(is_it));
    let reported = scene.ledger.books.get(&partition);
    let reported = reported.map_or(0, |book| book.log_start);
    held.map_or(0, |held| held.log_start.0).max(reported)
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
fn shown(
    scene: &Scene<'_>,
    partition: Partition,
    known: &Known,
    fetched: &Fetched,
    batches: &[FetchedBatch],
    committed: bool,
) -> Verdict {
    let place = |batch: &FetchedBatch| known.with(batch.base_offset).and_then(|of| of.end);
    let stray = batches.iter().filter(|batch| batch.is_control());
    let mut stray =
        stray.filter(|batch| place(batch).is_none_or(|(at, _)| at != batch.base_offset));
    if let Some(marker) = stray.next() {
        return wrong_batch(scene, partition, marker, "a marker that was never written");
    }
    for (batch, hidden) in read(fetched, batches).filter(|_| committed) {
        let holds = place(batch).map(|(_, committed)| committed);
        let what = match (holds, hidden) {
            (Some(true), true) => "committed records that are listed as aborted",
            (Some(false), false) => "records of a transaction that was aborted",
            (None, _) => "records of a transaction that is open",
            _ => continue,
        };
        return wrong_batch(scene, partition, batch, what);
    }
    Ok(())
}

fn wrong_batch(
    scene: &Scene<'_>,
    partition: Partition,
    batch: &FetchedBatch,
    what: &str,
) -> Verdict {
    let (name, base) = (scene.name(partition), batch.base_offset);
    fired!("{name}: at {base} a consumer fetched {what}")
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
    use super::super::rig::{
        self, Rig, batch, fetch, fetched, fires, offset, passes, shown, topic,
    };
    use super::*;
    use crate::history::{Appended, Producer, What};

    const OF: i64 = 7;

    /// Fetches a log with two records at 0, their marker at 2, and an open transaction at 3.
    fn given(holds: bool, change: impl FnOnce(&mut Fetched)) -> Verdict {
        let t = topic("t", 1);
        let mut rig = Rig::<Transactions>::new();
        visited(&mut rig, &t, holds);
        let mut first = shown(&batch(1, 2), 0);
        let mut marker = shown(&batch(9, 1), 2);
        for (shown, attributes) in [(&mut first, 1 << 4), (&mut marker, 3 << 4)] {
            shown.attributes = attributes;
            shown.producer = Some(Producer::new(OF, 0, 0));
        }
        marker.ends = Some(holds);
        let mut given = fetched(5, vec![first, marker]);
        given.last_stable = 3;
        change(&mut given);
        let mut body = fetch(&t, 0);
        if let Request::Fetch { committed, .. } = &mut body {
            *committed = true;
        }
        rig.exchange(body, &rig::fetch_reply(&t, given))
    }

    fn visited(rig: &mut Rig<Transactions>, t: &Named, committed: bool) {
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
    }

    fn list_aborted(given: &mut Fetched) {
        given.aborted = vec![(OF, 0)];
    }

    #[test]
    fn only_committed_records_are_read() {
        passes(given(true, |_| {}));
        passes(given(false, list_aborted));
        fires(given(true, list_aborted), "listed as aborted");
        fires(given(false, |_| {}), "a transaction that was aborted");
    }

    #[test]
    fn open_transaction_is_not_read() {
        let open = |given: &mut Fetched| {
            let mut more = shown(&batch(2, 2), 3);
            more.attributes = 1 << 4;
            more.producer = Some(Producer::new(OF, 0, 0));
            given.batches.push(more);
        };
        fires(given(true, open), "a transaction that is open");
        fires(
            given(true, |given| given.last_stable = 5),
            "is 3, but a fetch returned 5",
        );
        fires(
            given(true, |given| given.last_stable = 2),
            "is 3, but a fetch returned 2",
        );
    }

    #[test]
    fn fetched_marker_must_have_been_written() {
        let moved = |given: &mut Fetched| {
            given.batches.remove(0);
            given.batches[0].base_offset = 0;
        };
        fires(given(true, moved), "a marker that was never written");
    }

    #[test]
    fn listed_offset_stops_at_an_open_transaction() {
        let listed = |reported| {
            let t = topic("t", 1);
            let mut rig = Rig::<Transactions>::new();
            visited(&mut rig, &t, true);
            let sent = rig.send(rig::list_offsets(&t, LATEST, true));
            let parts = vec![(t, offset(reported, -1))];
            rig.respond(&sent, &Reply::ListOffsets { parts })
        };
        passes(listed(3));
        fires(listed(5), "is open at 3, but ListOffsets returned 5");
    }
}
