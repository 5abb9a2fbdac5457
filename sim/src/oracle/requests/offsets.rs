//! ListOffsets and OffsetForLeaderEpoch responses match the log. They are checked at the end of the
//! run, when the remaining log is known.
//!
//! - The latest offset is a high watermark, a timestamp yields the first record that is not older,
//!   and MAX_TIMESTAMP yields the newest record.
//! - A listed offset has the leader epoch of its batch, and an epoch ends before any newer batch.

use std::collections::BTreeMap;
use std::ops::Range;

use crate::history::ledger::{Book, requested};
use crate::history::{Death, EpochEnd, Listed, Partition, Reply, Request, Seen};
use crate::oracle::{LATEST, Oracle, Scene, Verdict, fired, lookups, require};
use crate::readers::on_disk;
use crate::script::Nanos;

/// One partition's ListOffsets response.
#[derive(Clone, Copy, Debug)]
struct Lookup {
    sent_at: Nanos,
    version: i16,
    partition: Partition,
    timestamp: i64,
    listed: Listed,
    /// The highest high watermark that clients had seen when the request was sent.
    reported: i64,
}

#[derive(Clone, Debug, Default)]
pub struct Offsets {
    lookups: Vec<Lookup>,
    /// The OffsetForLeaderEpoch responses, with the time and the epoch of their requests.
    epoch_ends: Vec<(Nanos, Partition, i32, EpochEnd)>,
    /// The known high watermarks when each request in flight was sent.
    open: BTreeMap<u64, BTreeMap<Partition, i64>>,
    /// When a process last ended uncleanly. Records that retention had deleted may then reappear.
    crashed_at: Nanos,
}

const NAME: &str = "offsets";
/// The most responses of each API to check.
const MAX_RESPONSES: usize = 2_000;
/// The first version of ListOffsets with epochs.
const WITH_EPOCHS: i16 = 4;

const EARLIEST: i64 = -2;
const MAX_TIMESTAMP: i64 = -3;

impl Oracle for Offsets {
    fn see(&mut self, scene: &Scene<'_>, seen: &Seen<'_>) -> Verdict {
        match seen {
            Seen::SentRequest(sent) if let Request::ListOffsets { parts, .. } = &sent.body => {
                let books = parts.iter().filter_map(|(it, _)| scene.ledger.book(it));
                let reported = books.map(|(partition, book)| (partition, book.high_watermark));
                self.open.insert(sent.number, reported.collect());
            }
            Seen::Died { how, .. } if !matches!(how, Death::Stopped { clean: true }) => {
                self.crashed_at = scene.at;
            }
            Seen::Lost(sent) => _ = self.open.remove(&sent.number),
            Seen::Responded(sent, Reply::ListOffsets { .. }) => {
                let reported = self.open.remove(&sent.number).unwrap_or_default();
                for (sent, named, timestamp, listed) in lookups(seen) {
                    if let Some(partition) = scene.ledger.unambiguous(named)
                        && !scene.may_stop_at_open_transaction(sent, named)
                        && !scene.stops_at_filled_hole(sent, partition)
                        && scene.is_from_leader(sent, named)
                    {
                        self.lookups.push(Lookup {
                            sent_at: sent.at,
                            version: sent.version,
                            partition,
                            timestamp,
                            listed: *listed,
                            reported: reported.get(&partition).copied().unwrap_or(0),
                        });
                    }
                }
            }
            Seen::Responded(sent, Reply::EpochEnd { parts: results })
                if let Request::EpochEnd { parts, .. } = &sent.body =>
            {
                for (named, end) in results.iter().filter(|(_, it)| it.error == 0) {
                    if let Some(partition) = scene.ledger.unambiguous(named)
                        && let Some(epoch) = requested(parts, named)
                        && scene.is_from_leader(sent, named)
                    {
                        self.epoch_ends.push((sent.at, partition, *epoch, *end));
                    }
                }
            }
            Seen::Over => return self.over(scene),
            _ => {}
        }
        Ok(())
    }
}

impl Offsets {
    fn over(&self, scene: &Scene<'_>) -> Verdict {
        let has_epochs = !scene.fault_log.has_corrupt_epoch_checkpoint();
        for lookup in self.lookups.iter().take(MAX_RESPONSES) {
            if let Some(book) = intact_book(scene, lookup.partition, lookup.sent_at) {
                check_offset(scene, book, lookup, lookup.sent_at <= self.crashed_at)?;
                if has_epochs && lookup.version >= WITH_EPOCHS {
                    check_epoch(scene, book, lookup)?;
                }
            }
        }
        for (sent_at, partition, epoch, end) in self.epoch_ends.iter().take(MAX_RESPONSES) {
            // The newest epoch ends at the log end offset, which a crash may lower.
            if let Some(book) = intact_book(scene, *partition, *sent_at)
                && has_epochs
                && !scene.ledger.died_since(*sent_at)
            {
                check_epoch_end(&scene.name(*partition), book, *epoch, end)?;
            }
        }
        Ok(())
    }
}

/// What clients have seen of a partition, unless a fault may have changed its log since then.
fn intact_book<'a>(scene: &Scene<'a>, partition: Partition, since: Nanos) -> Option<&'a Book> {
    let book = scene.ledger.books.get(&partition)?;
    let is_excused = book.struck >= Some(since)
        || scene.ledger.may_be_deleted(&partition.topic)
        || scene.fault_log.is_damaged(partition);
    (!is_excused).then_some(book)
}

fn check_epoch(scene: &Scene<'_>, book: &Book, lookup: &Lookup) -> Verdict {
    let (offset, epoch) = (lookup.listed.offset, lookup.listed.leader_epoch);
    // A replica that fetched a compacted log has no epoch for offsets before its first batch.
    let may_be_unknown = scene.script.is_cluster() && scene.ledger.is_compacted(lookup.partition);
    // An offset at or above the high watermark had no batch yet.
    if offset >= lookup.reported || epoch == -1 && may_be_unknown {
        return Ok(());
    }
    let Some((base, shown)) = book.shown.range(..=offset).next_back() else {
        return Ok(());
    };
    let actual = shown.batch.leader_epoch;
    require!(
        actual == epoch || shown.batch.last_offset < offset || *base < book.log_start,
        "{}: offset {offset} was listed with epoch {epoch}, but the batch at {base} is of epoch {actual}",
        scene.name(lookup.partition)
    )
}

fn check_epoch_end(name: &str, book: &Book, requested: i32, end: &EpochEnd) -> Verdict {
    let (epoch, end) = (end.leader_epoch, end.end_offset);
    if epoch < 0 {
        return Ok(());
    }
    require!(
        epoch <= requested,
        "{name}: epoch {epoch} is newer than requested, {requested}"
    )?;
    // An epoch whose records retention has deleted ends at the log start offset.
    for (base, shown) in book.shown.range(book.log_start..) {
        let actual = shown.batch.leader_epoch;
        require!(
            actual <= epoch || *base >= end,
            "{name}: epoch {epoch} ends at {end}, but the batch at {base} is of epoch {actual}"
        )?;
    }
    Ok(())
}

fn check_offset(scene: &Scene<'_>, book: &Book, lookup: &Lookup, crashed: bool) -> Verdict {
    // A crash may have lost records of a partition that the ledger did not have yet.
    if scene
        .ledger
        .may_lose_partition(scene.fault_log, lookup.partition)
        && scene.ledger.lossy >= Some(lookup.sent_at)
    {
        return Ok(());
    }
    let wrong = |what: String| {
        fired!(
            "{}: ListOffsets for {} returned offset {} with timestamp {}, but {what}",
            scene.name(lookup.partition),
            lookup.timestamp,
            lookup.listed.offset,
            lookup.listed.timestamp
        )
    };
    let offset = lookup.listed.offset;
    // Compaction may since have removed the record, before any client fetched it.
    let compacted = scene.ledger.is_compacted(lookup.partition);
    if compacted && !matches!(lookup.timestamp, LATEST | EARLIEST) {
        return Ok(());
    }
    // A crash may have restored records that were being deleted.
    let given_up = if crashed {
        scene.given_up(lookup.partition)
    } else {
        0
    };
    // An earlier leader may have deleted more than the last one.
    let truth = scene
        .truth(lookup.partition)
        .filter(|_| scene.script.is_cluster());
    let start = book.log_start.max(truth.map_or(0, |it| it.highest_start));
    let from = start.max(given_up);
    match lookup.timestamp {
        LATEST if offset < lookup.reported || offset > book.high_watermark => wrong(format!(
            "the high watermark was {} before, and is {} at the end",
            lookup.reported, book.high_watermark
        )),
        EARLIEST if offset > start && !crashed => {
            wrong(format!("the log starts at {} at the end", book.log_start))
        }
        // The segments of each replica differ.
        MAX_TIMESTAMP if truth.is_some() && scene.given_up(lookup.partition) > 0 => Ok(()),
        MAX_TIMESTAMP => {
            let unknown = partly_deleted_segment(scene, lookup.partition);
            newest(book, from, lookup, unknown, wrong)
        }
        0.. => by_time(book, from, lookup, wrong),
        _ => Ok(()),
    }
}

/// The offsets and timestamps of the fetched records from `from` on.
fn records(book: &Book, from: i64) -> impl Iterator<Item = (i64, i64)> {
    let shown = book.shown.values();
    shown
        .flat_map(|shown| shown.batch.records.iter())
        .map(|(offset, time, ..)| (*offset, *time))
        .filter(move |(offset, _)| *offset >= from)
}

/// Checks a lookup by timestamp. Records below `from` may have been deleted, and are ignored.
fn by_time(book: &Book, from: i64, lookup: &Lookup, wrong: impl Fn(String) -> Verdict) -> Verdict {
    let (offset, timestamp) = (lookup.listed.offset, lookup.listed.timestamp);
    if offset < 0 {
        let fits = records(book, from)
            .find(|(at, time)| *at < lookup.reported && *time >= lookup.timestamp);
        return match fits {
            Some((at, time)) => wrong(format!("offset {at} with timestamp {time} matches")),
            None => Ok(()),
        };
    }
    if let Some((_, time)) = records(book, from).find(|(at, _)| *at == offset)
        && (time != timestamp || time < lookup.timestamp)
    {
        return wrong(format!("that record has timestamp {time}"));
    }
    let earlier = records(book, from).find(|(at, time)| *at < offset && *time >= lookup.timestamp);
    match earlier {
        Some((at, time)) => wrong(format!("offset {at} with timestamp {time} is earlier")),
        None => Ok(()),
    }
}

/// The offsets of the first segment, if some of its records were deleted. The broker would have to
/// scan it to find the newest remaining one.
fn partly_deleted_segment(scene: &Scene<'_>, partition: Partition) -> Range<i64> {
    let start = scene.ledger.books[&partition].log_start;
    let segments = on_disk::segments(scene.media, &scene.name(partition));
    let first = segments.range(..start).next_back();
    let next = segments.range(start..).next();
    match (first, next) {
        (Some(_), Some((next, _))) if *next == start => 0..0,
        (Some((base, _)), next) => *base..next.map_or(i64::MAX, |(next, _)| *next),
        (None, _) => 0..0,
    }
}

fn newest(
    book: &Book,
    from: i64,
    lookup: &Lookup,
    unknown: Range<i64>,
    wrong: impl Fn(String) -> Verdict,
) -> Verdict {
    let (offset, timestamp) = (lookup.listed.offset, lookup.listed.timestamp);
    if offset < 0 {
        // As in Kafka, there is no result while the newest record is above the high watermark.
        return Ok(());
    }
    let mut known = records(book, from).filter(|(at, _)| !unknown.contains(at));
    let newer = known.find(|(at, time)| *at < lookup.reported && *time > timestamp);
    if let Some((at, time)) = newer {
        return wrong(format!("offset {at} with timestamp {time} is newer"));
    }
    match records(book, from).find(|(at, _)| *at == offset) {
        Some((_, time)) if time != timestamp => wrong(format!("that record has timestamp {time}")),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::{EARLIEST, LATEST, Listed, MAX_TIMESTAMP, Offsets};
    use crate::history::Death;
    use crate::oracle::rig::{
        self, Rig, TIME, batch, fetched, fires, offset, passes, shown, topic,
    };

    /// Four records with consecutive timestamps: two of epoch 0, and two of epoch 3.
    fn log() -> Rig<Offsets> {
        let t = topic("t", 1);
        let mut rig = Rig::new();
        rig.know(&t);
        let mut later = shown(&batch(2, 2), 2);
        later.leader_epoch = 3;
        for (_, time, ..) in &mut later.records {
            *time += 2;
        }
        passes(rig.fetch(&t, 0, fetched(4, vec![shown(&batch(1, 2), 0), later])));
        rig
    }

    fn lookup_in(version: i16, timestamp: i64, listed: Listed) -> super::Verdict {
        let mut rig = log();
        rig.version = version;
        passes(rig.list(&topic("t", 1), timestamp, listed));
        rig.over()
    }

    /// A lookup in a version without epochs.
    fn lookup(timestamp: i64, listed: Listed) -> super::Verdict {
        lookup_in(3, timestamp, listed)
    }

    #[test]
    fn latest_offset_is_a_high_watermark() {
        passes(lookup(LATEST, offset(4, -1)));
        fires(
            lookup(LATEST, offset(3, -1)),
            "the high watermark was 4 before",
        );
        fires(lookup(LATEST, offset(5, -1)), "and is 4 at the end");
    }

    #[test]
    fn earliest_offset_is_not_above_the_log_start() {
        passes(lookup(EARLIEST, offset(0, -1)));
        fires(lookup(EARLIEST, offset(1, -1)), "the log starts at 0");
    }

    #[test]
    fn timestamp_yields_the_first_record_that_is_not_older() {
        passes(lookup(TIME + 1, offset(1, TIME + 1)));
        fires(lookup(TIME + 1, offset(2, TIME + 2)), "but offset 1");
        fires(
            lookup(TIME + 1, offset(0, TIME)),
            "that record has timestamp",
        );
        fires(
            lookup(TIME + 1, offset(1, TIME + 2)),
            "that record has timestamp",
        );
        fires(lookup(TIME + 3, offset(-1, -1)), "but offset 3");
        passes(lookup(TIME + 4, offset(-1, -1)));
    }

    #[test]
    fn max_timestamp_yields_the_newest_record() {
        passes(lookup(MAX_TIMESTAMP, offset(3, TIME + 3)));
        fires(lookup(MAX_TIMESTAMP, offset(2, TIME + 2)), "is newer");
        fires(
            lookup(MAX_TIMESTAMP, offset(2, TIME + 3)),
            "that record has timestamp",
        );
    }

    #[test]
    fn listed_offset_has_the_epoch_of_its_batch() {
        let listed = |at, leader_epoch| {
            let listed = Listed {
                leader_epoch,
                ..offset(at, TIME + at)
            };
            lookup_in(4, TIME + at, listed)
        };
        passes(listed(0, 0));
        passes(listed(3, 3));
        fires(listed(0, -1), "the batch at 0 is of epoch 0");
        fires(listed(3, 0), "the batch at 2 is of epoch 3");
    }

    #[test]
    fn epoch_ends_before_the_first_batch_of_a_newer_one() {
        let ended = |requested, epoch, end, dies: bool| {
            let mut rig = log();
            let t = topic("t", 1);
            let reply = rig::epoch_reply(&t, 0, epoch, end);
            passes(rig.exchange(rig::epoch_end(&t, requested, -1), &reply));
            if dies {
                rig.die(Death::Kill);
            }
            rig.over()
        };
        passes(ended(0, 0, 2, false));
        passes(ended(2, 0, 2, false));
        passes(ended(3, 3, 4, false));
        fires(ended(0, 0, 4, false), "the batch at 2 is of epoch 3");
        fires(ended(0, 3, 4, false), "newer than requested");
        passes(ended(0, 0, 4, true));
    }
}
