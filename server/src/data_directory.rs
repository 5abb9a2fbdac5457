//! Reads the small files of a stopped node's log directory, for `ottla check` and
//! `ottla log repair`. It never writes.

use std::fs;
use std::io;
use std::path::Path;

use bytes::Bytes;
use ottla_broker::MetaProperties;
use ottla_log::checkpoint::{Offsets, RECOVERY_POINTS, parse_offsets};
use ottla_log::files::FileName;
use ottla_metadata::levels::METADATA_VERSION;
use ottla_protocol::messages::MetadataRecord;
use ottla_quorum::Snapshot;

/// The metadata log's directory.
pub const METADATA_DIR: &str = "__cluster_metadata-0";
/// The identity of a log directory.
pub const META: &str = "meta.properties";
/// Takes the place of `meta.properties` until `ottla log repair --from` is complete.
pub const REBUILDING: &str = "meta.properties.rebuilding";
/// The first records of a new cluster.
pub const BOOTSTRAP: &str = "bootstrap.checkpoint";

/// Lists a data directory. Fails if it is in use or is not a data directory.
pub fn list_unused(dir: &Path) -> Result<Vec<String>, String> {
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
    // A further log directory that has lost its identity has neither file.
    let is_log = |entry: &String| dir.join(entry).join("partition.metadata").exists();
    let was_used = has(RECOVERY_POINTS) || has(REBUILDING) || entries.iter().any(is_log);
    if !has(META) && !has(METADATA_DIR) && !was_used {
        return Err(format!(
            "{shown} is not a data directory: it has neither {META} nor {METADATA_DIR}"
        ));
    }
    Ok(entries)
}

/// Reads `meta.properties`, or returns an error message.
pub fn read_identity(dir: &Path) -> Result<MetaProperties, String> {
    let bytes = fs::read(dir.join(META)).map_err(|error| error.to_string())?;
    if bytes.trim_ascii().is_empty() {
        // The parser would take it for version 0.
        return Err("the file is empty".to_owned());
    }
    MetaProperties::parse(&bytes)
}

/// Reads the records of `bootstrap.checkpoint`, or returns `None` if the file cannot be read.
pub fn read_bootstrap(dir: &Path) -> Option<Result<Vec<Bytes>, String>> {
    let bytes = fs::read(dir.join(BOOTSTRAP)).ok()?;
    let is_version = |value: &Bytes| {
        matches!(
            MetadataRecord::decode(value),
            Ok(MetadataRecord::FeatureLevel(level)) if level.name == METADATA_VERSION
        )
    };
    Some(match Snapshot::parse(&Bytes::from(bytes)) {
        Ok(snapshot) if snapshot.values.iter().any(is_version) => Ok(snapshot.values),
        Ok(_) => Err("the file has no metadata.version record".to_owned()),
        Err(why) => Err(format!("the file {why}")),
    })
}

/// Reads an offset checkpoint. Like a starting node, it ignores a missing or corrupt one.
pub fn read_offsets(dir: &Path, file: &str) -> Offsets {
    parse_offsets(&fs::read(dir.join(file)).unwrap_or_default()).unwrap_or_default()
}

/// The names in a directory, in order.
pub fn names(dir: &Path) -> io::Result<Vec<String>> {
    let mut names = Vec::new();
    for entry in fs::read_dir(dir)? {
        names.push(entry?.file_name().to_string_lossy().into_owned());
    }
    names.sort_unstable();
    Ok(names)
}

/// The base offsets of the segments among these names.
pub fn segments(names: &[String]) -> impl Iterator<Item = i64> {
    names.iter().filter_map(|name| match FileName::of(name) {
        FileName::Segment(base) => Some(base),
        _ => None,
    })
}

/// The offset of the newest producer snapshot. A clean shutdown writes one at the log end offset.
pub fn newest_snapshot(names: &[String]) -> Option<i64> {
    let offset = |name: &String| match FileName::of(name) {
        FileName::Snapshot(offset) => Some(offset),
        _ => None,
    };
    names.iter().filter_map(offset).max()
}
