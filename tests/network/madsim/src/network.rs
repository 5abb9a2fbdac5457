//! Adapts madsim's network to the names that the shared files use.

use std::io;
use std::task::{Context, Poll};
use std::time::Duration;

pub(crate) use madsim::net::{TcpListener as Listener, TcpStream as Stream};
pub(crate) use madsim::task::spawn_local;

/// Always ready, because madsim's streams have unbounded buffers.
pub(crate) fn poll_writable(_: &Stream, _: &mut Context<'_>) -> Poll<io::Result<()>> {
    Poll::Ready(Ok(()))
}

/// Does nothing, because madsim's streams do not support a half-close.
pub(crate) async fn half_close(_: Stream, _: Duration) -> io::Result<()> {
    Ok(())
}
