//! Corrupts or removes one of a node's metadata files, in both the page cache and the media.

use ottla_record::Batches;

use crate::draw::Stream;
use crate::on_disk::{self, METADATA_DIR};
use crate::storage::Storage;

/// Where a controller records its epoch and its durable log end.
const PROMISE_FILE: &str = "ottla-quorum-promise";

/// The longest range that is zeroed: two sectors.
const ZEROED: u64 = 1024;

const EPOCH_FIELD: std::ops::Range<u64> = 12..16;

/// Applies any fault to the files of a stopped node. Returns its description, or `None` if the node
/// has no suitable file.
pub fn damage_stopped(media: &mut Storage, stream: &mut Stream) -> Option<String> {
    let paths = match stream.below(12) {
        0 => {
            media.erase(media.dir_of(METADATA_DIR), Some(METADATA_DIR));
            return Some(format!("{METADATA_DIR} is removed"));
        }
        1 => vec![PROMISE_FILE.to_owned()],
        2 | 3 => paths(media, "quorum-state"),
        4 | 5 => paths(media, ".checkpoint"),
        6 | 7 => paths(media, ".log").pop().into_iter().collect(),
        _ => paths(media, ".log"),
    };
    let path = (!paths.is_empty()).then(|| stream.pick(&paths))?;
    let file = media.status(path).ok().filter(|it| it.len > 0)?;
    let at = position(media, path, file.len, stream)?;
    let cut = match stream.below(6) {
        0 => {
            media.unlink(path).ok()?;
            let dir = path.split_once('/').map_or("", |(dir, _)| dir);
            media.sync_dir(dir).ok()?;
            return Some(format!("{path} is removed"));
        }
        1 => {
            let len = stream.size(1, ZEROED).min(file.len - at);
            media.stray(file.node, at, &vec![0; len as usize]).ok()?;
            return Some(format!("{path} has {len} zeros at {at}"));
        }
        2 => at,
        // Nothing in the log shows that its last batch is missing.
        3 => batch_ends(media, path, i64::MAX).into_iter().nth_back(1)?,
        _ => return flip(media, path, at, stream),
    };
    media.truncate(file.node, cut).ok()?;
    media.sync(file.node).ok()?;
    Some(format!("{path} is truncated to {cut} bytes"))
}

/// Flips a bit in a snapshot of a running node, or in a batch below offset `committed`. The
/// observer still has to read the later batches.
pub fn damage_running(media: &mut Storage, committed: i64, stream: &mut Stream) -> Option<Flipped> {
    let suffix = *stream.pick(&[".log", ".log", ".checkpoint"]);
    let paths = paths(media, suffix);
    let path = (!paths.is_empty()).then(|| stream.pick(&paths))?;
    let below = if suffix == ".log" {
        committed
    } else {
        i64::MAX
    };
    let end = batch_ends(media, path, below).pop()?;
    let at = position(media, path, end, stream)?;
    Some(Flipped {
        what: flip(media, path, at, stream)?,
        file: media.status(path).ok()?.node,
        path: path.clone(),
    })
}

/// A file of a running node that has a flipped bit.
#[derive(Clone, Debug)]
pub struct Flipped {
    /// The description of the fault.
    pub what: String,
    path: String,
    file: ottla_media::Node,
}

impl Flipped {
    /// Whether the node has deleted or replaced the file, or has a newer snapshot in its place.
    pub fn is_superseded(&self, media: &Storage) -> bool {
        let exists = media
            .status(&self.path)
            .is_ok_and(|it| it.node == self.file);
        let is_newest = paths(media, ".checkpoint").last() == Some(&self.path);
        !exists || self.path.ends_with(".checkpoint") && !is_newest
    }
}

/// A random position below `end`, unless it is in the epoch of a batch. No checksum covers that
/// field, and a node cannot always tell from the neighboring batches that it is wrong.
fn position(media: &Storage, path: &str, end: u64, stream: &mut Stream) -> Option<u64> {
    let at = stream.below(end);
    let ends = batch_ends(media, path, i64::MAX);
    let start = ends.into_iter().rfind(|end| *end <= at).unwrap_or(0);
    (!EPOCH_FIELD.contains(&(at - start))).then_some(at)
}

/// The paths of the files in the metadata log's directory that have this suffix, in order.
fn paths(media: &Storage, suffix: &str) -> Vec<String> {
    let names = on_disk::names(media, METADATA_DIR).into_iter();
    let names = names.filter(|name| name.ends_with(suffix));
    names.map(|name| format!("{METADATA_DIR}/{name}")).collect()
}

/// The position after each batch of a file that lies below this offset.
fn batch_ends(media: &Storage, path: &str, below: i64) -> Vec<u64> {
    let bytes = on_disk::file(media, path).unwrap_or_default();
    let mut ends = Vec::new();
    let mut end = 0;
    for batch in Batches::new(&bytes).map_while(Result::ok) {
        if batch.header().next_offset() > below {
            break;
        }
        end += batch.bytes().len() as u64;
        ends.push(end);
    }
    ends
}

fn flip(media: &mut Storage, path: &str, at: u64, stream: &mut Stream) -> Option<String> {
    let file = media.status(path).ok()?;
    let bit = stream.below(8);
    media.rot(file.node, at, at + 1, |_| 1 << bit).ok()?;
    Some(format!("{path} has bit {bit} of byte {at} flipped"))
}
