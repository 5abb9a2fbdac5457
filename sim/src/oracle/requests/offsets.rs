//! ListOffsets responses match the log. The latest offset is a high watermark, a timestamp yields
//! the first record that is not older, and MAX_TIMESTAMP yields the newest record. They are checked
//! at the end of the run, when the remaining log is known.

use std::ops::Range;

use crate::history::ledger::{Book, requested};
use crate::history::{Death, Listed, Partition, Reply, Request, Seen};
use crate::oracle::{Oracle, Scene, Verdict, fired};
use crate::readers::on_disk;
use crate::script::Nanos;

/// One partition's response.
#[derive(Clone, Copy, Debug)]
struct Lookup {
    sent: Nanos,
    partition: Partition,
    timestamp: i64,
    listed: Listed,
    /// The highest high watermark that clients had seen when the request was sent.
    reported: i64,
}

#[derive(Clone, Debug, Default)]
pub struct Offsets {
    lookups: Vec<Lookup>,
    /// The known high watermarks when each request in flight was sent.
    open: std::collections::BTreeMap<u64, Vec<(Partition, i64)>>,
    /// When a process last ended uncleanly. Records that retention had deleted may then reappear.
    crashed: Nanos,
}

const NAME: &str = "offsets";
/// The most responses to keep.
const MAX_RESPONSES: usize = 2_000;

const LATEST: i64 = -1;
const EARLIEST: i64 = -2;
const MAX_TIMESTAMP: i64 = -3;

impl Oracle for Offsets {
    fn see(&mut self, scene: &Scene<'_>, seen: &Seen<'_>) -> Verdict {
        match seen {
            Seen::SentRequest(sent) => {
                if let Request::ListOffsets { parts, .. } = &sent.body {
                    let reported = parts.iter().filter_map(|(named, _)| {
                        let partition = scene.ledger.unambiguous(named)?;
                        let book = scene.ledger.books.get(&partition);
                        Some((partition, book.map_or(0, |book| book.high_watermark)))
                    });
                    self.open.insert(sent.number, reported.collect());
                }
            }
            Seen::Died { how, .. } if !matches!(how, Death::Stopped { clean: true }) => {
                self.crashed = scene.at;
            }
            Seen::Lost(sent) => {
                self.open.remove(&sent.number);
            }
            Seen::Responded(sent, Reply::ListOffsets { parts: results }) => {
                let reported = self.open.remove(&sent.number).unwrap_or_default();
                let Request::ListOffsets { parts, .. } = &sent.body else {
                    return Ok(());
                };
                for (named, listed) in results {
                    let wanted = requested(parts, named);
                    let (Some(timestamp), Some(partition)) =
                        (wanted, scene.ledger.unambiguous(named))
                    else {
                        continue;
                    };
                    let reported = reported.iter().find(|(of, _)| *of == partition);
                    let response = Lookup {
                        sent: sent.at,
                        partition,
                        timestamp: *timestamp,
                        listed: *listed,
                        reported: reported.map_or(0, |(_, reported)| *reported),
                    };
                    let is_checked = listed.error == 0
                        && !scene.may_stop_at_open_transaction(sent, named)
                        && scene.is_from_leader(sent, named);
                    if is_checked && self.lookups.len() < MAX_RESPONSES {
                        self.lookups.push(response);
                    }
                }
            }
            Seen::Over => {
                for response in &self.lookups {
                    let crashed = response.sent <= self.crashed;
                    check(scene, response, crashed)?;
                }
            }
            _ => {}
        }
        Ok(())
    }
}

fn check(scene: &Scene<'_>, response: &Lookup, crashed: bool) -> Verdict {
    let Some(book) = scene.ledger.books.get(&response.partition) else {
        return Ok(());
    };
    // A crash may have lost records of a partition that the ledger did not have yet.
    let may_lose = scene
        .ledger
        .may_lose_partition(scene.fault_log, response.partition);
    let lost = if may_lose { scene.ledger.lossy } else { None };
    let struck = book.struck.max(lost) >= Some(response.sent);
    let gone = scene.ledger.may_be_deleted(&response.partition.topic);
    if struck || gone || scene.fault_log.damaged_from(response.partition).is_some() {
        return Ok(());
    }
    let wrong = |what: String| {
        fired!(
            "{}: ListOffsets for {} returned offset {} with timestamp {}, but {what}",
            scene.name(response.partition),
            response.timestamp,
            response.listed.offset,
            response.listed.timestamp
        )
    };
    let offset = response.listed.offset;
    // Compaction may since have removed the record, before any client fetched it.
    let compacted = scene.ledger.is_compacted(response.partition);
    if compacted && !matches!(response.timestamp, LATEST | EARLIEST) {
        return Ok(());
    }
    // A crash may have restored records that were being deleted.
    let given_up = if crashed {
        scene.given_up(response.partition)
    } else {
        0
    };
    // An earlier leader may have deleted more than the last one.
    let truth = scene
        .truth(response.partition)
        .filter(|_| scene.script.is_cluster());
    let start = book.log_start.max(truth.map_or(0, |it| it.highest_start));
    let from = start.max(given_up);
    match response.timestamp {
        LATEST if offset < response.reported || offset > book.high_watermark => wrong(format!(
            "the high watermark was {} before, and is {} at the end",
            response.reported, book.high_watermark
        )),
        EARLIEST if offset > start && !crashed => {
            wrong(format!("the log starts at {} at the end", book.log_start))
        }
        // The segments of each replica differ.
        MAX_TIMESTAMP if truth.is_some() && scene.given_up(response.partition) > 0 => Ok(()),
        MAX_TIMESTAMP => {
            let unknown = partly_deleted_segment(scene, response.partition);
            newest(book, from, response, unknown, wrong)
        }
        0.. => by_time(book, from, response, wrong),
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
fn by_time(
    book: &Book,
    from: i64,
    response: &Lookup,
    wrong: impl Fn(String) -> Verdict,
) -> Verdict {
    let Listed {
        offset, timestamp, ..
    } = response.listed;
    if offset < 0 {
        let fits = records(book, from)
            .find(|(at, time)| *at < response.reported && *time >= response.timestamp);
        return match fits {
            Some((at, time)) => wrong(format!("offset {at} with timestamp {time} matches")),
            None => Ok(()),
        };
    }
    if let Some((_, time)) = records(book, from).find(|(at, _)| *at == offset)
        && (time != timestamp || time < response.timestamp)
    {
        return wrong(format!("that record has timestamp {time}"));
    }
    let earlier =
        records(book, from).find(|(at, time)| *at < offset && *time >= response.timestamp);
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
    response: &Lookup,
    unknown: Range<i64>,
    wrong: impl Fn(String) -> Verdict,
) -> Verdict {
    let Listed {
        offset, timestamp, ..
    } = response.listed;
    if offset < 0 {
        // As in Kafka, there is no result while the newest record is above the high watermark.
        return Ok(());
    }
    let mut known = records(book, from).filter(|(at, _)| !unknown.contains(at));
    let newer = known.find(|(at, time)| *at < response.reported && *time > timestamp);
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
    use crate::oracle::rig::{Rig, TIME, batch, fetched, fires, offset, passes, shown, topic};

    /// Checks a response against a log of four records with consecutive timestamps.
    fn lookup(timestamp: i64, listed: Listed) -> super::Verdict {
        let t = topic("t", 1);
        let mut rig = Rig::<Offsets>::new();
        rig.know(&t);
        let mut later = shown(&batch(2, 2), 2);
        for (_, time, ..) in &mut later.records {
            *time += 2;
        }
        let all = fetched(4, vec![shown(&batch(1, 2), 0), later]);
        passes(rig.fetch(&t, 0, all));
        passes(rig.list(&t, timestamp, listed));
        rig.over()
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
}
