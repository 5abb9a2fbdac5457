//! Bytes that a node has sent from a file never change in its page cache, where a socket may still
//! reference them.
//!
//! Exception: a node may repair a file that a fault has corrupted.

use crate::environment::storage::Storage;
use crate::oracle::Violation;

const NAME: &str = "sent-bytes";

/// Checks one node's disk.
pub fn check(media: &Storage) -> Result<(), Violation> {
    let Some((node, bytes)) = media.changed_sent_bytes() else {
        return Ok(());
    };
    let named = media.paths().into_iter().find(|(_, it)| it.node == node);
    let path = named.map_or_else(|| "a removed file".into(), |(path, _)| path);
    let what = format!("bytes {bytes:?} of {path} changed after they were handed to a socket");
    Err(Violation::new(NAME, what))
}
