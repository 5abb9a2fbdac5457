//! Corrupts or removes one of a node's metadata files, in both the page cache and the media.

use std::ops::Range;

use super::{Harm, batch_ends, paths};
use crate::draw::Stream;
use crate::environment::storage::Storage;
use crate::readers::on_disk::{self, METADATA_DIR};

/// Where a controller records its epoch and its durable log end.
const PROMISE_FILE: &str = "ottla-quorum-promise";

const EPOCH_FIELD: Range<u64> = 12..16;

/// Applies any fault to the files of a stopped node. Returns its description, or `None` if the node
/// has no suitable file.
pub fn corrupt_stopped(media: &mut Storage, stream: &mut Stream) -> Option<String> {
    let with_suffix = |suffix| paths(media, METADATA_DIR, suffix);
    let paths = match stream.below(12) {
        0 => {
            media.erase(media.dir_of(METADATA_DIR), Some(METADATA_DIR));
            return Some(format!("{METADATA_DIR} is removed"));
        }
        1 => vec![PROMISE_FILE.to_owned()],
        2 | 3 => with_suffix("quorum-state"),
        4 | 5 => with_suffix(".checkpoint"),
        6 | 7 => with_suffix(".log").pop().into_iter().collect(),
        8 => with_suffix(""),
        _ => with_suffix(".log"),
    };
    let path = (!paths.is_empty()).then(|| stream.pick(&paths))?;
    let content = on_disk::file(media, path).filter(|it| !it.is_empty())?;
    let at = position(&content, content.len() as u64, stream)?;
    let mut harm = Harm::any(&content, at, stream);
    if path.ends_with(".log") && stream.one_in(4) {
        harm = Harm::cut_last_batch(&content);
    }
    harm.apply(media, path);
    Some(format!("{path} {harm}"))
}

/// Flips a bit in a snapshot of a running node, or in a batch below offset `committed`. The
/// observer still has to read the later batches.
pub fn corrupt_running(
    media: &mut Storage,
    committed: i64,
    stream: &mut Stream,
) -> Option<Flipped> {
    let files = [(".log", committed), (".checkpoint", i64::MAX)];
    let (suffix, below) = files[usize::from(stream.one_in(3))];
    let paths = paths(media, METADATA_DIR, suffix);
    let path = (!paths.is_empty()).then(|| stream.pick(&paths))?;
    let content = on_disk::file(media, path)?;
    let end = batch_ends(&content, below).pop()?;
    let at = position(&content, end, stream)?;
    let harm = Harm::flip(&content, at, stream);
    harm.apply(media, path);
    Some(Flipped {
        what: format!("{path} {harm}"),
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
        let is_newest = paths(media, METADATA_DIR, ".checkpoint").last() == Some(&self.path);
        !exists || self.path.ends_with(".checkpoint") && !is_newest
    }
}

/// A random position below `end`, unless it is in the epoch of a batch. No checksum covers that
/// field, and a node cannot always tell from the neighboring batches that it is wrong.
fn position(content: &[u8], end: u64, stream: &mut Stream) -> Option<u64> {
    let at = stream.below(end);
    let ends = batch_ends(content, i64::MAX);
    let start = ends.into_iter().rfind(|end| *end <= at).unwrap_or(0);
    (!EPOCH_FIELD.contains(&(at - start))).then_some(at)
}
