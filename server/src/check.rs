//! `ottla check`: summarizes the data directories of a stopped Ottla or Kafka node and reports
//! corruption. It changes nothing, not even the lock file.
//!
//! An *error* is lost or corrupt data that was durable, or anything that would keep Ottla or Kafka
//! from starting. A *note* is a crash leftover that the next start repairs without losing durable
//! data.

mod findings;
mod indexes;
mod inventory;
mod journal;
mod metadata;
mod offset_order;
mod partition;

use std::fs;
use std::io::{self, Write};
use std::path::Path;

use bytes::Bytes;
use ottla_broker::{MetaProperties, clean_shutdown};
use ottla_log::checkpoint::{Offsets, parse_offsets};
use ottla_log::files::FileName;
use ottla_metadata::{Image, Resource};
use ottla_protocol::Uuid;
use ottla_protocol::messages::MetadataRecord;
use ottla_quorum::Snapshot;
use ottla_shard::DirectoryName;

use findings::Findings;
use ottla_runtime::node::Failure;
use partition::Expected;

const META: &str = "meta.properties";
const BOOTSTRAP: &str = "bootstrap.checkpoint";
const RECOVERY: &str = "recovery-point-offset-checkpoint";
const LOG_START: &str = "log-start-offset-checkpoint";
/// The offset checkpoints of a log directory, and the consequence of removing each.
const CHECKPOINTS: [(&str, &str); 5] = [
    (RECOVERY, "the next start then recovers all segments"),
    (
        "replication-offset-checkpoint",
        "a single node does not need it",
    ),
    (
        LOG_START,
        "deleted records then reappear, so prefer restoring it from a backup",
    ),
    (
        "cleaner-offset-checkpoint",
        "compaction then starts from the beginning",
    ),
    (
        "remote-deletion-checkpoint",
        "objects of deleted topics may then stay in the store",
    ),
];

/// Checks the log directories of a node and returns whether they are free of errors. A path that is
/// in use or is not a data directory is a usage error.
pub fn check(paths: &[impl AsRef<Path>], out: &mut impl Write) -> Result<bool, Failure> {
    let mut dirs = Vec::new();
    for dir in paths.iter().map(AsRef::as_ref) {
        let entries = list_unused_dir(dir).map_err(Failure::Misuse)?;
        dirs.push((dir, entries));
    }
    // The metadata is needed to check the other directories, so its directory goes first.
    dirs.sort_by_key(|(dir, _)| !dir.join(metadata::DIR).is_dir());
    match check_all(&dirs, out) {
        // The reader has closed the pipe, as `head` does.
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(false),
        result => result
            .map_err(|error| Failure::Broken(format!("cannot write to standard output: {error}"))),
    }
}

/// Lists a data directory. Fails if it is in use or is not a data directory.
fn list_unused_dir(dir: &Path) -> Result<Vec<String>, String> {
    let shown = dir.display();
    let entries = names(dir).map_err(|error| format!("cannot read {shown}: {error}"))?;
    match ottla_io::held(dir) {
        Ok(None) => {}
        Ok(Some(by)) => {
            let by = ottla_io::LockError::Held(by);
            return Err(format!("{shown} is {by}: stop that node first"));
        }
        Err(error) => return Err(format!("cannot check the lock of {shown}: {error}")),
    }
    let has = |name: &str| entries.iter().any(|entry| entry == name);
    if !has(META) && !has(metadata::DIR) {
        return Err(format!(
            "{shown} is not a data directory: it has neither {META} nor {}",
            metadata::DIR
        ));
    }
    Ok(entries)
}

fn check_all(dirs: &[(&Path, Vec<String>)], out: &mut impl Write) -> io::Result<bool> {
    let read = |(dir, _): &(&Path, _)| fs::read(dir.join(META)).ok();
    let parsed = dirs.iter().filter_map(read);
    let metas = parsed.filter_map(|bytes| MetaProperties::parse(&bytes).ok());
    let ids: Vec<Uuid> = metas.map(|meta| meta.directory_id).collect();
    let are_all_clean = (dirs.iter()).all(|(dir, _)| dir.join(clean_shutdown::FILE).exists());
    let (mut image, mut is_intact) = (None, true);
    for (at, (dir, entries)) in dirs.iter().enumerate() {
        is_intact &= check_dir(
            (dir, entries),
            at == 0,
            are_all_clean,
            &ids,
            &mut image,
            out,
        )?;
    }
    Ok(is_intact)
}

const REPAIRED_BY_PEERS: &str = "In a cluster, start the node before you use a backup: it fetches corrupt and missing replicas and metadata from the other nodes.";
const UNKNOWN_DIRECTORY: &str =
    "not a partition directory, so Kafka cannot start with it; move it elsewhere";
const FUTURE_REPLICA: &str = "future replica of an unfinished move between log directories; the next start restarts the move";

/// Checks one log directory. The first one also holds the metadata log.
fn check_dir(
    (dir, entries): (&Path, &[String]),
    first: bool,
    are_all_clean: bool,
    ids: &[Uuid],
    image: &mut Option<Image>,
    out: &mut impl Write,
) -> io::Result<bool> {
    let mut findings = Findings::default();
    let meta = check_meta_properties(dir, &mut findings);
    let marker = fs::read(dir.join(clean_shutdown::FILE)).ok();
    if first {
        *image = metadata::check(dir, entries, meta.as_ref(), marker.is_some(), &mut findings);
    }
    let image = image.as_ref();
    check_bootstrap(dir, &mut findings);
    writeln!(out, "{}", summary(dir, &meta, marker.as_deref(), image))?;
    let [recovery_points, _, log_starts, ..] =
        CHECKPOINTS.map(|(file, without)| check_checkpoint(dir, file, without, &mut findings));
    let listed = inventory::read(dir, &mut findings);
    let mut partitions = 0;
    for name in entries {
        if !dir.join(name).is_dir() {
            continue;
        }
        match DirectoryName::of(name) {
            DirectoryName::Metadata | DirectoryName::Deleted => {}
            DirectoryName::Journal => journal::check(dir, are_all_clean, &mut findings),
            DirectoryName::Stray => findings.note(name, None, "stray partition; it is not served"),
            DirectoryName::Future => findings.note(name, None, FUTURE_REPLICA),
            DirectoryName::Unknown => findings.error(name, None, UNKNOWN_DIRECTORY),
            DirectoryName::Partition(topic, index) => {
                let key = (topic.to_owned(), index as i32);
                let known = Expected {
                    clean: marker.is_some(),
                    compact: image.is_none_or(|image| is_compact(image, topic)),
                    recovery_point: recovery_points.get(&key).copied().unwrap_or(0),
                    log_start: log_starts.get(&key).copied(),
                };
                let topic_id = image.map(|image| image.topic_named(topic).map(|topic| topic.id.0));
                let errors = findings.error_count();
                let line = partition::check(dir, name, known, topic_id, &mut findings);
                if findings.error_count() == errors {
                    inventory::check(dir, &key, &listed, &mut findings);
                }
                writeln!(out, "{line}")?;
                partitions += 1;
            }
        }
    }
    if let (Some(image), Some(meta)) = (image, &meta) {
        let had_records = |key: &(String, i32)| {
            let point = recovery_points.get(key).copied().unwrap_or(0);
            point > log_starts.get(key).copied().unwrap_or(0)
        };
        let missing = find_missing_partitions(dir, image, meta, had_records, &mut findings);
        if first {
            report_unlisted_dirs(&missing, ids, &mut findings);
        }
    }
    print_result(&findings, partitions, image, out)?;
    Ok(findings.error_count() == 0)
}

/// Prints the findings and the last line.
fn print_result(
    findings: &Findings,
    partitions: usize,
    image: Option<&Image>,
    out: &mut impl Write,
) -> io::Result<()> {
    findings.print(out)?;
    let may_have_peers = image.is_none_or(|it| it.brokers().count() > 1);
    if findings.error_count() > 0 && may_have_peers {
        writeln!(out, "{REPAIRED_BY_PEERS}")?;
    }
    let word = ["partitions", "partition"][usize::from(partitions == 1)];
    match findings.error_count() {
        0 => writeln!(out, "{partitions} {word}, no errors")?,
        1 => writeln!(out, "{partitions} {word}, 1 error")?,
        many => writeln!(out, "{partitions} {word}, {many} errors")?,
    }
    out.flush()
}

/// The first line: the directory's node and cluster, and how the node stopped.
fn summary(
    dir: &Path,
    meta: &Option<MetaProperties>,
    marker: Option<&[u8]>,
    image: Option<&Image>,
) -> String {
    let mut line = format!("{}: ", dir.display());
    match meta {
        Some(meta) => line += &format!("node {} of cluster {}", meta.node_id, meta.cluster_id),
        None => line += "unknown node",
    }
    if let Some(image) = image {
        let level = image.feature("metadata.version");
        line += &format!(", metadata.version {level}");
    }
    line += match marker {
        Some(_) => ", stopped cleanly",
        None => ", not stopped cleanly",
    };
    if let Some(epoch) = marker.and_then(clean_shutdown::parse) {
        line += &format!(" in broker epoch {epoch}");
    }
    line
}

fn check_meta_properties(dir: &Path, findings: &mut Findings) -> Option<MetaProperties> {
    let text = match fs::read(dir.join(META)).map(|bytes| MetaProperties::parse(&bytes)) {
        Ok(Ok(meta)) => return Some(meta),
        Ok(Err(why)) => format!("{why}; restore the file from a backup"),
        Err(error) => format!("{error}; restore the file from a backup"),
    };
    findings.error(META, None, text);
    None
}

/// `bootstrap.checkpoint` is obsolete once the metadata log has records, but Kafka cannot start if
/// it is unreadable.
fn check_bootstrap(dir: &Path, findings: &mut Findings) {
    let Ok(bytes) = fs::read(dir.join(BOOTSTRAP)) else {
        return;
    };
    let is_version = |value: &Bytes| {
        matches!(
            MetadataRecord::decode(value),
            Ok(MetadataRecord::FeatureLevel(level)) if level.name == "metadata.version"
        )
    };
    let text = match Snapshot::parse(&Bytes::from(bytes)) {
        Ok(snapshot) if snapshot.values.iter().any(is_version) => return,
        Ok(_) => "the file has no metadata.version record".to_owned(),
        Err(why) => format!("the file {why}"),
    };
    let advice = "Kafka cannot start with this file, which is no longer needed; remove it";
    findings.error(BOOTSTRAP, None, format!("{text}: {advice}"));
}

fn check_checkpoint(dir: &Path, file: &str, without: &str, findings: &mut Findings) -> Offsets {
    let Ok(bytes) = fs::read(dir.join(file)) else {
        return Offsets::new();
    };
    parse_offsets(&bytes).unwrap_or_else(|why| {
        let text = format!("{why}: Kafka cannot start with this file; remove it ({without})");
        findings.error(file, None, text);
        Offsets::new()
    })
}

fn is_compact(image: &Image, topic: &str) -> bool {
    let config = image.config(&Resource::topic(topic));
    let policy = config.and_then(|config| config.get("cleanup.policy"));
    policy.is_some_and(|policy| policy.contains("compact"))
}

/// Reports assigned partitions that had durable records here but have no directory. Returns the
/// absent partitions that are assigned to another log directory, with that directory's id.
fn find_missing_partitions(
    dir: &Path,
    image: &Image,
    meta: &MetaProperties,
    had_records: impl Fn(&(String, i32)) -> bool,
    findings: &mut Findings,
) -> Vec<(String, Uuid)> {
    let mut elsewhere = Vec::new();
    for topic in image.topics() {
        for (index, partition) in topic.partitions.iter().enumerate() {
            let name = format!("{}-{index}", topic.name);
            let replica = |node| partition.replicas.iter().position(|it| *it == node);
            let Some(replica) = replica(meta.node_id).filter(|_| !dir.join(&name).is_dir()) else {
                continue;
            };
            let assigned = partition.directories.get(replica).copied();
            let assigned = assigned.filter(|id| !id.is_reserved() && *id != meta.directory_id);
            if had_records(&(topic.name.to_string(), index as i32)) {
                let text = "the partition had records but its directory is missing: Kafka would recreate it empty; restore it from a backup";
                findings.error(name, None, text);
            } else if let Some(dir) = assigned {
                elsewhere.push((name, dir));
            }
        }
    }
    elsewhere
}

/// Reports partitions that are assigned to a log directory that was not checked.
fn report_unlisted_dirs(missing: &[(String, Uuid)], ids: &[Uuid], findings: &mut Findings) {
    let elsewhere = missing.iter().filter(|(_, dir)| !ids.contains(dir));
    let names: Vec<&String> = elsewhere.map(|(name, _)| name).collect();
    if let Some(first) = names.first() {
        let text = format!(
            "{} partitions, including {first}, are in another log directory of this node: pass all of log.dirs to both check and serve",
            names.len()
        );
        findings.error(metadata::DIR, None, text);
    }
}

/// The names in a directory, in order.
fn names(dir: &Path) -> io::Result<Vec<String>> {
    let mut names = Vec::new();
    for entry in fs::read_dir(dir)? {
        names.push(entry?.file_name().to_string_lossy().into_owned());
    }
    names.sort_unstable();
    Ok(names)
}

/// The base offsets of the segments among these files, in order.
fn segments(names: &[String]) -> Vec<i64> {
    let base = |name: &String| match FileName::of(name) {
        FileName::Segment(base) => Some(base),
        _ => None,
    };
    let mut bases: Vec<i64> = names.iter().filter_map(base).collect();
    bases.sort_unstable();
    bases
}

/// The offset of the newest producer snapshot. A clean shutdown writes one at the log end offset.
fn newest_snapshot(names: &[String]) -> Option<i64> {
    let offset = |name: &String| match FileName::of(name) {
        FileName::Snapshot(offset) => Some(offset),
        _ => None,
    };
    names.iter().filter_map(offset).max()
}
