//! `ottla check`: summarizes the data directories of a stopped Ottla or Kafka node and reports
//! corruption. It changes nothing, not even the lock file.
//!
//! An *error* is lost or corrupt data that was durable, or anything that would keep Ottla or Kafka
//! from starting. A *note* is a crash leftover that the next start repairs without losing durable
//! data.

mod batches;
mod findings;
mod indexes;
mod inventory;
mod journal;
mod metadata;
mod partition;

use std::fs;
use std::io::{self, Write};
use std::path::Path;

use ottla_broker::{MetaProperties, clean_shutdown};
use ottla_log::checkpoint::parse_partition_metadata;
use ottla_machine::Offset;
use ottla_metadata::{Image, Resource};
use ottla_protocol::Uuid;
use ottla_runtime::node::Failure;
use ottla_shard::DirectoryName;

use crate::data_directory::{
    BOOTSTRAP, META, METADATA_DIR, list_unused, read_bootstrap, read_identity,
};
use crate::segment_scan::offsets_are;
use batches::{Expected, remedy};
use findings::Findings;
use inventory::Recorded;

/// Checks the log directories of a node and returns whether they are free of errors. A path that is
/// in use or is not a data directory is a usage error.
pub fn check(paths: &[impl AsRef<Path>], out: &mut impl Write) -> Result<bool, Failure> {
    let mut dirs = Vec::new();
    for dir in paths.iter().map(AsRef::as_ref) {
        let entries = list_unused(dir).map_err(Failure::Misuse)?;
        dirs.push((dir, entries));
    }
    // The metadata is needed to check the other directories, so its directory goes first.
    dirs.sort_by_key(|(dir, _)| !dir.join(METADATA_DIR).is_dir());
    match check_all(&dirs, out) {
        // The reader has closed the pipe, as `head` does.
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(false),
        result => result
            .map_err(|error| Failure::Broken(format!("cannot write to standard output: {error}"))),
    }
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
const RESTORE_META: &str =
    "run `ottla log repair` on all log directories of this node to restore the file";
const UNKNOWN_DIRECTORY: &str =
    "not a partition directory, so Kafka cannot start with it, and Ottla ignores it";
const BROKEN_LINK: &str =
    "the target of this symbolic link is missing, so the node does not start; mount it";
const OBSOLETE_BOOTSTRAP: &str = "Kafka cannot start with this file, which is no longer needed; `ottla log repair` sets it aside";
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
    let report = |why: &String| findings.error(META, None, format!("{why}; {RESTORE_META}"));
    let meta = read_identity(dir).inspect_err(report).ok();
    let marker = fs::read(dir.join(clean_shutdown::FILE)).ok();
    if first {
        *image = metadata::check(dir, meta.as_ref(), &mut findings);
    }
    let image = image.as_ref();
    if let Some(Err(why)) = read_bootstrap(dir) {
        findings.error(BOOTSTRAP, None, format!("{why}: {OBSOLETE_BOOTSTRAP}"));
    }
    writeln!(out, "{}", summary(dir, &meta, marker.as_deref(), image))?;
    let recorded = Recorded::read(dir, &mut findings);
    let journal = journal::check(dir, are_all_clean, &mut findings);
    let mut partitions = 0;
    for name in entries {
        let Some((topic, index)) = partition_of(dir, name, &mut findings) else {
            continue;
        };
        let stored_id = fs::read(dir.join(name).join("partition.metadata")).unwrap_or_default();
        let topic_id = image.map(|image| image.topic_named(topic).map(|topic| topic.id.0));
        let id = parse_partition_metadata(&stored_id)
            .ok()
            .or(topic_id.flatten());
        let (recovery_point, entry) = recorded.of(&(topic.to_owned(), index), id);
        let assigned = image
            .zip(id)
            .and_then(|(it, id)| it.partition(Uuid(id), index));
        let known = Expected {
            topic,
            clean: marker.is_some(),
            has_peers: assigned.is_some_and(|it| 1 < it.replicas.len()),
            compacted_to: match image.is_none_or(|image| is_compact(image, topic)) {
                true => Offset(i64::MAX),
                false => entry.cleaned,
            },
            recovery_point,
            log_start: entry.log_start,
            inventory: entry.log,
            journal: &journal,
        };
        let line = partition::check(dir, name, known, topic_id, &mut findings);
        writeln!(out, "{line}")?;
        partitions += 1;
    }
    if let (Some(image), Some(meta)) = (image, &meta) {
        let missing = find_missing_partitions(dir, image, meta, &recorded, &mut findings);
        if first {
            report_unlisted_dirs(&missing, ids, &mut findings);
        }
    }
    print_result(&findings, partitions, image, out)?;
    Ok(findings.error_count() == 0)
}

/// The topic and the index if the entry is a partition's directory. Reports other directories.
fn partition_of<'a>(dir: &Path, name: &'a str, findings: &mut Findings) -> Option<(&'a str, i32)> {
    let path = dir.join(name);
    match DirectoryName::of(name) {
        _ if path.is_symlink() && !path.exists() => findings.error(name, None, BROKEN_LINK),
        _ if !path.is_dir() => {}
        DirectoryName::Metadata | DirectoryName::Deleted | DirectoryName::Journal => {}
        DirectoryName::Stray => findings.note(name, None, "stray partition; it is not served"),
        DirectoryName::Future => findings.note(name, None, FUTURE_REPLICA),
        DirectoryName::Unknown => findings.error(name, None, UNKNOWN_DIRECTORY),
        DirectoryName::Partition(topic, index) => return Some((topic, index as i32)),
    }
    None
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
    recorded: &Recorded,
    findings: &mut Findings,
) -> Vec<(String, Uuid)> {
    let mut elsewhere = Vec::new();
    for topic in image.topics() {
        for (index, partition) in topic.partitions.iter().enumerate() {
            let name = format!("{}-{index}", topic.name);
            let is_present = dir.join(&name).is_dir() || dir.join(&name).is_symlink();
            let replica = |node| partition.replicas.iter().position(|it| *it == node);
            let Some(replica) = replica(meta.node_id).filter(|_| !is_present) else {
                continue;
            };
            let assigned = partition.directories.get(replica).copied();
            let assigned = assigned.filter(|id| !id.is_reserved() && *id != meta.directory_id);
            let key = (topic.name.to_string(), index as i32);
            let (recovery_point, entry) = recorded.of(&key, Some(topic.id.0));
            let lost = entry.log_start..recovery_point.max(entry.log.end);
            if !lost.is_empty() {
                let text = format!(
                    "the partition had records but its directory is missing, so {} lost; {}",
                    offsets_are(&lost),
                    remedy(&topic.name, 1 < partition.replicas.len())
                );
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
        findings.error(METADATA_DIR, None, text);
    }
}
