//! The proxy between the service and the cluster, and its other dependencies. It records each
//! request, and holds the one at which a fault is aimed.
//!
//! Every process has its own port for each node, so the proxy knows the sender of a request without
//! any help from its client. All connections run on one thread.

mod addresses;
mod calls;
mod connection;
mod observe;
mod security;
mod shares;
mod tap;

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::thread::{self, JoinHandle};

use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;

use self::calls::Link;
use self::connection::Route;
pub use self::security::Security;
pub use self::tap::{Block, Caught, Release, Tap};
use crate::dependency::Dependency;
use crate::history::ProcessId;

/// The addresses of one process.
pub struct Endpoints {
    pub bootstrap: String,
    /// The name and the value of each dependency.
    pub dependencies: Vec<(String, String)>,
}

/// Dropping it closes all connections.
pub struct Proxy {
    tap: Arc<Tap>,
    /// The addresses of nodes 1 and up.
    nodes: Vec<SocketAddr>,
    dependencies: Vec<Dependency>,
    security: Arc<Security>,
    runtime: Handle,
    thread: Option<(oneshot::Sender<()>, JoinHandle<()>)>,
}

impl Proxy {
    pub fn start(
        tap: Arc<Tap>,
        nodes: Vec<SocketAddr>,
        dependencies: Vec<Dependency>,
        security: Security,
    ) -> io::Result<Proxy> {
        let runtime = Builder::new_current_thread().enable_io().build()?;
        let handle = runtime.handle().clone();
        let (stop, stopped) = oneshot::channel();
        let thread = thread::Builder::new().name("ottla-chaos".into());
        let thread = thread.spawn(move || drop(runtime.block_on(stopped)))?;
        Ok(Proxy {
            tap,
            nodes,
            dependencies,
            security: Arc::new(security),
            runtime: handle,
            thread: Some((stop, thread)),
        })
    }

    /// Opens the ports of a process until it has ended.
    pub fn listen(&self, process: ProcessId) -> io::Result<Endpoints> {
        let _inside = self.runtime.enter();
        let bound: io::Result<Vec<_>> = self.nodes.iter().map(|_| bind()).collect();
        let (listeners, ports): (Vec<_>, Vec<_>) = bound?.into_iter().unzip();
        for (index, listener) in listeners.into_iter().enumerate() {
            let route = Arc::new(Route {
                tap: self.tap.clone(),
                process,
                node: index as i32 + 1,
                broker: self.nodes[index],
                ports: ports.clone(),
                security: self.security.clone(),
            });
            let serve = move |client| route.clone().serve(client);
            tokio::spawn(accept(listener, self.tap.clone(), process, serve));
        }
        let mut dependencies = Vec::new();
        for dependency in &self.dependencies {
            let (listener, port) = bind()?;
            dependencies.push((dependency.name.clone(), dependency.through(port)));
            let link = Arc::new(Link {
                tap: self.tap.clone(),
                process,
                dependency: dependency.clone(),
            });
            let serve = move |client| link.clone().serve(client);
            tokio::spawn(accept(listener, self.tap.clone(), process, serve));
        }
        let addresses: Vec<String> = ports.iter().map(|it| format!("127.0.0.1:{it}")).collect();
        Ok(Endpoints {
            bootstrap: addresses.join(","),
            dependencies,
        })
    }

    pub fn dependencies(&self) -> &[Dependency] {
        &self.dependencies
    }
}

fn bind() -> io::Result<(TcpListener, u16)> {
    let listener = std::net::TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    listener.set_nonblocking(true)?;
    let port = listener.local_addr()?.port();
    Ok((TcpListener::from_std(listener)?, port))
}

/// Serves a port until its process has ended.
async fn accept<F: Future<Output = ()> + Send + 'static>(
    listener: TcpListener,
    tap: Arc<Tap>,
    process: ProcessId,
    serve: impl Fn(TcpStream) -> F,
) {
    let mut block = tap.block.subscribe();
    while !tap.has_ended(process) {
        let accepted = tokio::select! {
            accepted = listener.accept() => accepted,
            _ = block.changed() => continue,
        };
        match accepted {
            Ok((client, _)) => drop(tokio::spawn(serve(client))),
            Err(why) if why.kind() == io::ErrorKind::ConnectionAborted => {}
            Err(why) => {
                let why = format!("cannot accept a connection: {why}");
                tap.state().failure.get_or_insert(why);
                return;
            }
        }
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        if let Some((stop, thread)) = self.thread.take() {
            drop(stop);
            // The runtime catches the panics of its tasks.
            let _ = thread.join();
        }
    }
}
