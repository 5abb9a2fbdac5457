//! A log's access to its directory: file names, reading and atomically replacing small files, and
//! tracking outstanding operations.

pub(crate) mod file_names;
pub(crate) mod load;
pub(crate) mod ops;
pub(crate) mod rewrite;

use ottla_machine::{Dir, Name};

/// A partition's directory.
#[derive(Clone, Debug)]
pub(crate) struct Directory {
    /// The log directory that contains it.
    pub(crate) parent: Dir,
    /// The directory name, such as `topic-0`.
    pub(crate) name: Name,
    pub(crate) dir: Dir,
    /// The topic ID to write to `partition.metadata`.
    pub(crate) topic_id: [u8; 16],
    /// The wall clock when the log was opened, in milliseconds.
    pub(crate) opened_ms: i64,
    pub(crate) state: DirectoryState,
}

/// How much of a partition's directory exists on disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DirectoryState {
    /// The directory does not exist, or is not known to be durable.
    Absent,
    /// The directory exists, but `partition.metadata` does not.
    Bare,
    /// The directory and `partition.metadata` exist.
    There,
}
