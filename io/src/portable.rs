//! What `linux.rs` has, for every other system, macOS first of all. Slower here and there, and it promises the same.
//!
//! M1: a sync reaches the disk itself. macOS' fsync(2) leaves the disk's own cache as it is.
//! M2: two sockets have one address only while both allow it, as on Linux: there SO_REUSEADDR says so, on BSD and macOS SO_REUSEPORT.

use std::fs::File;
use std::io;
use std::net::{SocketAddr, TcpListener, ToSocketAddrs};
use std::os::fd::{AsFd, OwnedFd};
use std::path::PathBuf;

use rustix::fs::{self, AtFlags, FlockOperation, Mode, OFlags};
use rustix::io::{Errno as Os, FdFlags};
use rustix::net::{self, AddressFamily, SendFlags, SocketType, sockopt};

/// A file is sent in pieces of this size.
const PIECE: usize = 64 << 10;

/// For a moment, the name of a file that is to have none. Whoever has the directory's lock makes it, so nobody else has one.
const PASSING: &str = ".ottla-reserve";

/// Nobody can say what is in memory.
pub(crate) fn read_cached(_file: impl AsFd, _at: u64, _into: &mut [u8]) -> Result<usize, Os> {
    Err(Os::OPNOTSUPP)
}

/// Sends the first part of a range of a file.
pub(crate) fn send_file(
    stream: impl AsFd,
    file: impl AsFd,
    at: u64,
    len: usize,
) -> Result<usize, Os> {
    let mut piece = [0; PIECE];
    let got = rustix::io::pread(file, &mut piece[..len.min(PIECE)], at)?;
    net::send(stream, &piece[..got], send_flags(false))
}

/// How bytes are sent. Nobody is told that more will follow.
pub(crate) fn send_flags(_more: bool) -> SendFlags {
    // Elsewhere the socket is told once: `quiet`.
    #[cfg(target_os = "linux")]
    return SendFlags::NOSIGNAL;
    #[cfg(not(target_os = "linux"))]
    SendFlags::empty()
}

/// Keeps a new connection from raising SIGPIPE, where calls cannot.
pub(crate) fn quiet(_stream: impl AsFd) {
    #[cfg(target_vendor = "apple")]
    {
        // A peer that is gone already needs it no more.
        let _ = sockopt::set_socket_nosigpipe(_stream, true);
    }
}

/// Binds and listens. A [`Port`](crate::Port) that is lent does not stand in the way, nor do connections that are ending. M2.
pub(crate) fn listen(address: &str, backlog: i32) -> io::Result<TcpListener> {
    let mut refusal = io::Error::from(io::ErrorKind::AddrNotAvailable);
    for address in address.to_socket_addrs()? {
        match listen_at(address, backlog) {
            Ok(socket) => return Ok(socket.into()),
            Err(os) => refusal = os.into(),
        }
    }
    Err(refusal)
}

fn listen_at(address: SocketAddr, backlog: i32) -> Result<OwnedFd, Os> {
    let family = if address.is_ipv4() {
        AddressFamily::INET
    } else {
        AddressFamily::INET6
    };
    let socket = net::socket(family, SocketType::STREAM, None)?;
    rustix::io::fcntl_setfd(&socket, FdFlags::CLOEXEC)?;
    sockopt::set_socket_reuseaddr(&socket, true)?;
    #[cfg(not(target_os = "linux"))]
    sockopt::set_socket_reuseport(&socket, true)?;
    net::bind(&socket, &address)?;
    #[cfg(not(target_os = "linux"))]
    sockopt::set_socket_reuseport(&socket, false)?;
    net::listen(&socket, backlog)?;
    Ok(socket)
}

/// Lets others bind where a socket is bound, or not. M2.
pub(crate) fn share_port(socket: impl AsFd, shared: bool) -> io::Result<()> {
    #[cfg(target_os = "linux")]
    sockopt::set_socket_reuseaddr(socket, shared)?;
    #[cfg(not(target_os = "linux"))]
    sockopt::set_socket_reuseport(socket, shared)?;
    Ok(())
}

/// Makes a file's bytes durable, and its length. M1.
pub(crate) fn sync_file(file: impl AsFd) -> Result<(), Os> {
    #[cfg(target_vendor = "apple")]
    match fs::fcntl_fullfsync(&file) {
        // A file system that is not on a disk of this machine.
        Err(Os::NOTSUP | Os::OPNOTSUPP | Os::NOTTY | Os::INVAL) => {}
        done => return done,
    }
    fs::fsync(file)
}

/// Makes a directory's names durable.
pub(crate) fn sync_dir(dir: impl AsFd) -> Result<(), Os> {
    sync_file(dir)
}

/// Each file is synced by itself.
pub(crate) fn can_sync_whole(_dir: impl AsFd) -> bool {
    false
}

/// See [`can_sync_whole`].
pub(crate) fn sync_whole(_dir: impl AsFd) -> Result<(), Os> {
    Err(Os::OPNOTSUPP)
}

/// Room cannot be set aside without a change of the file's length.
pub(crate) fn allocate(file: impl AsFd, _at: u64, _len: u64) -> Result<(), Os> {
    let is_written = fs::fcntl_getfl(file)?.intersects(OFlags::WRONLY | OFlags::RDWR);
    Err(if is_written { Os::OPNOTSUPP } else { Os::BADF })
}

/// A new file in this directory that has no name any more.
pub(crate) fn unnamed(dir: impl AsFd) -> Result<OwnedFd, Os> {
    let flags = OFlags::CREATE | OFlags::TRUNC | OFlags::RDWR | OFlags::CLOEXEC;
    let file = fs::openat(&dir, PASSING, flags, Mode::from(0o600))?;
    fs::unlinkat(&dir, PASSING, AtFlags::empty())?;
    Ok(file)
}

/// Where an open file is now, as far as the kernel replies.
pub(crate) fn path_of(file: impl AsFd) -> PathBuf {
    #[cfg(target_vendor = "apple")]
    {
        use std::os::unix::ffi::OsStringExt;
        let path = fs::getpath(file).map(std::ffi::CString::into_bytes);
        std::ffi::OsString::from_vec(path.unwrap_or_default()).into()
    }
    #[cfg(not(target_vendor = "apple"))]
    {
        use std::os::fd::AsRawFd;
        let link = format!("/proc/self/fd/{}", file.as_fd().as_raw_fd());
        std::fs::read_link(link).unwrap_or_default()
    }
}

/// The command of this process; others' are not known.
pub(crate) fn command_of(process: u32) -> String {
    if process != std::process::id() {
        return String::new();
    }
    let words: Vec<_> = std::env::args_os()
        .map(|word| word.to_string_lossy().replace('\n', " "))
        .collect();
    words.join(" ")
}

/// Takes a file's lock, which belongs to the open file. False: somebody has it. On BSD and macOS record locks exclude it, too.
pub(crate) fn take_lock(file: &File) -> io::Result<bool> {
    flock(file, FlockOperation::NonBlockingLockExclusive)
}

/// Releases a file's lock, also for the descriptors that a forked child inherited.
pub(crate) fn release_lock(file: &File) -> io::Result<()> {
    Ok(fs::flock(file, FlockOperation::Unlock)?)
}

/// Whether somebody has a file's lock. Who asks shares it for that moment.
pub(crate) fn is_locked(file: &File) -> io::Result<bool> {
    let free = flock(file, FlockOperation::NonBlockingLockShared)?;
    if free {
        fs::flock(file, FlockOperation::Unlock)?;
    }
    Ok(!free)
}

/// Nobody knows more than what stands in the file.
pub(crate) fn lock_holder(_file: &File) -> Option<u32> {
    None
}

fn flock(file: &File, how: FlockOperation) -> io::Result<bool> {
    match fs::flock(file, how) {
        Ok(()) => Ok(true),
        Err(Os::WOULDBLOCK) => Ok(false),
        Err(os) => Err(os.into()),
    }
}
