//! Relays a connection to a dependency, whose protocol is unknown.
//!
//! A request is what the client sends after the server has last sent something, and the server's
//! next bytes are its response. That fits HTTP/1 and the protocols of most databases.

use std::io;
use std::sync::Arc;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::tap::{Release, Tap};
use crate::dependency::Dependency;
use crate::history::{ProcessId, Reply, What};
use crate::plan::{Api, Moment};

const BUFFER_BYTES: usize = 16 << 10;
const UNAVAILABLE: &[u8] =
    b"HTTP/1.1 503 Service Unavailable\r\nContent-Length: 0\r\nConnection: close\r\n\r\n";

/// The way from one process to one dependency.
pub struct Link {
    pub tap: Arc<Tap>,
    pub process: ProcessId,
    pub dependency: Dependency,
}

impl Link {
    pub async fn serve(self: Arc<Self>, client: TcpStream) {
        match TcpStream::connect(&self.dependency.addresses[..]).await {
            Ok(server) => {
                self.tap.state().history.connection_error = None;
                // Each peer sees an error of the other as a closed connection.
                let _ = self.relay(client, server).await;
            }
            // A server that `--setup` has started may not listen yet.
            Err(why) => {
                let name = &self.dependency.name;
                self.tap.state().history.connection_error = Some(format!(
                    "cannot connect to --dependency {name}: {why}. Start it first, or with --setup."
                ));
            }
        }
    }

    async fn relay(&self, mut client: TcpStream, mut server: TcpStream) -> io::Result<()> {
        client.set_nodelay(true)?;
        server.set_nodelay(true)?;
        let mut request = vec![0; BUFFER_BYTES];
        let mut response = vec![0; BUFFER_BYTES];
        // The event of the request that awaits its response.
        let mut call = None;
        let mut may_send = true;
        loop {
            tokio::select! {
                read = client.read(&mut request), if may_send => {
                    let bytes = &request[..read?];
                    if bytes.is_empty() {
                        may_send = false;
                        server.shutdown().await?;
                    } else if call.is_none() {
                        call = self.admit(&mut client, bytes).await?;
                        if call.is_none() {
                            return Ok(());
                        }
                    }
                    server.write_all(bytes).await?;
                }
                read = server.read(&mut response) => {
                    let bytes = &response[..read?];
                    if bytes.is_empty() || !self.deliver(call.take()).await {
                        return Ok(());
                    }
                    client.write_all(bytes).await?;
                }
            }
        }
    }

    /// Returns the event of a new request, or `None` if a fault has failed it.
    async fn admit(&self, client: &mut TcpStream, start: &[u8]) -> io::Result<Option<usize>> {
        let name = &self.dependency.name;
        let what = What::Call(name.clone());
        let event = self
            .tap
            .state()
            .history
            .add(self.tap.now(), self.process, what);
        if !self.passes(Moment::Before).await {
            return Ok(None);
        }
        if self.tap.state().failing.as_ref() != Some(name) {
            return Ok(Some(event));
        }
        let mut lines = start.split(|it| *it == b'\n');
        if lines
            .next()
            .is_some_and(|it| it.ends_with(b" HTTP/1.1\r") || it.ends_with(b" HTTP/1.0\r"))
        {
            client.write_all(UNAVAILABLE).await?;
            client.shutdown().await?;
            // Unread bytes would reset the connection before the client has the response.
            tokio::io::copy(client, &mut tokio::io::sink()).await?;
        }
        Ok(None)
    }

    /// Returns false if a fault drops the response.
    async fn deliver(&self, call: Option<usize>) -> bool {
        let Some(event) = call else {
            return true;
        };
        self.tap.state().history.events[event].is_applied = true;
        let passes = self.passes(Moment::After).await;
        if passes {
            let event = &mut self.tap.state().history.events[event];
            event.ended = self.tap.now();
            event.reply = Reply::Success;
        }
        passes
    }

    async fn passes(&self, moment: Moment) -> bool {
        let points = [Api::Dependency.of(&self.dependency.name)];
        self.tap.hold(&points, moment, self.process, 0).await == Release::Pass
    }
}
