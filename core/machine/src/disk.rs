//! Disk operations, their results and their faults. The machine assigns the handles of its files
//! and directories; an entry in a directory is identified by a [`Name`].
//!
//! `CONTRACT.md` specifies the ordering and durability guarantees of these operations.

use core::fmt;

use bytes::Bytes;

use crate::{Dir, File, WallMs};

/// A file or directory name: one path component, at most 255 bytes, neither `.` nor `..`.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Name(Box<str>);

/// The error returned when a string is not a valid [`Name`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BadName;

impl Name {
    /// Validates `name`.
    pub fn new(name: &str) -> Result<Name, BadName> {
        let bad = name.is_empty()
            || name.len() > 255
            || name == "."
            || name == ".."
            || name.contains(['/', '\0']);
        if bad {
            Err(BadName)
        } else {
            Ok(Name(name.into()))
        }
    }

    /// The name as a string.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Debug for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// How a file is opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// Opens an existing file read-only, or fails with [`Fault::Gone`]. An operation that would
    /// modify the file does nothing and fails with [`Fault::Broken`].
    Read,
    /// Opens an existing file for reading and writing, or fails with [`Fault::Gone`].
    Write,
    /// Opens for reading and writing. Creates a missing file and preserves an existing one.
    Create,
    /// Opens for reading and writing. Creates a missing file and truncates an existing one.
    Fresh,
}

/// A disk operation. Each one completes with exactly one `Done` event.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(
    missing_docs,
    reason = "the documentation of each variant describes its fields"
)]
pub enum DiskOp {
    /// Opens `name` in `dir` and binds it to the handle `file`. Returns `Opened { len }`.
    Open {
        dir: Dir,
        name: Name,
        file: File,
        mode: Mode,
    },
    /// Reserves disk space for the first `to` bytes of the file without changing its length. Fails
    /// with `Full` if there is not enough space.
    Allocate { file: File, to: u64 },
    /// Writes the slices consecutively at position `at`. The write either completes in full or
    /// fails. After a fault or a crash, any subset of its sectors may have been written.
    Write {
        file: File,
        at: u64,
        bytes: Vec<Bytes>,
    },
    /// Returns `Read(bytes)`, which is shorter than `len` only at the end of the file.
    Read { file: File, at: u64, len: u32 },
    /// Like `Read`, but from the disk itself if the file system allows that. It does not fill the
    /// page cache.
    ReadUncached { file: File, at: u64, len: u32 },
    /// Makes every change issued to the file before this operation durable.
    Sync(File),
    /// Like `Sync`, but runs in the background and does not delay other syncs.
    SyncAside(File),
    /// Sets the length of the file to `len`.
    Truncate { file: File, len: u64 },
    /// Sets the file's modification time, in order with its writes and truncations. It succeeds
    /// without an effect if the file system does not allow that.
    SetModified { file: File, to: WallMs },
    /// Releases the handle. Ranges that are queued for sending stay readable.
    Close(File),
    /// Renames a file or directory, replacing `to` if it exists. Open handles stay valid.
    Rename { from: (Dir, Name), to: (Dir, Name) },
    /// Removes a file, or a directory recursively. Succeeds if the name does not exist. Ranges that
    /// are queued for sending stay readable.
    Remove { dir: Dir, name: Name },
    /// Binds the subdirectory `name` of `dir` to the handle `made`, creating it if necessary. Fails
    /// with `Full` if the name exists but is not a directory.
    MakeDir { dir: Dir, name: Name, made: Dir },
    /// Makes the creations, renames and removals in the directory durable.
    SyncDir(Dir),
    /// Lists up to `most` entries that sort after `after` in byte order. Returns `Listed(entries)`;
    /// fewer than `most` entries means that the listing is complete.
    List {
        dir: Dir,
        after: Option<Name>,
        most: u32,
    },
    /// Returns `Space { free, total }` for the file system that contains the directory.
    Space(Dir),
}

/// The type of a directory entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A regular file.
    File,
    /// A directory.
    Dir,
    /// Anything else, such as a symbolic link or a socket.
    Other,
}

/// An entry in a directory listing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DirEntry {
    /// The entry's name.
    pub name: Name,
    /// The entry's type.
    pub kind: Kind,
    /// The length in bytes of a regular file; 0 for other types.
    pub len: u64,
    /// The modification time of a regular file.
    pub modified: Option<WallMs>,
}

/// The result of a successful disk operation.
#[derive(Clone, PartialEq, Eq)]
pub enum DiskOutput {
    /// The result of `Open`.
    Opened {
        /// The length of the file in bytes.
        len: u64,
    },
    /// The result of `Allocate`, `Write`, `Sync`, `SyncAside`, `Truncate`, `SetModified`, `Close`,
    /// `Rename`, `Remove`, `MakeDir` and `SyncDir`.
    Done,
    /// The result of `Read` and `ReadUncached`.
    Read(Bytes),
    /// The result of `List`.
    Listed(Vec<DirEntry>),
    /// The result of `Space`.
    Space {
        /// The bytes available to this process.
        free: u64,
        /// The capacity of the file system in bytes.
        total: u64,
    },
}

impl fmt::Debug for DiskOutput {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            DiskOutput::Opened { len } => write!(f, "Opened {{ len: {len} }}"),
            DiskOutput::Done => f.write_str("Done"),
            DiskOutput::Read(bytes) => write!(f, "Read({} bytes)", bytes.len()),
            DiskOutput::Listed(entries) => f.debug_tuple("Listed").field(entries).finish(),
            DiskOutput::Space { free, total } => {
                write!(f, "Space {{ free: {free}, total: {total} }}")
            }
        }
    }
}

/// The reason an operation failed. Faults are not sticky: the next operation may succeed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// The disk is full; retry later. The operation had no effect, except that any part of a write
    /// may have been applied.
    Full,
    /// The system is out of file descriptors or memory; retry later. The operation had no effect,
    /// except that any part of a write may have been applied and a removal may have started.
    Busy,
    /// The file or directory does not exist.
    Gone,
    /// The file or directory can no longer be trusted: data may be lost even if the next call
    /// succeeds. Unless only a read has failed, the owner must take the log directory offline.
    Broken,
}

/// Describes the fault and its remedy for an operator.
impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Fault::Full => "the disk is full: free some disk space",
            Fault::Busy => "the system is out of file descriptors or memory: raise the limits",
            Fault::Gone => {
                "the file or directory does not exist: check whether another program removed it"
            }
            Fault::Broken => "disk I/O failed: check the disk and the kernel log",
        })
    }
}
