//! Adapts madsim to the traits of `ottla_io::simulated`. madsim controls `Instant::now` by
//! replacing `clock_gettime`.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use madsim::net::{TcpListener, TcpStream};
use ottla_io::simulated::{Accept, Call, Io, Simulator, Stream};

pub(crate) struct Madsim;

impl Simulator for Madsim {
    fn spawn(&self, task: Pin<Box<dyn Future<Output = ()>>>) {
        madsim::task::spawn_local(task);
    }

    fn sleep(&self, duration: Duration) -> Call<'static, ()> {
        Box::pin(madsim::time::sleep(duration))
    }

    fn connect<'a>(&self, host: &'a str, port: u16) -> Call<'a, io::Result<Box<dyn Stream>>> {
        Box::pin(async move { TcpStream::connect((host, port)).await.map(boxed) })
    }
}

pub(crate) struct Listener(pub(crate) TcpListener);

impl Accept for Listener {
    fn accept(&self) -> Call<'_, io::Result<Box<dyn Stream>>> {
        Box::pin(async { Ok(boxed(self.0.accept().await?.0)) })
    }
}

fn boxed(stream: TcpStream) -> Box<dyn Stream> {
    Box::new(Connection(stream))
}

struct Connection(TcpStream);

impl Stream for Connection {
    fn io(&mut self) -> &mut dyn Io {
        &mut self.0
    }

    fn peer_addr(&self) -> io::Result<SocketAddr> {
        self.0.peer_addr()
    }

    /// Always ready, because madsim's streams have unbounded buffers.
    fn poll_writable(&self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}
