//! Verifies the segments of one partition with the expectations of the next start, and reports each
//! hole as that start treats it (`core/log/src/open/holes.rs`).
//!
//! | finding | result |
//! |---|---|
//! | a batch with a corrupt header | a note if recovery repairs it, otherwise an error |
//! | bytes that cannot hold a record of the log | a note |
//! | a hole in durable data, or a missing end | an error |
//! | a hole beyond that | a note; without other replicas, the log ends there |

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::path::Path;

use ottla_journal::Run;
use ottla_log::files::FileName;
use ottla_log::inventory::Inventory;
use ottla_log::{Chain, CorruptRange, Expectations};
use ottla_machine::Offset;
use ottla_record::{ABORT, Batch, control_kind};

use super::findings::Findings;
use super::indexes::SegmentSummary;
use crate::data_directory::{newest_snapshot, segments};
use crate::segment_scan::{Part, SegmentFile, TRUNCATED, offsets_are};

/// The facts about a partition that the checkpoints, the journal and the metadata provide.
#[derive(Clone, Debug)]
pub struct Expected<'a> {
    /// The topic's name.
    pub topic: &'a str,
    /// The node was stopped cleanly.
    pub clean: bool,
    /// The partition has other replicas.
    pub has_peers: bool,
    /// Compaction may have left gaps below this offset.
    pub compacted_to: Offset,
    /// All offsets below it were durable.
    pub recovery_point: Offset,
    /// The checkpointed log start offset.
    pub log_start: Offset,
    /// The durable data, if the inventory lists the partition.
    pub inventory: Inventory,
    /// The bytes that a replay of the journal restores, by the segment's path in the log directory.
    pub journal: &'a BTreeMap<String, Vec<Run>>,
}

impl Expected<'_> {
    /// The offset below which a crash explains no corruption.
    pub fn durable_to(&self) -> Offset {
        match self.clean {
            true => Offset(i64::MAX),
            false => self.recovery_point.max(self.inventory.end),
        }
    }

    /// Whether a gap between two segments is a loss.
    fn is_lost(&self, gap: Range<Offset>) -> bool {
        let chain = Chain::new(self.log_start, self.inventory.unchained_to);
        // Kafka may have written the later segments, and crashed before it outdated the inventory.
        let is_listed = gap.end <= self.inventory.end;
        self.compacted_to <= gap.start || is_listed && chain.is_break(gap)
    }
}

/// What happens to the lost records of a topic, and the operator's choices.
pub fn remedy(topic: &str, has_peers: bool) -> String {
    let command = format!("`ottla topic repair {topic} --accept-loss`");
    match has_peers {
        true => format!(
            "the node fetches them from another replica; if none has them, {command} gives them up"
        ),
        false => format!(
            "consumers stop there; restore a backup, or start the node and give them up with {command}"
        ),
    }
}

/// The contents of a log.
#[derive(Debug, Default)]
pub struct Contents {
    /// The number of segment files.
    pub segments: usize,
    /// The offsets from the first segment's base offset to the end.
    pub offsets: Range<Offset>,
    /// First offsets of open transactions by producer.
    pub open: BTreeMap<i64, i64>,
    /// Whether any batch has a producer id.
    pub has_producers: bool,
}

/// Consecutive offsets that are lost, with the place and the reason of the first.
struct Loss {
    file: String,
    at: Option<u64>,
    offsets: Range<Offset>,
    why: &'static str,
}

struct LogCheck<'a> {
    root: &'a Path,
    name: &'a str,
    known: &'a Expected<'a>,
    findings: &'a mut Findings,
    contents: Contents,
    losses: Vec<Loss>,
    /// The offset that the log is known to have reached.
    known_end: Offset,
    /// Whether the next start recovers the current segment.
    will_recover: bool,
    /// Whether recovery will truncate the log before the current position.
    is_truncated: bool,
}

/// Checks the log in the directory `name`, which has these entries.
pub fn check(
    (root, name): (&Path, &str),
    entries: &[String],
    known: &Expected<'_>,
    findings: &mut Findings,
) -> Contents {
    let mut known_end = known.recovery_point.max(known.inventory.end);
    let listed = known.inventory.segments.iter().map(|it| it.base.0);
    let mut bases: BTreeSet<i64> = segments(entries).chain(listed).collect();
    for entry in entries {
        match FileName::of(entry) {
            FileName::SwappedSegment(base) => _ = bases.insert(base),
            FileName::Unconfirmed(end) => known_end = known_end.max(Offset(end)),
            _ => {}
        }
    }
    let stopped_at = newest_snapshot(entries).filter(|_| known.clean);
    let first = bases.first().map_or(known.log_start, |it| Offset(*it));
    let mut log = LogCheck {
        root,
        name,
        known,
        findings,
        contents: Contents::default(),
        losses: Vec::new(),
        known_end: known_end.max(Offset(stopped_at.unwrap_or(0))),
        will_recover: false,
        is_truncated: false,
    };
    log.contents.offsets = first..first;
    for base in &bases {
        let next = bases.range(base + 1..).next();
        log.read_segment(Offset(*base), next.copied().map(Offset));
    }
    log.finish()
}

impl LogCheck<'_> {
    fn end(&self) -> Offset {
        self.contents.offsets.end
    }

    /// `next` is the base offset of the following segment.
    fn read_segment(&mut self, base: Offset, next: Option<Offset>) {
        let mut file = format!("{}/{:020}.log", self.name, base.0);
        if self.is_truncated {
            let text = "this segment follows the truncation point, so the next start removes it";
            return self.findings.note(file, None, text);
        }
        // A compacted segment that is being swapped in overlaps those that it replaces.
        let swap = format!("{file}.swap");
        let is_swapped = !self.root.join(&file).exists() && self.root.join(&swap).exists();
        if is_swapped {
            file = swap;
        }
        let journaled = self.known.journal.get(&file).map_or(&[][..], Vec::as_slice);
        let segment = SegmentFile::open(&self.root.join(&file), journaled);
        self.contents.segments += usize::from(segment.is_open());
        self.will_recover =
            !self.known.clean && next.is_none_or(|it| self.known.recovery_point < it);
        let mut summary = SegmentSummary::default();
        let expects = self.expectations(base, next.filter(|_| !is_swapped), segment.len);
        let known_end = next.unwrap_or(self.known_end);
        segment.scan(expects, known_end, |part| {
            summary.is_corrupt |= !matches!(part, Part::Batch(..));
            match part {
                _ if self.is_truncated => {}
                Part::Batch(at, batch) => self.add_batch(at, batch, &mut summary),
                Part::Repairable(range) => self.on_repairable(&file, range),
                Part::Hole(range) => self.on_hole(&file, range, range.offsets.end),
                Part::Tail(range) => self.on_hole(&file, range, known_end),
            }
        });
        // The active segment's indexes are rebuilt after an unclean shutdown.
        let is_trusted = !summary.is_corrupt && !is_swapped && !self.will_recover;
        let dir = self.root.join(self.name);
        let is_short = is_trusted && summary.is_truncated(&dir, base.0, segment.len);
        if let Some(next) = next.filter(|next| self.end() < *next && !self.is_truncated) {
            if is_short || self.known.is_lost(self.end()..next) {
                let why = "the segment ends before them, and the next one starts after them";
                self.on_missing(&file, None, self.end()..next, why);
                summary.is_corrupt = true;
            }
            if !self.is_truncated {
                self.contents.offsets.end = next;
            }
        }
        let is_complete = next.is_some() || self.known_end <= self.end();
        if is_trusted && is_complete && !summary.is_corrupt {
            for (index, text) in summary.check(&dir, base.0, segment.len) {
                self.findings
                    .error(format!("{}/{index}", self.name), None, text);
            }
        }
    }

    fn expectations(&self, base: Offset, next: Option<Offset>, len: u64) -> Expectations {
        let inventory = &self.known.inventory;
        let listed = inventory.segments.iter().find(|it| it.base == base);
        let is_listed = next.is_some_and(|it| it <= inventory.end) || self.known.clean;
        let has_epochs = is_listed && self.known_end <= inventory.end;
        Expectations {
            end: next,
            boundary: (self.known.compacted_to <= base).then_some(self.known_end),
            epochs: (has_epochs && !inventory.epochs.is_empty()).then(|| inventory.epochs.clone()),
            ..Expectations::of_file(base, listed.map_or(len, |it| len.max(it.bytes)))
        }
    }

    fn add_batch(&mut self, at: u64, batch: &Batch<'_>, summary: &mut SegmentSummary) {
        let header = batch.header();
        summary.add(at, header);
        self.contents.offsets.end = Offset(header.next_offset());
        self.contents.has_producers |= header.has_producer_id();
        let open = &mut self.contents.open;
        if header.is_control() {
            if open.remove(&header.producer_id).is_some() && is_abort(batch) {
                summary.aborts.push(header.base_offset);
            }
        } else if header.is_transactional() && 0 < header.records_count {
            // Compaction removes the index entry of a transaction that has only empty batches.
            open.entry(header.producer_id).or_insert(header.base_offset);
        }
    }

    fn on_repairable(&mut self, file: &str, range: &CorruptRange) {
        let at = Some(range.bytes.start);
        let what = format!(
            "the header of the batch at offset {} is corrupt",
            range.offsets.start
        );
        if self.will_recover {
            let text = format!("{what}: the next start repairs it without data loss");
            return self.findings.note(file, at, text);
        }
        let text = format!(
            "{what}: a running Ottla node repairs it without data loss when it reads the batch"
        );
        self.findings.error(file, at, text);
    }

    /// The hole is known to have had the offsets below `end`.
    fn on_hole(&mut self, file: &str, range: &CorruptRange, end: Offset) {
        let (at, offsets) = (Some(range.bytes.start), range.offsets.start..end);
        if !offsets.is_empty() {
            return self.on_missing(file, at, offsets, range.why);
        }
        if range.offsets.is_empty() || self.known.clean {
            let text = format!(
                "{}, but no records are missing; Ottla ignores these bytes",
                range.why
            );
            return self.findings.note(file, at, text);
        }
        self.findings
            .note(file, at, format!("{}: {TRUNCATED}", range.why));
    }

    fn on_missing(
        &mut self,
        file: &str,
        at: Option<u64>,
        offsets: Range<Offset>,
        why: &'static str,
    ) {
        // The transactions that are open here may end in the hole.
        self.contents.open.clear();
        let was_durable = offsets.start < self.known.durable_to().max(self.known_end);
        if !was_durable {
            let outcome = match self.known.has_peers {
                true => {
                    "a crash may have torn this write; the node compares it with another replica"
                }
                false => TRUNCATED,
            };
            self.is_truncated = !self.known.has_peers;
            return self.findings.note(file, at, format!("{why}: {outcome}"));
        }
        self.contents.offsets.end = offsets.end;
        let offsets = offsets.start.max(self.known.log_start)..offsets.end;
        match self.losses.last_mut() {
            _ if offsets.is_empty() => {
                let text = format!("{why}, but these records are deleted anyway");
                self.findings.note(file, at, text);
            }
            Some(last) if last.offsets.end == offsets.start => last.offsets.end = offsets.end,
            _ => self.losses.push(Loss {
                file: file.to_owned(),
                at,
                offsets,
                why,
            }),
        }
    }

    fn finish(mut self) -> Contents {
        let (end, start) = (self.end(), self.known.log_start);
        if end.max(start) < self.known_end {
            let why = "the log ends before them, but they were durable";
            self.on_missing(self.name, None, end..self.known_end, why);
        } else if end < start {
            let text = format!(
                "the log ends at offset {end}, but log-start-offset-checkpoint has start offset {start}, so the next start deletes all records; if that is wrong, restore the directory from a backup"
            );
            self.findings.error(self.name, None, text);
        }
        let remedy = remedy(self.known.topic, self.known.has_peers);
        for loss in &self.losses {
            let offsets = offsets_are(&loss.offsets);
            let text = format!("{offsets} lost ({}); {remedy}", loss.why);
            self.findings.error(&loss.file, loss.at, text);
        }
        self.contents
    }
}

fn is_abort(batch: &Batch<'_>) -> bool {
    let Ok(records) = batch.records(1 << 20) else {
        return false;
    };
    let first = records.iter().next();
    first.is_some_and(|first| first.is_ok_and(|first| control_kind(first.key) == Ok(ABORT)))
}
