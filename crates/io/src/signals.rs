//! Blocks SIGPIPE in Ottla's own threads. `sendfile` raises the signal when the peer has
//! disconnected, and a host program written in another language might not ignore it. The mask
//! changes only for the calling thread and the threads that it starts.

use std::io;

/// Blocks SIGPIPE in this thread. A call that would raise the signal still returns an error.
#[allow(unsafe_code, reason = "no safe crate offers a thread's signal mask")]
pub(crate) fn block_pipe() -> io::Result<()> {
    // SAFETY: a signal set is plain data, and `sigemptyset` initializes it before it is read.
    let mut set: libc::sigset_t = unsafe { std::mem::zeroed() };
    // SAFETY: the pointers refer to a live set, and the old mask is not requested.
    let result = unsafe {
        libc::sigemptyset(&raw mut set);
        libc::sigaddset(&raw mut set, libc::SIGPIPE);
        libc::pthread_sigmask(libc::SIG_BLOCK, &raw const set, std::ptr::null_mut())
    };
    match result {
        0 => Ok(()),
        errno => Err(io::Error::from_raw_os_error(errno)),
    }
}
