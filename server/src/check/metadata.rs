//! Checks the metadata log: `quorum-state`, the snapshots, and every batch and record. It builds
//! the metadata image against which the partition directories are checked.
//!
//! The log is read up to the first invalid batch. That batch is an error if it had been durable:
//! after a clean shutdown, below a snapshot's end offset or the committed offset, or before batches
//! of a later epoch. Otherwise it is a crash leftover.

use std::fs;
use std::path::Path;

use bytes::Bytes;
use ottla_broker::MetaProperties;
use ottla_machine::Offset;
use ottla_metadata::{Image, ImageBuilder};
use ottla_quorum::{CommittedBatch, QuorumState, Snapshot, SnapshotId, VoterSet};
use ottla_record::{Batch, Header, control_kind};
use ottla_shard::DirectoryName;

use super::findings::Findings;
use super::offset_order::OffsetOrder;
use super::{newest_snapshot, segments};
use crate::segment::{self, BatchState, ScannedBatch, SegmentEnd, WRONG_LENGTH};

/// The metadata log's directory.
pub const DIR: &str = "__cluster_metadata-0";

const RESTORE: &str = "restore the directory from a backup";

/// The state of the check while it reads the log.
struct MetadataCheck<'a> {
    findings: &'a mut Findings,
    fold: Option<ImageBuilder>,
    voters: VoterSet,
    /// The end offset of the snapshot that was loaded.
    covered: Offset,
    order: OffsetOrder,
    /// A lower bound of the log end offset, from the names of the snapshots.
    reached: i64,
    /// The committed offset in `quorum-state`.
    committed: i64,
    /// `Some` after a clean shutdown, with the log end offset at that time if it is known.
    stopped: Option<Option<i64>>,
    /// The position of the first invalid batch, and the reason.
    bad: Option<(u64, String)>,
    /// Whether the rest of the log is skipped.
    finished: bool,
}

/// Checks the log and returns its image, or `None` if it cannot be replayed.
pub fn check(
    root: &Path,
    root_entries: &[String],
    meta: Option<&MetaProperties>,
    clean: bool,
    findings: &mut Findings,
) -> Option<Image> {
    let dir = root.join(DIR);
    let Ok(names) = super::names(&dir) else {
        let text = format!(
            "the metadata log is missing, so Kafka would treat all partitions as stray; if another log \
             directory has it, pass that one too; otherwise {RESTORE}"
        );
        findings.error(DIR, None, text);
        return None;
    };
    let committed = check_quorum_state(&dir, findings);
    let (newest, snapshot) = check_snapshots(&dir, &names, findings);
    let covered = newest.map_or(Offset(0), |id| id.end);
    let begun = match newest.filter(|id| id.end.0 > 0) {
        Some(id) => ImageBuilder::snapshot(&snapshot.values, id.end.plus(-1), id.epoch),
        None => Ok(ImageBuilder::new()),
    };
    let mut checker = MetadataCheck {
        findings,
        fold: None,
        voters: snapshot.voters,
        covered,
        order: OffsetOrder::new(0, true),
        reached: ids(&names).max().map_or(0, |id| id.end.0),
        committed: committed.unwrap_or_default().0,
        stopped: clean.then(|| newest_snapshot(&names)),
        bad: None,
        finished: false,
    };
    match begun {
        Ok(fold) => checker.fold = Some(fold),
        Err(error) => checker.findings.error(
            DIR,
            None,
            format!("cannot load the newest snapshot: {error}; {RESTORE}"),
        ),
    }
    checker.read_segments(&dir, &segments(&names));
    checker.check_end(root_entries);
    checker.check_voters(meta);
    checker.fold.map(|fold| fold.image().clone())
}

/// Returns the committed offset, if the file is intact.
fn check_quorum_state(dir: &Path, findings: &mut Findings) -> Option<Offset> {
    let bytes = fs::read(dir.join("quorum-state")).ok()?;
    match QuorumState::parse(&bytes) {
        Ok(state) => Some(state.committed),
        Err(why) => {
            findings.error(format!("{DIR}/quorum-state"), None, why);
            None
        }
    }
}

/// Returns the newest intact snapshot, and reports the corrupt ones.
fn check_snapshots(
    dir: &Path,
    names: &[String],
    findings: &mut Findings,
) -> (Option<SnapshotId>, Snapshot) {
    let mut ids: Vec<SnapshotId> = ids(names).collect();
    ids.sort_unstable();
    let mut found = None;
    for id in ids.into_iter().rev() {
        let name = id.file_name();
        let parsed = fs::read(dir.join(&name))
            .map_err(|error| format!("cannot be read ({error})"))
            .and_then(|bytes| Snapshot::parse(&Bytes::from(bytes)));
        match (parsed, &found) {
            (Ok(snapshot), None) => found = Some((Some(id), snapshot)),
            (Ok(_), Some(_)) => {}
            (Err(why), newer) => {
                let instead = match newer {
                    Some(_) => "a newer snapshot replaces it",
                    None => {
                        "Kafka cannot start with this file, or loses topics; an older snapshot can replace it if the log continues from there"
                    }
                };
                let text = format!("this snapshot {why}: {instead}; remove the file");
                findings.error(format!("{DIR}/{name}"), None, text);
            }
        }
    }
    found.unwrap_or_default()
}

impl MetadataCheck<'_> {
    fn read_segments(&mut self, dir: &Path, bases: &[i64]) {
        let first = bases.first().copied().unwrap_or(0);
        if first > self.covered.0 {
            let text = format!(
                "the log starts at offset {first}, but the newest intact snapshot ends at {}: the records between are missing",
                self.covered
            );
            self.report_loss(DIR, None, &text);
        }
        self.order.end = first;
        for (index, base) in bases.iter().enumerate() {
            let file = format!("{DIR}/{base:020}.log");
            let end = self.order.end;
            if *base != end && !self.finished {
                self.report_loss(
                    &file,
                    None,
                    &format!("the previous segment ends at offset {end}"),
                );
            }
            if !self.finished {
                self.read_segment(dir, *base, &file, index + 1 == bases.len());
            }
        }
    }

    fn read_segment(&mut self, dir: &Path, base: i64, file: &str, last: bool) {
        let path = dir.join(format!("{base:020}.log"));
        let ended = segment::read(&path, |found| {
            if self.bad.is_none() && !self.finished {
                self.add_batch(file, &found);
            }
        });
        let (torn, zeros) = match ended {
            Ok((_, SegmentEnd::Intact)) => (None, false),
            Ok((
                _,
                SegmentEnd::Torn {
                    position,
                    why,
                    zeros,
                },
            )) => (Some((position, why.to_string())), zeros),
            Err(error) => return self.report_loss(file, None, &error.to_string()),
        };
        let zeros = zeros && self.bad.is_none();
        if let Some((at, what)) = self.bad.take().or(torn).filter(|_| !self.finished) {
            let bytes = fs::read(&path).unwrap_or_default();
            let later = later_epoch(&bytes, at as usize, self.order.end);
            self.classify_invalid_batch(file, (at, &what), zeros, later.is_some() || !last);
        }
    }

    /// Reports an invalid batch as an error if it had been durable, otherwise as a crash leftover.
    fn classify_invalid_batch(
        &mut self,
        file: &str,
        (at, what): (u64, &str),
        zeros: bool,
        followed: bool,
    ) {
        let end = self.order.end;
        let was_longer = self.stopped.is_some_and(|at| at.is_none_or(|at| end < at));
        if followed {
            let text = format!("{what}; later batches show that this data had been durable");
            return self.report_loss(file, Some(at), &text);
        }
        if was_longer || end < self.reached.max(self.committed) {
            return self.report_loss(
                file,
                Some(at),
                &format!("{what}, and this data had been durable"),
            );
        }
        self.finished = true;
        if self.stopped.is_none() {
            self.findings.note(file, Some(at), TRUNCATED);
        } else if zeros {
            let text = "only zeros follow, but no records are missing; truncate the file at this position before the next start";
            self.findings.note(file, Some(at), text);
        } else {
            let text =
                format!("{what}, but no records are missing; truncate the file at this position");
            self.findings.error(file, Some(at), text);
        }
    }

    /// Reports missing records, which make the rest of the log meaningless.
    fn report_loss(&mut self, file: &str, at: Option<u64>, what: &str) {
        self.finished = true;
        self.fold = None;
        self.findings.error(file, at, format!("{what}; {RESTORE}"));
    }

    /// Checks that the log is at least as long as it once was.
    fn check_end(&mut self, root_entries: &[String]) {
        let end = self.order.end;
        let is_partition =
            |name: &&String| matches!(DirectoryName::of(name), DirectoryName::Partition(..));
        let reached = self.reached.max(self.stopped.flatten().unwrap_or(0));
        if self.fold.is_none() {
            // An error has already been reported.
        } else if end.max(self.covered.0) == 0
            && let Some(partition) = root_entries.iter().find(is_partition)
        {
            let text =
                format!("the metadata log is empty, but partitions such as {partition} exist");
            self.report_loss(DIR, None, &text);
        } else if end < reached {
            let text = format!("the log ends at offset {end}, but it had reached {reached}");
            self.report_loss(DIR, None, &text);
        }
    }

    fn add_batch(&mut self, file: &str, found: &ScannedBatch) {
        let at = found.position;
        match found.state {
            BatchState::Intact => {}
            BatchState::Repairable => {
                let text = format!("{WRONG_LENGTH}: {REPAIRED}");
                self.findings.note(file, Some(at), text);
            }
            BatchState::Corrupt => {
                self.bad = Some((at, "the batch fails its CRC check".to_owned()));
                return;
            }
        }
        if let Some(wrong_offset) = self.order.add_batch(at, &found.header) {
            self.finished = true;
            self.fold = None;
            return self.findings.error(file, Some(at), wrong_offset.text);
        }
        if found.header.next_offset() <= self.covered.0 {
            return;
        }
        if let Err(why) = self.apply(found) {
            self.report_loss(file, Some(at), &why);
        }
    }

    /// Replays a batch into the image and the voter set.
    fn apply(&mut self, found: &ScannedBatch) -> Result<(), String> {
        let batch = CommittedBatch::new(found.bytes.clone()).map_err(|why| why.to_string())?;
        if batch.control {
            let records = Batch::parse(&found.bytes)
                .and_then(|batch| batch.records(ottla_quorum::limits::BATCH_DECOMPRESSED_BYTES))
                .map_err(|why| why.to_string())?;
            for record in records.iter() {
                let record = record.map_err(|why| why.to_string())?;
                let kind = control_kind(record.key).map_err(|why| why.to_string())?;
                let value = record.value.unwrap_or_default();
                let read = self.voters.read(kind, value);
                read.map_err(|why| why.to_string())?;
            }
        }
        let Some(fold) = &mut self.fold else {
            return Ok(());
        };
        if batch.control {
            fold.advance_to(batch.next_offset.plus(-1), batch.epoch);
            return Ok(());
        }
        for (offset, _, value) in batch.records().map_err(|why| why.to_string())? {
            let applied = fold.apply(offset, batch.epoch, &value);
            applied.map_err(|error| error.to_string())?;
        }
        Ok(())
    }

    fn check_voters(&mut self, meta: Option<&MetaProperties>) {
        let ([only], Some(meta)) = (self.voters.voters.as_slice(), meta) else {
            return;
        };
        if only.id != meta.node_id || only.directory_id != meta.directory_id {
            let text = format!(
                "the only voter is node {} with directory {}, but this is node {} with directory {}, which could never become leader; restore the original meta.properties",
                only.id, only.directory_id, meta.node_id, meta.directory_id
            );
            self.findings.error("meta.properties", None, text);
        }
    }
}

fn ids(names: &[String]) -> impl Iterator<Item = SnapshotId> {
    names.iter().filter_map(|name| SnapshotId::parse(name))
}

/// The position after an invalid batch at which intact batches of a second epoch start. A node
/// starts a new epoch only when all earlier data is durable, so that epoch proves that the batch
/// once was valid. One epoch proves nothing: a crash may keep any part of the last run's writes.
fn later_epoch(bytes: &[u8], at: usize, end: i64) -> Option<usize> {
    let mut first = None;
    (at + 1..bytes.len()).find(|place| {
        let epoch = epoch_at(&bytes[*place..], end);
        epoch.is_some_and(|epoch| epoch > *first.get_or_insert(epoch))
    })
}

/// The epoch of the intact batch at the start of `bytes`, if its base offset is at least `end`.
fn epoch_at(bytes: &[u8], end: i64) -> Option<i32> {
    let header = Header::parse(bytes).ok()?;
    let bytes = bytes.get(..header.size())?;
    let whole = header.base_offset >= end && Batch::parse(bytes).is_ok_and(|it| it.crc_is_right());
    whole.then_some(header.partition_leader_epoch)
}

/// The outcome for a batch whose length can be derived from its CRC.
pub const REPAIRED: &str = "the next start repairs it without data loss";

/// The outcome for a torn write at the end of a log.
pub const TRUNCATED: &str = "a crash left an incomplete write, which the next start truncates";
