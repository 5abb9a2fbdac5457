//! The system calls that the driver core requests from a driver, and their results.
//!
//! Buffers are owned: they move into the call and come back with its result. A driver can therefore
//! complete a call immediately, on another thread, or through a submission ring. Every call
//! completes exactly once, except that [`NetCall::CloseConn`] cancels the other calls of its
//! connection without a result.

use bytes::{Bytes, BytesMut};
use ottla_machine::{
    Conn, Dir, DirEntry, Endpoint, Fault, Kind, Mode, Name, TlsFailure, Transport, WallMs,
};

/// Identifies a call until it completes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct CallId(pub u64);

/// An index into the driver's descriptor table. The driver core assigns it when a file is opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Fd(pub u32);

/// A path relative to a log directory.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Path {
    /// The log directory.
    pub root: Dir,
    /// The path components, joined by `/`. Empty for the log directory itself.
    pub rest: Box<str>,
}

impl Path {
    /// The path of the entry `name` in this directory.
    pub fn join(&self, name: &str) -> Path {
        let rest = if self.rest.is_empty() {
            name.into()
        } else {
            format!("{}/{}", self.rest, name).into()
        };
        Path {
            root: self.root,
            rest,
        }
    }
}

/// The execution context of a file call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lane {
    /// Any thread, for calls that are short on a healthy disk. Calls run in any order, and possibly
    /// concurrently. A driver without I/O threads makes them on the machine's thread.
    Inline,
    /// Like [`Lane::Inline`], for writes to the page cache and allocations.
    Write,
    /// The log directory's flush lane, for syncs that something waits for. They run concurrently.
    Flush,
    /// One of the log directory's express lanes. Each call starts when the previous one has ended,
    /// so a sync covers a write that is ahead of it.
    Express(u8),
    /// The log directory's bulk lane, for potentially slow calls that must not delay a flush. They
    /// run in any order.
    Bulk,
}

/// A system call for the driver to make.
#[derive(Clone, Debug, PartialEq)]
pub enum Syscall {
    /// A file call, to run in the given lane of the given log directory.
    File(Lane, Dir, FileCall),
    /// A network call.
    Net(NetCall),
}

/// A system call on a file or directory.
#[derive(Clone, Debug, PartialEq)]
pub enum FileCall {
    /// Opens `path` into the descriptor slot `file`. Returns [`CallDone::Opened`].
    Openat {
        /// The descriptor slot.
        file: Fd,
        /// The file to open.
        path: Path,
        /// The open mode.
        mode: Mode,
        /// Whether this reopens a file that the machine considers open. If so, a driver that is out
        /// of descriptors must wait for one instead of failing.
        again: bool,
    },
    /// Writes the buffers consecutively. Returns [`CallDone::Written`]; the write may be short.
    Pwritev {
        /// The file to write.
        file: Fd,
        /// The starting byte position.
        at: u64,
        /// The data to write.
        bufs: Vec<Bytes>,
    },
    /// Reads at most `len` bytes and appends them to `buf`. Returns [`CallDone::Read`]. The read
    /// may be short, and 0 bytes means the end of the file.
    Pread {
        /// The file to read.
        file: Fd,
        /// The starting byte position.
        at: u64,
        /// The maximum number of bytes.
        len: usize,
        /// The buffer to append to.
        buf: Vec<u8>,
        /// Whether to bypass the page cache, if that is possible.
        uncached: bool,
    },
    /// Makes the file's data and length durable.
    Fdatasync {
        /// The file to sync.
        file: Fd,
    },
    /// Preallocates disk space without changing the file's length.
    Fallocate {
        /// The file to allocate space for.
        file: Fd,
        /// The starting byte position.
        at: u64,
        /// The number of bytes.
        len: u64,
    },
    /// Sets the file's length.
    Ftruncate {
        /// The file to resize.
        file: Fd,
        /// The new length.
        len: u64,
        /// Whether sockets may still reference bytes beyond `len`. If so, the driver first evicts
        /// the folio at `len` from the page cache, because the kernel would zero its rest in place.
        evict: bool,
    },
    /// Sets the file's modification time.
    Futimens {
        /// The file to change.
        file: Fd,
        /// The new time.
        modified: WallMs,
    },
    /// Loads a range of a file into the page cache.
    Warm {
        /// The file to load from.
        file: Fd,
        /// The starting byte position.
        at: u64,
        /// The number of bytes.
        len: u64,
    },
    /// Closes a file descriptor.
    CloseFile {
        /// The descriptor slot.
        file: Fd,
    },
    /// Renames a file or directory, replacing the target if it exists.
    Renameat {
        /// The old path.
        from: Path,
        /// The new path.
        to: Path,
    },
    /// Unlinks a file.
    Unlinkat {
        /// The file to unlink.
        path: Path,
    },
    /// Removes an empty directory.
    Rmdir {
        /// The directory to remove.
        path: Path,
    },
    /// Creates a directory, or succeeds if it already exists. Fails with [`Errno::Exists`] if the
    /// name exists but is not a directory.
    Mkdirat {
        /// The directory to create.
        path: Path,
    },
    /// Makes a directory's entries durable.
    FsyncDir {
        /// The directory to sync.
        path: Path,
    },
    /// Lists a directory's entries in byte order. Returns [`CallDone::Listed`].
    ListDir {
        /// The directory to list.
        path: Path,
        /// If set, lists only names that sort after this one.
        after: Option<Name>,
        /// The maximum number of entries.
        most: u32,
    },
    /// Reads an entry's type without opening it. Returns [`CallDone::Stat`].
    Lookup {
        /// The entry to inspect.
        path: Path,
    },
    /// Queries the free disk space. Returns [`CallDone::Space`].
    StatFs {
        /// A path on the file system to query.
        path: Path,
    },
}

impl FileCall {
    /// The open file that the call operates on, if any.
    pub fn file(&self) -> Option<Fd> {
        match self {
            FileCall::Pwritev { file, .. }
            | FileCall::Pread { file, .. }
            | FileCall::Fdatasync { file }
            | FileCall::Fallocate { file, .. }
            | FileCall::Ftruncate { file, .. }
            | FileCall::Futimens { file, .. }
            | FileCall::Warm { file, .. }
            | FileCall::CloseFile { file } => Some(*file),
            _ => None,
        }
    }

    /// Builds the result for a call that failed with `errno` or could not be made.
    pub fn failed(self, errno: Errno) -> CallDone {
        match self {
            FileCall::Openat { .. } => CallDone::Opened(Err(errno)),
            FileCall::Lookup { .. } => CallDone::Stat(Err(errno)),
            FileCall::ListDir { .. } => CallDone::Listed(Err(errno)),
            FileCall::StatFs { .. } => CallDone::Space(Err(errno)),
            FileCall::Pread { buf, .. } => CallDone::Read {
                buf,
                result: Err(errno),
            },
            FileCall::Pwritev { bufs, .. } => CallDone::Written {
                bufs,
                result: Err(errno),
            },
            _ => CallDone::Plain(Err(errno)),
        }
    }

    /// The path that the call operates on, if any. For a rename, this is the new path.
    pub fn path(&self) -> Option<&Path> {
        match self {
            FileCall::Openat { path, .. }
            | FileCall::Renameat { to: path, .. }
            | FileCall::Unlinkat { path }
            | FileCall::Rmdir { path }
            | FileCall::Mkdirat { path }
            | FileCall::FsyncDir { path }
            | FileCall::ListDir { path, .. }
            | FileCall::Lookup { path }
            | FileCall::StatFs { path } => Some(path),
            _ => None,
        }
    }
}

/// A system call on a connection.
#[derive(Clone, Debug, PartialEq)]
pub enum NetCall {
    /// Waits for input and appends at most `room` bytes to `buf`. Returns [`CallDone::Received`],
    /// except that the first call on an inbound TLS connection returns [`CallDone::Secured`].
    ///
    /// If `buf` has no spare capacity, the driver may replace it with another buffer that starts
    /// with the same bytes.
    Recv {
        /// The connection to read from.
        conn: Conn,
        /// The buffer to append to.
        buf: BytesMut,
        /// The length that `buf` must reach to be useful. The driver may keep reading until then
        /// instead of returning each piece, but it may also return fewer bytes.
        least: usize,
        /// The maximum number of bytes.
        room: usize,
    },
    /// Sends the parts consecutively, waiting until the socket accepts at least one byte. Returns
    /// [`CallDone::Sent`].
    ///
    /// The send may stop anywhere. As with write(2), it fails only if nothing was sent, so an error
    /// always concerns the first part.
    Send {
        /// The connection to send on.
        conn: Conn,
        /// The data to send. No part is empty.
        parts: Vec<SendPart>,
        /// Whether more data follows immediately.
        more: bool,
    },
    /// Opens an outbound connection, including its TLS handshake. Returns [`CallDone::Connected`].
    Connect {
        /// The ID of the new connection.
        conn: Conn,
        /// The destination.
        to: Endpoint,
        /// Whether to use TLS.
        transport: Transport,
    },
    /// Closes a connection immediately and cancels its other calls.
    CloseConn {
        /// The connection to close.
        conn: Conn,
    },
}

/// One part of a [`NetCall::Send`].
#[derive(Clone, Debug, PartialEq)]
pub enum SendPart {
    /// Bytes in memory.
    Bytes(Bytes),
    /// A range of a file.
    Range {
        /// The file to send from.
        file: Fd,
        /// The starting byte position.
        at: u64,
        /// The number of bytes.
        len: u32,
        /// Whether the range was just warmed. If so, the driver skips the page cache check.
        warm: bool,
    },
}

impl SendPart {
    /// The part's bytes, if they are in memory.
    pub fn bytes(&self) -> Option<&Bytes> {
        match self {
            SendPart::Bytes(bytes) => Some(bytes),
            SendPart::Range { .. } => None,
        }
    }
}

/// The result of opening a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Opened {
    /// The length of the file in bytes.
    pub len: u64,
    /// The inode number, which identifies the file independently of its name.
    pub node: u64,
}

/// The result of a call.
#[derive(Clone, Debug, PartialEq)]
pub enum CallDone {
    /// The result of a call that returns no value.
    Plain(Result<(), Errno>),
    /// The result of `Openat`.
    Opened(Result<Opened, Errno>),
    /// The result of `Lookup`.
    Stat(Result<Kind, Errno>),
    /// The result of `Pwritev`.
    Written {
        /// The call's buffers, unchanged.
        bufs: Vec<Bytes>,
        /// Bytes written.
        result: Result<usize, Errno>,
    },
    /// The result of `Pread`.
    Read {
        /// The call's buffer.
        buf: Vec<u8>,
        /// Bytes appended.
        result: Result<usize, Errno>,
    },
    /// The result of `ListDir`.
    Listed(Result<Vec<DirEntry>, Errno>),
    /// The result of `StatFs`: free and total bytes.
    Space(Result<(u64, u64), Errno>),
    /// The result of `Recv`. 0 bytes means that the peer closed its side of the connection.
    Received {
        /// The call's buffer, or a replacement that starts with the same bytes.
        buf: BytesMut,
        /// Bytes appended.
        result: Result<usize, Errno>,
    },
    /// The result of a `Recv` that waited for the TLS handshake of an inbound connection.
    Secured {
        /// The call's buffer, unchanged.
        buf: BytesMut,
        /// The user name of the peer's certificate, if there is one.
        user: Option<Box<str>>,
    },
    /// The result of `Send`.
    Sent {
        /// The call's list of parts, for reuse. Its contents are unspecified.
        parts: Vec<SendPart>,
        /// Bytes accepted by the kernel. 0 means that a range starts beyond the end of its file.
        result: Result<usize, SendError>,
    },
    /// The result of `Connect`: the remote address.
    Connected(Result<Box<str>, Errno>),
}

impl CallDone {
    /// The error of a failed file call.
    pub fn errno(&self) -> Option<Errno> {
        match self {
            CallDone::Plain(Err(errno))
            | CallDone::Opened(Err(errno))
            | CallDone::Stat(Err(errno))
            | CallDone::Listed(Err(errno))
            | CallDone::Space(Err(errno))
            | CallDone::Read {
                result: Err(errno), ..
            }
            | CallDone::Written {
                result: Err(errno), ..
            } => Some(*errno),
            _ => None,
        }
    }
}

/// The reason why a `Send` sent nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SendError {
    /// The connection failed.
    Conn(Errno),
    /// The range cannot be read.
    File(Errno),
    /// The range is not in the page cache, and reading it would block the driver.
    Cold,
}

/// The error of a failed call, reduced to the cases that the driver core distinguishes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Errno {
    /// The call had no effect and should be retried.
    Interrupted,
    /// The disk is full.
    NoSpace,
    /// Out of descriptors.
    NoDescriptors,
    /// Out of memory.
    NoMemory,
    /// The file or directory does not exist.
    NotFound,
    /// The name already exists.
    Exists,
    /// The directory is not empty.
    NotEmpty,
    /// The file system does not support the operation.
    Unsupported,
    /// The connection was refused.
    Refused,
    /// The call timed out.
    TimedOut,
    /// The connection was reset.
    Reset,
    /// The TLS handshake or session failed.
    Tls(TlsFailure),
    /// Any other error, with the operating system's error number.
    Other(i32),
}

impl Errno {
    /// The fault to report for the disk operation that needed the call.
    pub fn fault(self) -> Fault {
        match self {
            Errno::NoSpace => Fault::Full,
            Errno::NoDescriptors | Errno::NoMemory | Errno::Interrupted => Fault::Busy,
            Errno::NotFound => Fault::Gone,
            Errno::Exists
            | Errno::NotEmpty
            | Errno::Unsupported
            | Errno::Refused
            | Errno::TimedOut
            | Errno::Reset
            | Errno::Tls(_)
            | Errno::Other(_) => Fault::Broken,
        }
    }
}
