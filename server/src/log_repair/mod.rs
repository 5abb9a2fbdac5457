//! `ottla log repair`: replaces the corrupt metadata log of a stopped node with one snapshot of
//! every record that is left. `MetadataLog` finds those, `topics` adds what the partition
//! directories show, and `files` stores the result. `identity` first restores a lost
//! `meta.properties`. With `--from`, `rebuild` copies another node's log instead.
//!
//! Invariants:
//! - Explicit loss: without `--accept-loss`, a repair drops no record, and does not overrule other
//!   voters.
//! - No reused offset: the snapshot ends at or after every offset that a file calls durable. The
//!   promise and the checkpoints therefore stay valid, and are not changed.

mod files;
mod identity;
mod rebuild;
mod topics;

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

use ottla_broker::MetaProperties;
use ottla_io::Lock;
use ottla_machine::{LeaderEpoch, Offset};
use ottla_metadata::levels::METADATA_VERSION;
use ottla_quorum::{KRAFT_VERSION, PROMISE_FILE, Snapshot, SnapshotId, Voter, VoterEndpoint};
use ottla_runtime::node::Failure;

use crate::arguments::Repair;
use crate::data_directory::{BOOTSTRAP, META, METADATA_DIR, list_unused, read_bootstrap};
use crate::metadata_log::{MetadataLog, Severity};

/// The kinds of skipped records that are listed.
const SHOWN_KINDS: usize = 20;

const HAS_PEERS: &str = "This node is not the only voter. Start it instead: it fetches the metadata from the others and loses nothing. Only if no voter can be elected, stop all nodes and repair the one controller that is intact up to the highest offset.";
const HAS_BROKERS: &str = "The other nodes of this cluster have copies of the metadata log, which may be intact. They can delete their replicas of a topic that is lost here, so back them up first.";
const CHECK_AFTERWARDS: &str = "A lost record may have changed a config, a user or an ACL, or deleted a topic. Check those after the start.";

/// A log directory and its identity.
struct LogDir {
    path: PathBuf,
    meta: MetaProperties,
    /// Whether `meta` has yet to replace a missing or corrupt file.
    is_restored: bool,
}

/// The lock of a log directory. It leaves no new lock file behind.
struct Locked(Option<Lock>);

impl Locked {
    /// A dry run takes no lock, because that writes a file.
    fn take(path: &Path, flags: &Repair) -> Result<Locked, Failure> {
        let lock = (!flags.dry_run).then(|| ottla_io::lock(path)).transpose();
        let failed = |error| Failure::Misuse(format!("cannot lock {}: {error}", path.display()));
        lock.map(Locked).map_err(failed)
    }
}

impl Drop for Locked {
    fn drop(&mut self) {
        if let Some(lock) = self.0.take() {
            lock.withdraw();
        }
    }
}

/// Runs the command, and returns whether the metadata is intact afterwards.
pub fn repair(flags: &Repair, out: &mut impl Write) -> Result<bool, Failure> {
    if let Some(survivor) = &flags.from {
        return rebuild::rebuild(survivor, flags, out);
    }
    let paths = order_dirs(&flags.dirs).map_err(Failure::Misuse)?;
    let locks = paths.iter().map(|path| Locked::take(path, flags));
    let _locks: Vec<Locked> = locks.collect::<Result<_, _>>()?;
    let mut lines = Vec::new();
    let (dirs, loses_cluster_id) = identity::identify(&paths, flags, &mut lines)?;
    let mut log = read_log(&dirs[0].path, Some(&dirs[0].meta))?;
    let is_obsolete = |dir: &&Path| matches!(read_bootstrap(dir), Some(Err(_)));
    let obsolete: Vec<&Path> = paths.iter().copied().filter(is_obsolete).collect();
    let is_corrupt = log.errors().next().is_some();
    lines.extend(log.errors().map(ToString::to_string));
    for dir in &obsolete {
        let file = dir.join(BOOTSTRAP);
        lines.push(format!("{}: corrupt, and no longer needed", file.display()));
    }
    if lines.is_empty() {
        let shown = paths[0].join(METADATA_DIR);
        let text = format!("{} is {}: nothing to repair", shown.display(), extent(&log));
        return print(&[text], out).map(|()| true);
    }
    let loses_records = is_corrupt && (log.has_peers() || !log.lost.is_empty());
    if is_corrupt {
        plan(&mut log, &dirs, &mut lines).map_err(Failure::Broken)?;
    }
    if !confirm(lines, loses_records || loses_cluster_id, flags, out)? {
        return Ok(false);
    }
    let done = store(is_corrupt.then_some(&log), &dirs, &obsolete)?;
    print(&done, out).map(|()| true)
}

/// Prints the plan, and returns whether the flags allow it to be carried out.
fn confirm(
    mut lines: Vec<String>,
    needs_consent: bool,
    flags: &Repair,
    out: &mut impl Write,
) -> Result<bool, Failure> {
    let is_stopped = flags.dry_run || needs_consent && !flags.accept_loss;
    lines.extend(is_stopped.then(|| {
        let next = match (needs_consent, flags.dry_run) {
            (true, true) => "with --accept-loss and without --dry-run",
            (true, false) => "with --accept-loss",
            (false, _) => "without --dry-run",
        };
        format!("Nothing was changed. To repair the log, run this command {next}.")
    }));
    print(&lines, out).map(|()| !is_stopped)
}

fn read_log(root: &Path, meta: Option<&MetaProperties>) -> Result<MetadataLog, Failure> {
    MetadataLog::read(root, meta)
        .map_err(|error| Failure::Broken(format!("cannot read the metadata log: {error}")))
}

/// The position by which an operator compares intact logs. The epoch counts first, as in an
/// election: a deposed leader may have a longer log that was never committed.
fn extent(log: &MetadataLog) -> String {
    format!("intact up to offset {} in epoch {}", log.end, log.epoch)
}

/// Checks that the directories are unused. The one with the metadata log comes first.
fn order_dirs(dirs: &[PathBuf]) -> Result<Vec<&Path>, String> {
    let mut dirs: Vec<&Path> = dirs.iter().map(PathBuf::as_path).collect();
    for dir in &dirs {
        list_unused(dir)?;
        if rebuild::is_interrupted(dir) {
            let shown = dir.display();
            return Err(format!(
                "the rebuild of {shown} was interrupted: run the command with --from again"
            ));
        }
    }
    let signs = [METADATA_DIR, PROMISE_FILE, BOOTSTRAP];
    let rank = |dir: &Path| signs.iter().position(|it| dir.join(it).exists());
    dirs.sort_by_key(|dir| rank(dir).unwrap_or(signs.len()));
    let first = dirs.first().filter(|dir| rank(dir).is_some());
    let metadata =
        first.ok_or("no directory has a metadata log: pass all log directories of the node")?;
    let metadata = metadata.join(METADATA_DIR);
    if metadata.is_symlink() && !metadata.exists() {
        let shown = metadata.display();
        return Err(format!(
            "{shown} is a symbolic link whose target is missing: mount the target"
        ));
    }
    Ok(dirs)
}

/// Completes the replayed state, and describes the repair.
fn plan(log: &mut MetadataLog, dirs: &[LogDir], lines: &mut Vec<String>) -> Result<(), String> {
    let meta = &dirs[0].meta;
    list_skipped(log, lines);
    let intact_to = log.lost.first().map_or(log.end, |it| it.start);
    let lost: i64 = log.lost.iter().map(|it| it.end.0 - it.start.0).sum();
    let image = log.replay.image();
    let has_brokers = image.brokers().any(|it| it.id != meta.node_id);
    if 0 < lost && image.feature(METADATA_VERSION) == 0 {
        return Err(format!(
            "neither the metadata log nor {BOOTSTRAP} has the cluster's metadata.version: restore the directory from a backup"
        ));
    }
    if log.replay.has_bootstrapped {
        lines.push(format!(
            "restored: the features and the initial users, from {BOOTSTRAP}"
        ));
    }
    if 0 < lost {
        let is_alone = !has_brokers && !log.has_peers();
        let dirs: Vec<_> = dirs.iter().map(|it| (&*it.path, &it.meta)).collect();
        topics::restore(&mut log.replay, &dirs, lost, is_alone, lines)?;
    }
    restore_voter(log, meta);
    let topics = log.replay.image().topic_count();
    let word = ["topics", "topic"][usize::from(topics == 1)];
    let loss = match lost {
        0 => "nothing".to_owned(),
        1 => "1 metadata record".to_owned(),
        _ => format!("{lost} metadata records"),
    };
    lines.push(format!(
        "The metadata is intact up to offset {intact_to} of {}. The repair keeps {topics} {word}, and loses {loss}.",
        log.end
    ));
    lines.extend((0 < lost).then(|| CHECK_AFTERWARDS.to_owned()));
    lines.extend((0 < lost && has_brokers).then(|| HAS_BROKERS.to_owned()));
    lines.extend(log.has_peers().then(|| HAS_PEERS.to_owned()));
    Ok(())
}

/// Lists the intact records that depend on lost ones. Equal errors share a line.
fn list_skipped(log: &MetadataLog, lines: &mut Vec<String>) {
    let mut kinds: BTreeMap<&str, (Offset, usize)> = BTreeMap::new();
    for record in &log.replay.skipped {
        kinds.entry(&record.text).or_insert((record.offset, 0)).1 += 1;
    }
    let mut kinds: Vec<_> = kinds.into_iter().collect();
    kinds.sort_by_key(|(_, (first, _))| *first);
    for (text, (first, count)) in kinds.iter().take(SHOWN_KINDS) {
        lines.push(format!("skipped: from offset {first}, {count} x {text}"));
    }
    let others: usize = kinds.iter().skip(SHOWN_KINDS).map(|(_, it)| it.1).sum();
    lines.extend((0 < others).then(|| format!("skipped: {others} more records")));
}

/// Makes the only controller a voter again, if the records that said so are lost.
fn restore_voter(log: &mut MetadataLog, meta: &MetaProperties) {
    if log.replay.voters.voters.is_empty() && !log.evidence.is_static && !log.has_peers() {
        // The node replaces the endpoint with its own when it becomes leader.
        let endpoint = VoterEndpoint {
            name: "CONTROLLER".to_owned(),
            host: "localhost".to_owned(),
            port: 0,
        };
        log.replay.voters.voters.push(Voter {
            id: meta.node_id,
            directory_id: meta.directory_id,
            endpoints: vec![endpoint],
        });
    }
    if !log.replay.voters.voters.is_empty() {
        log.replay.voters.kraft_version = KRAFT_VERSION;
    }
}

/// The name of the new snapshot. If its state may differ from that of another node at the same
/// offset, it gets a later offset and epoch, so that the other nodes fetch it. The node id keeps
/// two repaired voters from taking each other's snapshot for their own.
fn snapshot_id(log: &MetadataLog, meta: &MetaProperties) -> SnapshotId {
    let (end, epoch) = (log.end, log.epoch);
    if !log.has_peers() && log.errors().all(|it| it.severity != Severity::Lost) {
        return SnapshotId { end, epoch };
    }
    let latest = log
        .evidence
        .latest_epoch()
        .map_or(epoch, |it| it.max(epoch));
    let node = if log.has_peers() { meta.node_id.0 } else { 0 };
    SnapshotId {
        end: end.plus(1 + i64::from(node)),
        epoch: LeaderEpoch(latest.0.saturating_add(1)),
    }
}

fn is_voter(log: &MetadataLog, meta: &MetaProperties) -> bool {
    let voters = &log.replay.voters.voters;
    let mut controllers = log.replay.image().controllers();
    match voters.is_empty() {
        true => log.evidence.promise.is_some() || controllers.any(|it| it.id == meta.node_id),
        false => voters.iter().any(|it| it.id == meta.node_id),
    }
}

/// Changes the files, and returns the last lines of the output.
fn store(
    log: Option<&MetadataLog>,
    dirs: &[LogDir],
    obsolete: &[&Path],
) -> Result<Vec<String>, Failure> {
    let mut done = Vec::new();
    for dir in dirs.iter().filter(|it| it.is_restored) {
        files::replace_identity(&dir.path, &dir.meta).map_err(failed(&dir.path))?;
        done.push(format!("Restored {}.", dir.path.join(META).display()));
    }
    let dir = &dirs[0];
    if log.is_some_and(|log| log.has_peers() && !is_voter(log, &dir.meta)) {
        let text =
            "this node is not a voter: start it, and it fetches the metadata from the controllers";
        return Err(Failure::Misuse(text.to_owned()));
    }
    for dir in obsolete {
        files::set_bootstrap_aside(dir).map_err(failed(dir))?;
        done.push(format!("Renamed the file to {BOOTSTRAP}.corrupt."));
    }
    let Some(log) = log else {
        return Ok(done);
    };
    let snapshot = Snapshot {
        voters: log.replay.voters.clone(),
        values: log.replay.image().records().slice(usize::MAX, usize::MAX),
    };
    // A node with peers replaces this file itself, and remembers that it may have voted.
    let drops_state = log.evidence.state.is_err() && !log.has_peers();
    let id = snapshot_id(log, &dir.meta);
    let copy = files::replace_log(&dir.path, id, &snapshot, drops_state);
    done.push(format!(
        "Repaired the metadata log. The previous files are in {}.",
        copy.map_err(failed(&dir.path))?.display()
    ));
    Ok(done)
}

fn failed(dir: &Path) -> impl Fn(io::Error) -> Failure {
    move |error| {
        let shown = dir.display();
        Failure::Broken(format!(
            "cannot repair {shown}: {error}; fix that, and run the command again"
        ))
    }
}

fn now_ms() -> i64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    now.map_or(0, |it| it.as_millis() as i64)
}

fn print(lines: &[String], out: &mut impl Write) -> Result<(), Failure> {
    let printed = lines.iter().try_for_each(|line| writeln!(out, "{line}"));
    let printed = printed.and_then(|()| out.flush());
    printed.map_err(|error| Failure::Broken(format!("cannot write to standard output: {error}")))
}
