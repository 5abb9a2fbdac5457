//! `ottla check DIR..`: what a node's data directories are, ours or Apache Kafka's, and every damage that can be seen without serving it. In: their paths.
//! Out: lines on standard output, and whether they are sound. Nothing in them is changed, not even a lock.
//!
//! Damage is what was durable and is not as it was, and what one of the two brokers would not start with. What a crash may leave, and
//! the next start repairs without losing anything that was durable, is a note.

mod findings;
mod indexes;
mod metadata;
mod order;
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
use partition::Known;

const META: &str = "meta.properties";
const BOOTSTRAP: &str = "bootstrap.checkpoint";
const RECOVERY: &str = "recovery-point-offset-checkpoint";
const LOG_START: &str = "log-start-offset-checkpoint";
/// The offset checkpoints of a log directory, and what an unreadable one means.
const CHECKPOINTS: [(&str, &str); 4] = [
    (RECOVERY, "all segments are read again when it is gone"),
    (
        "replication-offset-checkpoint",
        "one node alone does without it",
    ),
    (
        LOG_START,
        "records that were deleted at the front of a log come back without it; restore it from a backup",
    ),
    (
        "cleaner-offset-checkpoint",
        "compaction begins anew without it",
    ),
];

/// Looks at the log directories of a node and says what they are. Whether they are sound; misuse when one is no data directory or in use.
pub fn check(dirs: &[impl AsRef<Path>], out: &mut impl Write) -> Result<bool, Failure> {
    let mut places = Vec::new();
    for dir in dirs.iter().map(AsRef::as_ref) {
        let entries = judge_use(dir).map_err(Failure::Misuse)?;
        places.push((dir, entries));
    }
    // What the metadata say concerns all of them.
    places.sort_by_key(|(dir, _)| !dir.join(metadata::DIR).is_dir());
    match look_at_all(&places, out) {
        // Whoever reads has seen enough.
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(false),
        looked => looked.map_err(|error| Failure::Broken(format!("standard output: {error}"))),
    }
}

/// The directory's entries, if it is a data directory that nobody uses; else a sentence.
fn judge_use(dir: &Path) -> Result<Vec<String>, String> {
    let shown = dir.display();
    let entries = names(dir).map_err(|error| format!("{shown} cannot be read: {error}"))?;
    match ottla_io::held(dir) {
        Ok(None) => {}
        Ok(Some(by)) => {
            let by = ottla_io::LockError::Held(by);
            return Err(format!("{shown} is {by}: stop that one first"));
        }
        Err(error) => return Err(format!("{shown}: its lock cannot be asked: {error}")),
    }
    let has = |name: &str| entries.iter().any(|entry| entry == name);
    if !has(META) && !has(metadata::DIR) {
        return Err(format!(
            "{shown} is no data directory: it has neither {META} nor {}",
            metadata::DIR
        ));
    }
    Ok(entries)
}

fn look_at_all(places: &[(&Path, Vec<String>)], out: &mut impl Write) -> io::Result<bool> {
    let read = |(dir, _): &(&Path, _)| fs::read(dir.join(META)).ok();
    let parsed = places.iter().filter_map(read);
    let metas = parsed.filter_map(|bytes| MetaProperties::parse(&bytes).ok());
    let ids: Vec<Uuid> = metas.map(|meta| meta.directory_id).collect();
    let (mut image, mut sound) = (None, true);
    for (at, (dir, entries)) in places.iter().enumerate() {
        sound &= look((dir, entries), at == 0, &ids, &mut image, out)?;
    }
    Ok(sound)
}

const ON_ITS_WAY: &str = "a partition was on its way here; the next start begins its move anew";

/// Looks at one log directory; at the metadata in the first.
fn look(
    (dir, entries): (&Path, &[String]),
    first: bool,
    ids: &[Uuid],
    image: &mut Option<Image>,
    out: &mut impl Write,
) -> io::Result<bool> {
    let mut findings = Findings::default();
    let meta = look_at_meta(dir, &mut findings);
    let marker = fs::read(dir.join(clean_shutdown::FILE)).ok();
    if first {
        *image = metadata::look(dir, entries, meta.as_ref(), marker.is_some(), &mut findings);
    }
    let image = image.as_ref();
    look_at_bootstrap(dir, &mut findings);
    writeln!(out, "{}", introduce(dir, &meta, marker.as_deref(), image))?;
    let [recovery_points, _, log_starts, _] =
        CHECKPOINTS.map(|(file, without)| look_at_checkpoint(dir, file, without, &mut findings));
    let mut partitions = 0;
    for name in entries {
        if !dir.join(name).is_dir() {
            continue;
        }
        match DirectoryName::of(name) {
            DirectoryName::Metadata | DirectoryName::Deleted => {}
            DirectoryName::Stray => findings.note(name, None, "it was put aside and is not served"),
            DirectoryName::Future => findings.note(name, None, ON_ITS_WAY),
            DirectoryName::Unknown => findings.damage(
                name,
                None,
                "Apache Kafka does not start beside a directory of such a name; move it away",
            ),
            DirectoryName::Partition(topic, index) => {
                let key = (topic.to_owned(), index as i32);
                let known = Known {
                    clean: marker.is_some(),
                    compact: image.is_none_or(|image| is_compact(image, topic)),
                    recovery_point: recovery_points.get(&key).copied().unwrap_or(0),
                    log_start: log_starts.get(&key).copied(),
                };
                let topic_id = image.map(|image| image.topic_named(topic).map(|topic| topic.id.0));
                let line = partition::look(dir, name, known, topic_id, &mut findings);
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
        let missing = look_for_missing(dir, image, meta, had_records, &mut findings);
        if first {
            tell_of_others(&missing, ids, &mut findings);
        }
    }
    findings.print(out)?;
    let word = match partitions {
        1 => "partition",
        _ => "partitions",
    };
    match findings.damages() {
        0 => writeln!(out, "{partitions} {word}, sound")?,
        1 => writeln!(out, "{partitions} {word}, 1 damage")?,
        many => writeln!(out, "{partitions} {word}, {many} damages")?,
    }
    out.flush()?;
    Ok(findings.damages() == 0)
}

/// The first line: whose directory it is and how it was left.
fn introduce(
    dir: &Path,
    meta: &Option<MetaProperties>,
    marker: Option<&[u8]>,
    image: Option<&Image>,
) -> String {
    let mut line = format!("{}: ", dir.display());
    match meta {
        Some(meta) => line += &format!("node {} of cluster {}", meta.node_id, meta.cluster_id),
        None => line += "of a node that is not known",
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

fn look_at_meta(dir: &Path, findings: &mut Findings) -> Option<MetaProperties> {
    let text = match fs::read(dir.join(META)).map(|bytes| MetaProperties::parse(&bytes)) {
        Ok(Ok(meta)) => return Some(meta),
        Ok(Err(why)) => format!("{why}; restore the file from a backup"),
        Err(error) => format!("{error}; restore the file from a backup"),
    };
    findings.damage(META, None, text);
    None
}

/// It is not needed once the metadata log has records, and Apache Kafka does not start with one that it cannot read.
fn look_at_bootstrap(dir: &Path, findings: &mut Findings) {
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
        Ok(_) => "it names no metadata.version".to_owned(),
        Err(why) => format!("it {why}"),
    };
    let todo =
        "Apache Kafka does not start with it, and it is not needed any more; remove the file";
    findings.damage(BOOTSTRAP, None, format!("{text}: {todo}"));
}

fn look_at_checkpoint(dir: &Path, file: &str, without: &str, findings: &mut Findings) -> Offsets {
    let Ok(bytes) = fs::read(dir.join(file)) else {
        return Offsets::new();
    };
    parse_offsets(&bytes).unwrap_or_else(|why| {
        let text =
            format!("{why}: Apache Kafka does not start with it; remove the file ({without})");
        findings.damage(file, None, text);
        Offsets::new()
    })
}

fn is_compact(image: &Image, topic: &str) -> bool {
    let config = image.config(&Resource::topic(topic));
    let policy = config.and_then(|config| config.get("cleanup.policy"));
    policy.is_some_and(|policy| policy.contains("compact"))
}

/// Partitions that have no directory here: a damage when there were durable records, else told with the directory in which they are.
fn look_for_missing(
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
            let seat = |node| partition.replicas.iter().position(|it| *it == node);
            let Some(seat) = seat(meta.node_id).filter(|_| !dir.join(&name).is_dir()) else {
                continue;
            };
            let assigned = partition.directories.get(seat).copied();
            let assigned = assigned.filter(|id| !id.is_reserved() && *id != meta.directory_id);
            if had_records(&(topic.name.to_string(), index as i32)) {
                let text = "it is missing, and it had records: Apache Kafka makes an empty one in its place; restore it from a backup";
                findings.damage(name, None, text);
            } else if let Some(dir) = assigned {
                elsewhere.push((name, dir));
            }
        }
    }
    elsewhere
}

/// Partitions that lie in none of the directories that are looked at.
fn tell_of_others(missing: &[(String, Uuid)], ids: &[Uuid], findings: &mut Findings) {
    let elsewhere = missing.iter().filter(|(_, dir)| !ids.contains(dir));
    let names: Vec<&String> = elsewhere.map(|(name, _)| name).collect();
    if let Some(first) = names.first() {
        let text = format!(
            "{} partitions lie in another log directory of this node, {first} among them: name all that log.dirs names, here and to serve",
            names.len()
        );
        findings.damage(metadata::DIR, None, text);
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

/// The first offsets of the segments among these files, in order.
fn segments(names: &[String]) -> Vec<i64> {
    let base = |name: &String| match FileName::of(name) {
        FileName::Segment(base) => Some(base),
        _ => None,
    };
    let mut bases: Vec<i64> = names.iter().filter_map(base).collect();
    bases.sort_unstable();
    bases
}

/// The newest producer snapshot among these files: a clean stop leaves one of the log's end.
fn newest_snapshot(names: &[String]) -> Option<i64> {
    let offset = |name: &String| match FileName::of(name) {
        FileName::Snapshot(offset) => Some(offset),
        _ => None,
    };
    names.iter().filter_map(offset).max()
}
