//! Checks one partition directory: every batch of every segment, and the files that accompany them.
//!
//! After an unclean shutdown, the next start rebuilds everything at or above the recovery point, so
//! problems there are notes. The exception is a wrong base offset, which no crash can cause. A
//! suggested remedy never loses intact batches.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use ottla_log::checkpoint::{parse_epochs, parse_partition_metadata};
use ottla_log::files::{FileName, ProducerEntry, producer_snapshot};
use ottla_protocol::Uuid;
use ottla_record::{ABORT, Batch, control_kind};

use super::findings::Findings;
use super::indexes::SegmentSummary;
use super::metadata::{REPAIRED, TRUNCATED};
use super::offset_order::{OffsetOrder, WrongOffset};
use super::{names, newest_snapshot, segments};
use crate::segment::{self, BatchState, ScannedBatch, SegmentEnd, WRONG_LENGTH};

/// The facts about a partition that the checkpoints and the metadata provide.
#[derive(Clone, Copy, Debug)]
pub struct Expected {
    /// The node was stopped cleanly.
    pub clean: bool,
    /// Its topic is compacted: offsets may be missing.
    pub compact: bool,
    /// All offsets below it were durable.
    pub recovery_point: i64,
    /// The checkpointed log start offset.
    pub log_start: Option<i64>,
}

struct PartitionCheck<'a> {
    path: PathBuf,
    name: &'a str,
    known: Expected,
    findings: &'a mut Findings,
    order: OffsetOrder,
    /// A lower bound of the log end offset.
    reached: i64,
    /// Whether the next start recovers the current segment.
    will_recover: bool,
    /// Whether recovery will truncate the log before the current position.
    truncated: bool,
    /// The last segment was reported as incomplete, so a short log is no further error.
    torn: bool,
    /// The last segment was reported as overlapping the next one.
    overlaps: bool,
    /// First offsets of open transactions by producer.
    open: BTreeMap<i64, i64>,
    /// The last offset of each producer.
    producers: BTreeMap<i64, i64>,
}

/// Checks a partition and returns its summary line. `topic_id` is `None` without metadata, and
/// `Some(None)` if the metadata lacks the topic.
pub fn check(
    root: &Path,
    name: &str,
    known: Expected,
    topic_id: Option<Option<[u8; 16]>>,
    findings: &mut Findings,
) -> String {
    let path = root.join(name);
    let entries = match names(&path) {
        Ok(entries) => entries,
        Err(error) => {
            findings.error(name, None, format!("{error}; check its permissions"));
            return format!("{name}: cannot be read");
        }
    };
    // The next start completes a segment swap, which may leave gaps.
    let is_swap = |entry: &String| matches!(FileName::of(entry), FileName::SwappedSegment(_));
    let compact = known.compact || entries.iter().any(is_swap);
    let known = Expected { compact, ..known };
    let mut checker = PartitionCheck {
        path,
        name,
        known,
        findings,
        order: OffsetOrder::new(0, false),
        reached: known.recovery_point,
        will_recover: false,
        truncated: false,
        torn: false,
        overlaps: false,
        open: BTreeMap::new(),
        producers: BTreeMap::new(),
    };
    checker.check_topic_id(&entries, topic_id);
    checker.check_file_names(&entries);
    checker.validate_epochs();
    let bases = checker.read_segments(&entries);
    checker.check_end();
    checker.check_snapshots(&entries, !bases.is_empty());
    let first = bases.first().copied().unwrap_or(0);
    let start = known.log_start.unwrap_or(first).max(first);
    let (segments, end) = (bases.len(), checker.order.end);
    let word = if segments == 1 { "segment" } else { "segments" };
    let mut line = format!("{name}: {segments} {word}, offsets {start} to {end}");
    if let Some(first) = checker.open.values().min() {
        line += &format!(", open transaction from offset {first}");
    }
    line
}

impl PartitionCheck<'_> {
    fn file(&self, file: impl std::fmt::Display) -> String {
        format!("{}/{file}", self.name)
    }

    fn read(&self, file: &str) -> Option<Vec<u8>> {
        fs::read(self.path.join(file)).ok()
    }

    /// Whether the next start trusts the data at this offset without recovering it.
    fn is_trusted(&self, offset: i64) -> bool {
        self.known.clean || offset < self.known.recovery_point
    }

    fn check_topic_id(&mut self, entries: &[String], topic_id: Option<Option<[u8; 16]>>) {
        const FILE: &str = "partition.metadata";
        let has_batches = entries.iter().any(|entry| entry.ends_with(".log"));
        let id = match self
            .read(FILE)
            .map(|bytes| parse_partition_metadata(&bytes))
        {
            Some(Ok(id)) => id,
            Some(Err(why)) => {
                let text = format!(
                    "{why}: Kafka cannot start with this file; recreate it with the topic's id"
                );
                return self.findings.error(self.file(FILE), None, text);
            }
            None if has_batches => {
                let text = "the file is missing: Kafka would mark the partition as stray and create an empty one; recreate the file with the topic's id";
                return self.findings.error(self.file(FILE), None, text);
            }
            None => return,
        };
        match topic_id {
            Some(Some(known)) if known != id => self.findings.note(
                self.file(FILE),
                None,
                format!(
                    "topic id {} belongs to an earlier topic of this name; the next start marks the partition as stray",
                    Uuid(id)
                ),
            ),
            Some(None) => self.findings.note(
                self.name,
                None,
                "the topic does not exist, so the partition is not served; remove it if it is not needed",
            ),
            _ => {}
        }
    }

    /// Reports names that Kafka treats as segment files but cannot parse.
    fn check_file_names(&mut self, entries: &[String]) {
        for entry in entries {
            let like = [".log", ".index", ".timeindex", ".txnindex", ".snapshot"];
            if FileName::of(entry) == FileName::Unknown
                && like.iter().any(|suffix| entry.ends_with(suffix))
            {
                let text = "the name does not start with an offset: Kafka cannot start with this file; move it elsewhere";
                self.findings.error(self.file(entry), None, text);
            }
        }
    }

    fn validate_epochs(&mut self) {
        const FILE: &str = "leader-epoch-checkpoint";
        if let Some(bytes) = self.read(FILE)
            && let Err(why) = parse_epochs(&bytes)
        {
            let text = format!(
                "{why}: Kafka cannot start with this file; remove it to have it rebuilt from the log"
            );
            self.findings.error(self.file(FILE), None, text);
        }
    }

    /// Checks all segments in order and returns their base offsets.
    fn read_segments(&mut self, entries: &[String]) -> Vec<i64> {
        let bases = segments(entries);
        if self.known.clean {
            self.reached = self.reached.max(newest_snapshot(entries).unwrap_or(0));
        }
        let first = bases.first().copied().unwrap_or(0);
        self.check_first_segment(entries, first);
        self.order.end = first;
        for (index, base) in bases.iter().enumerate() {
            self.check_gap(*base);
            if !self.truncated {
                self.read_segment(*base, bases.get(index + 1).copied());
            }
        }
        bases
    }

    /// A clean shutdown completes segment deletions, so an orphaned index shows a lost segment.
    fn check_first_segment(&mut self, entries: &[String], first: i64) {
        let start = self.known.log_start.unwrap_or(0);
        let is_alone = |entry: &&String| matches!(FileName::of(entry), FileName::OffsetIndex(base) if base < first);
        if self.known.clean
            && !self.known.compact
            && start < first
            && let Some(index) = entries.iter().find(is_alone)
        {
            let text = "the segment of this index is missing; restore it from a backup";
            self.findings.error(self.file(index), None, text);
        }
    }

    fn check_gap(&mut self, base: i64) {
        let file = self.file(format!("{base:020}.log"));
        if self.truncated {
            let text = "this segment follows the truncation point, so the next start deletes it";
            return self.findings.note(file, None, text);
        }
        let end = self.order.end;
        self.order.end = base;
        if base <= end || self.torn || self.known.compact {
            return;
        }
        if self.is_trusted(end) {
            let text = format!(
                "offsets {end} to {base} are missing before this segment; restore the segment that held them from a backup"
            );
            self.findings.error(file, None, text);
        } else {
            self.truncated = true;
            self.order.end = end;
            let text = format!(
                "offsets {end} to {base} are missing before this segment: they were not durable, so the next start truncates the log there"
            );
            self.findings.note(file, None, text);
        }
    }

    /// `next` is the base offset of the following segment.
    fn read_segment(&mut self, base: i64, next: Option<i64>) {
        let log = format!("{base:020}.log");
        self.will_recover =
            !self.known.clean && next.is_none_or(|next| next > self.known.recovery_point);
        self.torn = std::mem::take(&mut self.overlaps);
        let mut batches = SegmentSummary::new(self.torn);
        let ended = segment::read(&self.path.join(&log), |found| {
            if !self.truncated {
                self.add_batch(&log, &found, &mut batches);
            }
        });
        let end = self.known.clean.then_some(self.reached);
        if let Some(next) = next.or(end).or(self.order.beyond(base)) {
            let wrong_offset = self.order.reach(next);
            self.report_wrong_offset(&log, wrong_offset, &mut batches);
        }
        self.check_overlap(next, &mut batches);
        match ended {
            Ok(_) if self.truncated => {}
            Ok((
                _,
                SegmentEnd::Torn {
                    position,
                    zeros: true,
                    ..
                },
            )) => {
                self.torn(&log, position, "only zeros follow", next);
            }
            Ok((_, SegmentEnd::Torn { position, why, .. })) => {
                self.torn(&log, position, &why.to_string(), next);
            }
            // The active segment's indexes are rebuilt after an unclean shutdown.
            Ok((size, SegmentEnd::Intact)) => {
                let sealed = next.is_some() && self.is_trusted(self.order.end - 1);
                if !batches.is_corrupt && (self.known.clean || sealed) {
                    self.check_indexes(base, size, &batches);
                }
            }
            Err(error) => {
                self.torn = true;
                let text = format!("{error}; restore the file from a backup");
                self.findings.error(self.file(&log), None, text);
            }
        }
    }

    fn check_overlap(&mut self, next: Option<i64>, batches: &mut SegmentSummary) {
        let end = self.order.end;
        if let Some(next) = next.filter(|next| *next < end && !batches.is_corrupt) {
            batches.is_corrupt = true;
            self.overlaps = true;
            let text = format!(
                "overlaps the previous segment, which ends at offset {end}: one of them does not belong here; restore the directory from a backup"
            );
            let file = self.file(format!("{next:020}.log"));
            self.findings.error(file, None, text);
        }
    }

    fn check_indexes(&mut self, base: i64, size: u64, batches: &SegmentSummary) {
        if batches.is_truncated(&self.path, base, size) {
            self.torn = true;
            let text =
                "the segment is shorter than its indexes indicate; restore the file from a backup";
            return self
                .findings
                .error(self.file(format!("{base:020}.log")), None, text);
        }
        for (name, text) in batches.check(&self.path, base, size) {
            self.findings.error(self.file(name), None, text);
        }
    }

    fn add_batch(&mut self, log: &str, found: &ScannedBatch, batches: &mut SegmentSummary) {
        let header = &found.header;
        if found.state == BatchState::Repairable {
            let (file, at) = (self.file(log), Some(found.position));
            match self.will_recover {
                true => self
                    .findings
                    .note(file, at, format!("{WRONG_LENGTH}: {REPAIRED}")),
                false => self.findings.error(file, at, found.repair_advice()),
            }
        }
        if found.state == BatchState::Corrupt {
            let what = format!(
                "the batch at offset {} fails its CRC check",
                header.base_offset
            );
            self.bad(log, found.position, &what);
            if self.truncated {
                return;
            }
            batches.is_corrupt = true;
        }
        let wrong_offset = self.order.add_batch(found.position, header);
        self.report_wrong_offset(log, wrong_offset, batches);
        batches.add(found.position, header);
        if header.has_producer_id() {
            self.producers
                .insert(header.producer_id, header.last_offset());
        }
        if header.is_control() {
            let ended = self.open.remove(&header.producer_id);
            if ended.is_some() && is_abort(found) {
                batches.aborts.push(header.base_offset);
            }
        } else if header.is_transactional() && header.records_count > 0 {
            // Compaction removes the index entry of a transaction that has only empty batches.
            self.open
                .entry(header.producer_id)
                .or_insert(header.base_offset);
        }
    }

    /// Reports once per segment, because later mismatches may have the same cause.
    fn report_wrong_offset(
        &mut self,
        log: &str,
        wrong_offset: Option<WrongOffset>,
        batches: &mut SegmentSummary,
    ) {
        if let Some(wrong_offset) = wrong_offset.filter(|_| !batches.is_corrupt) {
            batches.is_corrupt = true;
            let at = Some(wrong_offset.position);
            self.findings.error(self.file(log), at, wrong_offset.text);
        }
    }

    /// Reports bytes at the end of a segment that are not a batch.
    fn torn(&mut self, log: &str, at: u64, what: &str, next: Option<i64>) {
        let end = self.order.end;
        self.torn = true;
        let whole = next.map_or(self.known.clean && end == self.reached, |next| next == end);
        if !whole || !self.is_trusted(end) {
            return self.bad(log, at, what);
        }
        let text =
            format!("{what}, but no records are missing; truncate the file at this position");
        self.findings.error(self.file(log), Some(at), text);
    }

    /// Reports an invalid batch: an error if the next start trusts it, otherwise the truncation
    /// point.
    fn bad(&mut self, log: &str, at: u64, what: &str) {
        let file = self.file(log);
        if self.is_trusted(self.order.end) {
            let text =
                format!("{what}, and this data had been durable; restore the file from a backup");
            self.findings.error(file, Some(at), text);
        } else {
            self.truncated = true;
            self.findings
                .note(file, Some(at), format!("{what}: {TRUNCATED}"));
        }
    }

    fn check_end(&mut self) {
        let (end, reached) = (self.order.end, self.reached);
        let start = self.known.log_start.unwrap_or(0);
        if reached > end.max(start) {
            if !self.torn {
                let text = format!(
                    "the log ends at offset {end}, but offsets below {reached} had been durable; restore the directory from a backup"
                );
                self.findings.error(self.name, None, text);
            }
        } else if start > end {
            let text = format!(
                "the log ends at offset {end}, but log-start-offset-checkpoint has start offset {start}: Kafka would delete all records; remove the partition's line from that file"
            );
            self.findings.error(self.name, None, text);
        }
    }

    fn check_snapshots(&mut self, entries: &[String], has_segments: bool) {
        let mut any = false;
        for entry in entries {
            let FileName::Snapshot(offset) = FileName::of(entry) else {
                continue;
            };
            any = true;
            let parsed = self.read(entry).as_deref().and_then(producer_snapshot);
            let what = match parsed {
                Some(producers) => match producers.iter().find(|one| is_ahead(one, offset)) {
                    Some(ahead) => format!(
                        "producer {} has offset {}, which is not below the snapshot's offset",
                        ahead.id, ahead.last_offset
                    ),
                    None => continue,
                },
                None => "the snapshot is incomplete or fails its CRC check".to_owned(),
            };
            let text = format!("{what}; remove the file to have it rebuilt from the log");
            match self.is_trusted(offset) {
                true => self.findings.error(self.file(entry), None, text),
                false => self.findings.note(self.file(entry), None, text),
            }
        }
        if self.known.clean && has_segments && !any && !self.producers.is_empty() {
            let text = "the producer snapshot is missing: Kafka would lose its producer state and accept duplicates; remove .kafka_cleanshutdown to have it rebuilt";
            self.findings.error(self.name, None, text);
        }
    }
}

fn is_ahead(producer: &ProducerEntry, offset: i64) -> bool {
    producer.last_offset >= offset || producer.transaction.is_some_and(|first| first >= offset)
}

fn is_abort(found: &ScannedBatch) -> bool {
    let records = Batch::parse(&found.bytes).and_then(|batch| batch.records(1 << 20));
    let Ok(records) = records else {
        return false;
    };
    let first = records.iter().next();
    first.is_some_and(|first| first.is_ok_and(|first| control_kind(first.key) == Ok(ABORT)))
}
