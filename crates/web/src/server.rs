//! A server's thread: accepts connections, applies their limits, and passes requests to a
//! [`Handler`].

use std::cell::{Cell, RefCell};
use std::convert::Infallible;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, ToSocketAddrs, UdpSocket};
use std::rc::Rc;
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use http_body_util::BodyExt;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use ottla_pki::ServerKeys;
use ottla_settings::address::Address;
use ottla_settings::failure::{Failure, bind_failure};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::{Semaphore, mpsc};
use tokio::task::{LocalSet, spawn_local};
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tokio_rustls::TlsAcceptor;

use crate::body::Response;
use crate::limits;

/// Responds to the requests of one server. Only the server's thread uses it.
pub trait Handler: 'static {
    /// The name of the thread.
    const NAME: &'static str;
    /// The most open connections.
    const CONNECTIONS: usize;
    /// How long a connection may take to send the headers of its next request.
    const HEADER_TIMEOUT: Duration;

    /// Responds to a request. The future is dropped if the peer disconnects.
    fn respond(
        self: Rc<Self>,
        peer: IpAddr,
        request: hyper::Request<Incoming>,
    ) -> impl Future<Output = Response>;

    /// Background work, which is dropped with the handler.
    fn run(&self) -> impl Future<Output = ()>;
}

/// A bound port on which no server runs yet. Binding first lets a node fail before it starts.
#[derive(Debug)]
pub struct Socket {
    listener: TcpListener,
    /// The host as it was configured.
    pub host: String,
    /// The bound address.
    pub bound: SocketAddr,
}

/// Disconnects when the handler has been replaced.
type Renewal = std::sync::mpsc::Sender<()>;

/// A running server. Dropping it closes the port and all connections.
#[derive(Debug)]
pub struct Server {
    url: String,
    bound: SocketAddr,
    running: Option<(mpsc::UnboundedSender<Renewal>, JoinHandle<()>)>,
}

impl Socket {
    /// Binds an address, if `check` accepts everything that it resolves to. `by` describes the
    /// setting for errors.
    pub fn bind(
        (address, by): &(Address, String),
        check: impl Fn(SocketAddr) -> Result<(), String>,
    ) -> Result<Socket, Failure> {
        let failed = |error| bind_failure(by, address, &error);
        let host = match &*address.host {
            "" => "0.0.0.0",
            host => host,
        };
        let resolved = (host, address.port).to_socket_addrs();
        let resolved: Vec<SocketAddr> = resolved.map_err(failed)?.collect();
        let checked = resolved.iter().copied().try_for_each(check);
        checked.map_err(|why| Failure::Misuse(format!("{by}: {why}")))?;
        let listener = TcpListener::bind(&resolved[..]).map_err(failed)?;
        listener.set_nonblocking(true).map_err(failed)?;
        Ok(Socket {
            host: host.to_owned(),
            bound: listener.local_addr().map_err(failed)?,
            listener,
        })
    }

    /// Starts the thread, which calls `make` for its handler. With `keys`, it serves HTTPS.
    pub fn serve<H: Handler>(
        self,
        url: String,
        keys: Option<ServerKeys>,
        mut make: impl FnMut() -> H + Send + 'static,
    ) -> io::Result<Server> {
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        runtime.thread_name(H::NAME);
        runtime.thread_stack_size(limits::STACK_BYTES);
        let runtime = runtime.enable_io().enable_time().build()?;
        let listener = {
            let _entered = runtime.enter();
            tokio::net::TcpListener::from_std(self.listener)?
        };
        let bound = self.bound;
        let (renew, renewals) = mpsc::unbounded_channel();
        let run = move || {
            LocalSet::new().block_on(&runtime, async {
                let current = Rc::new(RefCell::new(Rc::new(make())));
                tokio::select! {
                    () = accept(listener, keys, &current) => {}
                    () = supervise(&current, make, renewals) => {}
                }
            });
        };
        let thread = thread::Builder::new().name(H::NAME.into());
        let running = Some((renew, thread.stack_size(limits::STACK_BYTES).spawn(run)?));
        Ok(Server {
            url,
            bound,
            running,
        })
    }
}

impl Server {
    /// The URL for clients.
    pub fn url(&self) -> &str {
        &self.url
    }

    /// The address that a client in this process dials.
    pub fn local_address(&self) -> SocketAddr {
        let host = match self.bound.ip() {
            IpAddr::V4(Ipv4Addr::UNSPECIFIED) => Ipv4Addr::LOCALHOST.into(),
            // An IPv6 socket is dual-stack where the system allows it, and `::1` may be disabled.
            IpAddr::V6(Ipv6Addr::UNSPECIFIED) => match UdpSocket::bind((Ipv6Addr::LOCALHOST, 0)) {
                Ok(_) => Ipv6Addr::LOCALHOST.into(),
                Err(_) => Ipv4Addr::LOCALHOST.into(),
            },
            host => host,
        };
        SocketAddr::new(host, self.bound.port())
    }

    /// Replaces the handler and all its state, and waits for that. Connections stay open.
    pub fn renew(&self) {
        let (done, is_done) = std::sync::mpsc::channel();
        if let Some((renew, _)) = &self.running
            && renew.send(done).is_ok()
        {
            let _disconnected = is_done.recv();
        }
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        if let Some((renew, thread)) = self.running.take() {
            drop(renew);
            // A panic of the thread has been printed already.
            let _ = thread.join();
        }
    }
}

type Current<H> = Rc<RefCell<Rc<H>>>;

/// Runs the background work of each handler in turn, until the [`Server`] is dropped.
async fn supervise<H: Handler>(
    current: &Current<H>,
    mut make: impl FnMut() -> H,
    mut renewals: mpsc::UnboundedReceiver<Renewal>,
) {
    loop {
        let handler = current.borrow().clone();
        let task = spawn_local(async move { handler.run().await });
        let Some(_done) = renewals.recv().await else {
            return;
        };
        task.abort();
        let _ended = task.await;
        current.replace(Rc::new(make()));
    }
}

async fn accept<H: Handler>(
    listener: tokio::net::TcpListener,
    keys: Option<ServerKeys>,
    current: &Current<H>,
) {
    let permits = Arc::new(Semaphore::new(H::CONNECTIONS));
    while let Ok(permit) = permits.clone().acquire_owned().await {
        let Ok((stream, peer)) = listener.accept().await else {
            // Usually the process is out of file descriptors; an immediate retry would spin.
            sleep(Duration::from_millis(100)).await;
            continue;
        };
        let (current, tls) = (current.clone(), keys.as_ref().map(|keys| keys()));
        spawn_local(async move {
            // A failure only delays the parts of a stream.
            let _ = stream.set_nodelay(true);
            match tls {
                None => serve_connection(stream, peer.ip(), current).await,
                Some(tls) => {
                    let handshake = TlsAcceptor::from(tls).accept(stream);
                    if let Ok(Ok(stream)) = timeout(limits::READ_TIMEOUT, handshake).await {
                        serve_connection(stream, peer.ip(), current).await;
                    }
                }
            }
            drop(permit);
        });
    }
}

async fn serve_connection<S, H: Handler>(stream: S, peer: IpAddr, current: Current<H>)
where
    S: AsyncRead + AsyncWrite + Unpin + 'static,
{
    let last_active = Rc::new(Cell::new(Instant::now()));
    let service = service_fn(|request| {
        let (handler, last_active) = (current.borrow().clone(), last_active.clone());
        last_active.set(Instant::now());
        Box::pin(async move {
            let response = handler.respond(peer, request).await;
            // hyper takes no further frame while the peer is not reading.
            Ok::<_, Infallible>(
                response.map(|body| body.inspect_frame(move |_| last_active.set(Instant::now()))),
            )
        })
    });
    let idle = async {
        while last_active.get().elapsed() < limits::IDLE_TIMEOUT {
            sleep_until(last_active.get() + limits::IDLE_TIMEOUT).await;
        }
    };
    let connection = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(H::HEADER_TIMEOUT)
        .max_buf_size(limits::HEADER_BYTES)
        .serve_connection(TokioIo::new(stream), service);
    // hyper responds to a malformed request itself, and other errors mean that the peer has left.
    tokio::select! {
        _ = connection => {}
        () = idle => {}
    }
}
