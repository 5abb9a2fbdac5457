//! Adapts turmoil's network to the names that the shared files use.

use std::future::Future;
use std::io;
use std::pin::pin;
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
pub(crate) use tokio::task::spawn_local;
use tokio::time::timeout;
pub(crate) use turmoil::net::{TcpListener as Listener, TcpStream as Stream};

/// Polls whether the stream accepts a write.
pub(crate) fn poll_writable(stream: &Stream, context: &mut Context<'_>) -> Poll<io::Result<()>> {
    pin!(stream.writable()).as_mut().poll(context)
}

/// Half-closes the stream and waits for the peer to close its end.
pub(crate) async fn half_close(mut stream: Stream, limit: Duration) -> io::Result<()> {
    stream.shutdown().await?;
    match timeout(limit, stream.read(&mut [0])).await? {
        Ok(count) => assert_eq!(count, 0, "the server sent unexpected data"),
        Err(error) => assert_eq!(error.kind(), io::ErrorKind::ConnectionReset),
    }
    Ok(())
}
