//! The metadata log, looked at: `quorum-state`, the snapshots, every batch and every record. In: its directory. Out: findings, and what the
//! records add up to, by which the partitions' directories are judged.
//!
//! M1: the log is read up to the first place that is no good batch, and one sentence says what that means. It is damage after a clean stop,
//! below what a snapshot says, and before a later life's batches; otherwise a crash left it.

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
use super::order::Order;
use super::{newest_snapshot, segments};
use crate::segment::{self, End, Found, State, WRONG_LENGTH};

/// Its directory.
pub const DIR: &str = "__cluster_metadata-0";

const RESTORE: &str = "restore the directory from a backup";

/// What is known while the log is read.
struct Reading<'a> {
    findings: &'a mut Findings,
    fold: Option<ImageBuilder>,
    voters: VoterSet,
    /// Below it the snapshot counts.
    covered: Offset,
    order: Order,
    /// How far the log reached at least, by the names of the snapshots.
    reached: i64,
    /// Whether the node was stopped cleanly, and where the log ended then, if that is known.
    stopped: Option<Option<i64>>,
    /// The first place that is no good batch, and what is wrong there.
    bad: Option<(u64, String)>,
    /// Its end was judged.
    over: bool,
}

/// Looks at the log. What its records say; `None` when they do not add up.
pub fn look(
    root: &Path,
    beside: &[String],
    meta: Option<&MetaProperties>,
    clean: bool,
    findings: &mut Findings,
) -> Option<Image> {
    let dir = root.join(DIR);
    let Ok(names) = super::names(&dir) else {
        let text = format!(
            "it is missing: without it all partitions are nobody's, and Apache Kafka would put them aside; if another one of log.dirs has it, name \
             that, too; else {RESTORE}"
        );
        findings.damage(DIR, None, text);
        return None;
    };
    look_at_state(&dir, findings);
    let (newest, snapshot) = look_at_snapshots(&dir, &names, findings);
    let covered = newest.map_or(Offset(0), |id| id.end);
    let begun = match newest.filter(|id| id.end.0 > 0) {
        Some(id) => ImageBuilder::snapshot(&snapshot.values, id.end.plus(-1), id.epoch),
        None => Ok(ImageBuilder::new()),
    };
    let mut reading = Reading {
        findings,
        fold: None,
        voters: snapshot.voters,
        covered,
        order: Order::new(0, true),
        reached: ids(&names).max().map_or(0, |id| id.end.0),
        stopped: clean.then(|| newest_snapshot(&names)),
        bad: None,
        over: false,
    };
    match begun {
        Ok(fold) => reading.fold = Some(fold),
        Err(unfit) => reading.findings.damage(
            DIR,
            None,
            format!("of its newest snapshot, {unfit}; {RESTORE}"),
        ),
    }
    reading.read_segments(&dir, &segments(&names));
    reading.judge_end(beside);
    reading.judge_voters(meta);
    reading.fold.map(|fold| fold.image().clone())
}

fn look_at_state(dir: &Path, findings: &mut Findings) {
    if let Ok(bytes) = fs::read(dir.join("quorum-state"))
        && let Err(why) = QuorumState::parse(&bytes)
    {
        findings.damage(format!("{DIR}/quorum-state"), None, why);
    }
}

/// The newest snapshot that is whole, with what it says.
fn look_at_snapshots(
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
                    Some(_) => "a newer one counts",
                    None => {
                        "Apache Kafka does not start with it, or forgets topics; an older one and the log count, if they join"
                    }
                };
                let text = format!("this snapshot {why}: {instead}; remove the file");
                findings.damage(format!("{DIR}/{name}"), None, text);
            }
        }
    }
    found.unwrap_or_default()
}

impl Reading<'_> {
    fn read_segments(&mut self, dir: &Path, bases: &[i64]) {
        let first = bases.first().copied().unwrap_or(0);
        if first > self.covered.0 {
            let text = format!(
                "the log begins at offset {first} and its newest whole snapshot ends at {}: what lay between is missing",
                self.covered
            );
            self.lost(DIR, None, &text);
        }
        self.order.end = first;
        for (index, base) in bases.iter().enumerate() {
            let file = format!("{DIR}/{base:020}.log");
            let end = self.order.end;
            if *base != end && !self.over {
                self.lost(&file, None, &format!("it follows offset {end}"));
            }
            if !self.over {
                self.read_segment(dir, *base, &file, index + 1 == bases.len());
            }
        }
    }

    fn read_segment(&mut self, dir: &Path, base: i64, file: &str, last: bool) {
        let path = dir.join(format!("{base:020}.log"));
        let ended = segment::read(&path, |found| {
            if self.bad.is_none() && !self.over {
                self.take(file, &found);
            }
        });
        let (torn, zeros) = match ended {
            Ok((_, End::Whole)) => (None, false),
            Ok((
                _,
                End::Torn {
                    position,
                    why,
                    zeros,
                },
            )) => (Some((position, why.to_string())), zeros),
            Err(error) => return self.lost(file, None, &error.to_string()),
        };
        let zeros = zeros && self.bad.is_none();
        if let Some((at, what)) = self.bad.take().or(torn).filter(|_| !self.over) {
            let bytes = fs::read(&path).unwrap_or_default();
            let later = later_epoch(&bytes, at as usize, self.order.end);
            self.judge_bad(file, (at, &what), zeros, later.is_some() || !last);
        }
    }

    /// M1.
    fn judge_bad(&mut self, file: &str, (at, what): (u64, &str), zeros: bool, followed: bool) {
        let end = self.order.end;
        let was_longer = self.stopped.is_some_and(|at| at.is_none_or(|at| end < at));
        if followed {
            let text = format!("{what}, and later batches follow, so that it had been durable");
            return self.lost(file, Some(at), &text);
        }
        if was_longer || end < self.reached {
            return self.lost(file, Some(at), &format!("{what}, and it had been durable"));
        }
        self.over = true;
        if self.stopped.is_none() {
            self.findings.note(file, Some(at), CUT);
        } else if zeros {
            let text = "only zeros follow, and nothing is missing; cut the file off here before the next start";
            self.findings.note(file, Some(at), text);
        } else {
            let text = format!("{what}, and nothing is missing; cut the file off here");
            self.findings.damage(file, Some(at), text);
        }
    }

    /// Records are missing, so that the rest says nothing.
    fn lost(&mut self, file: &str, at: Option<u64>, what: &str) {
        self.over = true;
        self.fold = None;
        self.findings.damage(file, at, format!("{what}; {RESTORE}"));
    }

    /// That the log reaches as far as it did.
    fn judge_end(&mut self, beside: &[String]) {
        let end = self.order.end;
        let is_partition =
            |name: &&String| matches!(DirectoryName::of(name), DirectoryName::Partition(..));
        let reached = self.reached.max(self.stopped.flatten().unwrap_or(0));
        if self.fold.is_none() {
            // That was said.
        } else if end.max(self.covered.0) == 0
            && let Some(partition) = beside.iter().find(is_partition)
        {
            let text = format!("it is empty, but there are partitions, {partition} among them");
            self.lost(DIR, None, &text);
        } else if end < reached {
            let text = format!("the log ends at offset {end}, and it had reached {reached}");
            self.lost(DIR, None, &text);
        }
    }

    fn take(&mut self, file: &str, found: &Found) {
        let at = found.position;
        match found.state {
            State::Whole => {}
            State::Mended => {
                let text = format!("{WRONG_LENGTH}: {RIGHTED}");
                self.findings.note(file, Some(at), text);
            }
            State::Harmed => {
                self.bad = Some((at, "the checksum of the batch is wrong".to_owned()));
                return;
            }
        }
        if let Some(astray) = self.order.take(at, &found.header) {
            self.over = true;
            self.fold = None;
            return self.findings.damage(file, Some(at), astray.text);
        }
        if found.header.next_offset() <= self.covered.0 {
            return;
        }
        if let Err(why) = self.apply(found) {
            self.lost(file, Some(at), &why);
        }
    }

    /// Folds a batch in; why it does not fit.
    fn apply(&mut self, found: &Found) -> Result<(), String> {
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
            applied.map_err(|unfit| unfit.to_string())?;
        }
        Ok(())
    }

    fn judge_voters(&mut self, meta: Option<&MetaProperties>) {
        let ([only], Some(meta)) = (self.voters.voters.as_slice(), meta) else {
            return;
        };
        if only.id != meta.node_id || only.directory_id != meta.directory_id {
            let text = format!(
                "the one voter of the metadata is node {} with directory {}, and this is node {} with directory {}: it could never lead; restore the meta.properties that belongs here",
                only.id, only.directory_id, meta.node_id, meta.directory_id
            );
            self.findings.damage("meta.properties", None, text);
        }
    }
}

fn ids(names: &[String]) -> impl Iterator<Item = SnapshotId> {
    names.iter().filter_map(|name| SnapshotId::parse(name))
}

/// Where whole batches of a second epoch begin behind a place that is no good batch: each life begins one epoch, once all before it is
/// durable, so that a later one had found the place in order. (A crash may leave any part of what its own life wrote.)
fn later_epoch(bytes: &[u8], at: usize, end: i64) -> Option<usize> {
    let mut first = None;
    (at + 1..bytes.len()).find(|place| {
        let epoch = epoch_at(&bytes[*place..], end);
        epoch.is_some_and(|epoch| epoch > *first.get_or_insert(epoch))
    })
}

/// The epoch of the whole batch that begins here, at `end` or later.
fn epoch_at(bytes: &[u8], end: i64) -> Option<i32> {
    let header = Header::parse(bytes).ok()?;
    let bytes = bytes.get(..header.size())?;
    let whole = header.base_offset >= end && Batch::parse(bytes).is_ok_and(|it| it.crc_is_right());
    whole.then_some(header.partition_leader_epoch)
}

/// What the next start does with a batch whose checksum tells its length.
pub const RIGHTED: &str = "the next start puts that right, and nothing is lost";

/// What the next start does with the end of a log that a crash left.
pub const CUT: &str =
    "what lies here is no whole batch: a crash left it, and the next start cuts it off";
