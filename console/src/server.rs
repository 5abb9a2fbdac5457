//! The console's thread: accepts connections, applies their limits, and passes requests to
//! [`crate::router`].

use std::cell::Cell;
use std::convert::Infallible;
use std::io;
use std::net::{IpAddr, SocketAddr, TcpListener, ToSocketAddrs};
use std::rc::Rc;
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use http_body_util::BodyExt;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use ottla_runtime::binding;
use ottla_runtime::console::ConsoleSettings;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::{Semaphore, oneshot};
use tokio::task::{LocalSet, spawn_local};
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tokio_rustls::TlsAcceptor;

use crate::app::App;
use crate::session::random_token;
use crate::site::Site;
use crate::target::Target;
use crate::{limits, router};

/// A bound socket on which no console runs yet. Binding first lets a node fail before it starts.
#[derive(Debug)]
pub struct Listener {
    socket: TcpListener,
    site: Site,
    origin: String,
}

/// A running console. Dropping it ends all sessions and closes the port.
#[derive(Debug)]
pub struct Console {
    url: String,
    running: Option<(oneshot::Sender<()>, JoinHandle<()>)>,
}

impl Listener {
    /// Validates the settings and binds the port. An error names the setting at fault, and
    /// recommends others by their names after `prefix`, such as `--console-`.
    pub fn bind(settings: &ConsoleSettings, prefix: &str) -> Result<Listener, String> {
        let mut site = Site::default();
        if let Some((url, by)) = &settings.url {
            site.set_url(url).map_err(|why| format!("{by}: {why}"))?;
        }
        if let Some((path, by)) = &settings.keystore {
            site.set_keystore(path)
                .map_err(|why| format!("{by}: {why}"))?;
        }
        let (address, by) = &settings.address;
        let failed = |error| binding::sentence(by, address, &error);
        let host = if address.host.is_empty() {
            "0.0.0.0"
        } else {
            &address.host
        };
        let resolved = (host, address.port).to_socket_addrs();
        let resolved: Vec<SocketAddr> = resolved.map_err(failed)?.collect();
        if !resolved.iter().all(|address| site.allows(*address)) {
            return Err(format!(
                "{by}: other machines could reach the console without encryption: listen on \
                 127.0.0.1, serve HTTPS with {prefix}keystore, or declare a proxy with {prefix}url"
            ));
        }
        let socket = TcpListener::bind(&resolved[..]).map_err(failed)?;
        socket.set_nonblocking(true).map_err(failed)?;
        let origin = site.origin(host, socket.local_addr().map_err(failed)?);
        Ok(Listener {
            socket,
            site,
            origin,
        })
    }

    /// Starts the console's thread. The console connects to the cluster when a user logs in.
    pub fn serve(self, target: Target) -> io::Result<Console> {
        let token = match target.mechanisms.is_empty() {
            true => Some(random_token().map_err(|it| io::Error::other(it.message))?),
            false => None,
        };
        // Browsers do not send a fragment, so the token stays out of the logs of proxies.
        let fragment = token.as_ref().map(|token| format!("#token={token}"));
        let url = format!("{}/{}", self.origin, fragment.unwrap_or_default());
        let clients = ottla_client::Runtime::start().map_err(io::Error::other)?;
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        let runtime = runtime.enable_io().enable_time().build()?;
        let socket = {
            let _entered = runtime.enter();
            tokio::net::TcpListener::from_std(self.socket)?
        };
        // Consoles in containers have the same port, but differ in the port of their URL.
        let port = self
            .origin
            .rsplit(':')
            .next()
            .and_then(|it| it.parse().ok());
        let cookie = format!("ottla-{}", port.unwrap_or(443_u16));
        let (stop, stopped) = oneshot::channel();
        let run = move || {
            let app = Rc::new(App::new(self.site, target, token, cookie, clients));
            LocalSet::new().block_on(&runtime, async {
                tokio::select! {
                    () = accept(socket, &app) => {}
                    () = expire_sessions(&app) => {}
                    _ = stopped => {}
                }
            });
        };
        let thread = thread::Builder::new().name("ottla-console".into());
        let running = Some((stop, thread.spawn(run)?));
        Ok(Console { url, running })
    }
}

impl Console {
    /// The URL to open. Unless users log in with SASL, it contains the access token.
    pub fn url(&self) -> &str {
        &self.url
    }
}

impl Drop for Console {
    fn drop(&mut self) {
        if let Some((stop, thread)) = self.running.take() {
            drop(stop);
            // A panic of the thread has been printed already.
            let _ = thread.join();
        }
    }
}

/// Frees the credentials and connections of sessions that make no further request.
async fn expire_sessions(app: &App) {
    loop {
        sleep(Duration::from_secs(30)).await;
        app.sessions.expire();
    }
}

async fn accept(socket: tokio::net::TcpListener, app: &Rc<App>) {
    let permits = Arc::new(Semaphore::new(limits::CONNECTIONS));
    while let Ok(permit) = permits.clone().acquire_owned().await {
        let Ok((stream, peer)) = socket.accept().await else {
            // Usually the process is out of file descriptors; an immediate retry would spin.
            sleep(Duration::from_millis(100)).await;
            continue;
        };
        let app = app.clone();
        spawn_local(async move {
            // A failure only delays the events of a live tail.
            let _ = stream.set_nodelay(true);
            match app.site.tls() {
                None => serve_connection(stream, peer.ip(), app).await,
                Some(tls) => {
                    let handshake = TlsAcceptor::from(tls).accept(stream);
                    if let Ok(Ok(stream)) = timeout(limits::READ_TIMEOUT, handshake).await {
                        serve_connection(stream, peer.ip(), app).await;
                    }
                }
            }
            drop(permit);
        });
    }
}

async fn serve_connection<S>(stream: S, peer: IpAddr, app: Rc<App>)
where
    S: AsyncRead + AsyncWrite + Unpin + 'static,
{
    let last_active = Rc::new(Cell::new(Instant::now()));
    let service = service_fn(|request| {
        let (app, last_active) = (app.clone(), last_active.clone());
        last_active.set(Instant::now());
        Box::pin(async move {
            let response = router::respond(app, peer, request).await;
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
        .header_read_timeout(limits::READ_TIMEOUT)
        .max_buf_size(limits::HEADER_BYTES)
        .serve_connection(TokioIo::new(stream), service);
    // hyper responds to a malformed request itself, and other errors mean that the peer has left.
    tokio::select! {
        _ = connection => {}
        () = idle => {}
    }
}
