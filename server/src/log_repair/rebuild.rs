//! Voters with empty disks do not vote, so a cluster that has lost most of them waits forever.
//! `ottla log repair --from` gives such a voter a survivor's metadata log, and its former identity.
//!
//! Invariants:
//! - Same history: the files are copied unchanged, so the survivors recognize the log, and an
//!   election decides about its uncommitted records.
//! - Identity last: [`REBUILDING`] replaces `meta.properties` during the copy. No node starts on a
//!   part of the log, and the next run knows that it may start over.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::path::Path;

use ottla_broker::{MetaProperties, clean_shutdown};
use ottla_machine::{NodeId, Offset};
use ottla_protocol::Uuid;
use ottla_quorum::{PROMISE_FILE, QuorumState};
use ottla_runtime::node::Failure;
use ottla_shard::DirectoryName;

use super::identity::{random_id, voter_directory};
use super::{Locked, confirm, extent, failed, files, print, read_log};
use crate::arguments::Repair;
use crate::data_directory::{
    BOOTSTRAP, META, METADATA_DIR, REBUILDING, list_unused, names, read_identity,
};
use crate::metadata_log::MetadataLog;

/// The entries of a new volume, and of a node that waits for its cluster id.
const UNFORMATTED: [&str; 4] = ["lost+found", ".lock", BOOTSTRAP, METADATA_DIR];
const LOSS: &str = "Changes that the survivor has not received are lost. All nodes must be stopped, and all lost voters rebuilt from the same survivor. Never start this voter on its old disk again.";
const REPAIR_NEXT: &str = "The copy is corrupt too. Run `ottla log repair` on it, and rebuild any other lost voter from the result.";

/// Runs the command, and returns whether the directory has an intact metadata log afterwards.
pub fn rebuild(survivor: &Path, flags: &Repair, out: &mut impl Write) -> Result<bool, Failure> {
    let [dir] = flags.dirs.as_slice() else {
        let text = "with --from, pass only the directory that gets the metadata log";
        return Err(Failure::Misuse(text.to_owned()));
    };
    let node = NodeId(flags.node_id.expect("--from requires --node-id"));
    let (meta, log) = read_survivor(survivor, node)?;
    let is_intact = log.errors().next().is_none();
    let shown = dir.display();
    if is_copy(dir, &meta, &log) {
        let text = format!("{shown} already has the survivor's metadata log: nothing to copy");
        return print(&[text], out).map(|()| is_intact);
    }
    check_empty(dir)?;
    let mut lines: Vec<String> = log.errors().map(ToString::to_string).collect();
    lines.extend(is_intact.then(|| format!("The survivor's metadata is {}.", extent(&log))));
    lines.push(format!(
        "{shown} becomes voter {node} of cluster {}. {LOSS}",
        meta.cluster_id
    ));
    if !confirm(lines, true, flags, out)? {
        return Ok(false);
    }
    let dir = &std::path::absolute(dir).map_err(failed(dir))?;
    if !dir.exists() {
        files::create_dir(dir).map_err(failed(dir))?;
    }
    let _lock = Locked::take(dir, flags)?;
    clear(dir).map_err(failed(dir))?;
    copy_log(survivor, &log, dir).map_err(failed(dir))?;
    files::write_identity(dir, REBUILDING, &meta.print()).map_err(failed(dir))?;
    let mut done = vec![format!("Rebuilt voter {node} in {shown}.")];
    done.extend((!is_intact).then(|| REPAIR_NEXT.to_owned()));
    print(&done, out).map(|()| is_intact)
}

/// Whether a rebuild of this directory has started, and has not ended.
pub fn is_interrupted(dir: &Path) -> bool {
    dir.join(REBUILDING).exists() && !dir.join(META).exists()
}

/// Returns the identity for the voter `node`, and the survivor's log.
fn read_survivor(survivor: &Path, node: NodeId) -> Result<(MetaProperties, MetadataLog), Failure> {
    let shown = survivor.display();
    let unusable = |why: String| Failure::Misuse(format!("cannot rebuild from {shown}: {why}"));
    list_unused(survivor).map_err(Failure::Misuse)?;
    let own = read_identity(survivor).map_err(|why| unusable(format!("{META}: {why}")))?;
    let log = read_log(survivor, Some(&own))?;
    if log.end == Offset(0) || !survivor.join(METADATA_DIR).is_dir() {
        let why = format!("it has no metadata: pass a survivor's directory with {METADATA_DIR}");
        return Err(unusable(why));
    }
    if own.node_id == node {
        let why = format!("it is node {node} itself: pass the id of a lost voter with --node-id");
        return Err(unusable(why));
    }
    let mut voters: Vec<NodeId> = log.replay.voters.voters.iter().map(|it| it.id).collect();
    if voters.is_empty() {
        // The log does not list static voters. They register, except at an old metadata.version.
        voters.extend(log.replay.image().controllers().map(|it| it.id));
    }
    if !voters.is_empty() && !voters.contains(&node) {
        let voters: Vec<String> = voters.iter().map(ToString::to_string).collect();
        let why = format!("its voters are {}, not {node}", voters.join(", "));
        return Err(unusable(why));
    }
    let meta = MetaProperties {
        cluster_id: own.cluster_id,
        node_id: node,
        directory_id: lost_directory(&log, node).map_or_else(random_id, Ok)?,
    };
    Ok((meta, log))
}

/// The id of the lost directory. With another id, the node's replicas would count as lost, and one
/// that is elected as the last in its ISR would not fetch the survivors' records.
fn lost_directory(log: &MetadataLog, node: NodeId) -> Option<Uuid> {
    let registered = match log.replay.image().broker(node).map(|it| &it.dirs[..]) {
        Some([only]) => Some(*only),
        // Some of several directories may still exist.
        _ => None,
    };
    voter_directory(log, node).or(registered)
}

/// Whether an earlier run has rebuilt this voter from the same log.
fn is_copy(dir: &Path, meta: &MetaProperties, log: &MetadataLog) -> bool {
    let Ok(own) = read_identity(dir) else {
        return false;
    };
    let is_voter = own.node_id == meta.node_id
        && lost_directory(log, own.node_id).is_none_or(|id| id == own.directory_id);
    let is_same = |it: MetadataLog| (it.epoch, it.end, &it.lost) == (log.epoch, log.end, &log.lost);
    is_voter && own.cluster_id == meta.cluster_id && read_log(dir, Some(&own)).is_ok_and(is_same)
}

/// Accepts a directory that a node has formatted, because it was probably started on its new disk.
fn check_empty(dir: &Path) -> Result<(), Failure> {
    let entries = match names(dir) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        entries => entries.map_err(failed(dir))?,
    };
    let is_formatted = dir.join(META).exists() || is_interrupted(dir);
    if is_formatted {
        list_unused(dir).map_err(Failure::Misuse)?;
    }
    let is_data = |name: &&String| match DirectoryName::of(name) {
        _ if UNFORMATTED.contains(&name.as_str()) => false,
        _ if !is_formatted => true,
        DirectoryName::Journal => false,
        _ => !dir.join(name).is_file(),
    };
    let found = match entries.iter().find(is_data) {
        Some(name) => name,
        None if is_interrupted(dir) || read_log(dir, None)?.end == Offset(0) => return Ok(()),
        None => METADATA_DIR,
    };
    Err(Failure::Misuse(format!(
        "{} holds data, such as {found}: rebuild the voter in an empty directory",
        dir.display()
    )))
}

/// Marks the directory, and removes the files that describe its empty or incomplete log.
fn clear(dir: &Path) -> io::Result<()> {
    match fs::rename(dir.join(META), dir.join(REBUILDING)) {
        Err(error) if error.kind() == ErrorKind::NotFound => {
            files::create_file(&dir.join(REBUILDING), io::empty())?;
        }
        result => result?,
    }
    files::sync(dir)?;
    files::remove_if_present(&dir.join(PROMISE_FILE))?;
    // With this marker, a survivor's torn tail would count as corruption.
    files::remove_if_present(&dir.join(clean_shutdown::FILE))?;
    let log_dir = dir.join(METADATA_DIR);
    if !log_dir.exists() {
        files::create_dir(&log_dir)?;
    }
    let mut old = names(&log_dir)?.into_iter().map(|name| log_dir.join(name));
    old.try_for_each(|path| match path.is_dir() {
        true => Ok(()),
        false => fs::remove_file(path),
    })
}

fn copy_log(survivor: &Path, log: &MetadataLog, dir: &Path) -> io::Result<()> {
    // A corrupt state, or that of a node that is catching up, would keep the copy from voting.
    let skips_state = !matches!(log.evidence.state, Ok(Some(state)) if !state.catching_up);
    let mut copied = names(&survivor.join(METADATA_DIR))?;
    copied.retain(|name| !(skips_state && name == QuorumState::FILE));
    let copied = copied.iter().map(|name| Path::new(METADATA_DIR).join(name));
    for path in copied.chain([BOOTSTRAP.into()]) {
        if survivor.join(&path).is_file() {
            files::create_file(&dir.join(&path), File::open(survivor.join(&path))?)?;
        }
    }
    files::sync(&dir.join(METADATA_DIR))?;
    files::sync(dir)
}
