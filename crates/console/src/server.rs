//! Binds and starts the console, which runs on a server of [`ottla_web`].

use std::io;
use std::net::IpAddr;
use std::rc::Rc;
use std::time::Duration;

use hyper::body::Incoming;
use ottla_settings::console::ConsoleSettings;
use ottla_settings::failure::Failure;
use ottla_web::{Handler, Response, Server, Site, Socket};
use tokio::time::sleep;

use crate::app::App;
use crate::session::random_token;
use crate::sql_worker::SqlWorker;
use crate::target::Target;
use crate::{limits, router};

/// A bound socket on which no console runs yet. Binding first lets a node fail before it starts.
#[derive(Debug)]
pub struct Listener {
    socket: Socket,
    site: Site,
    sql: Option<SqlWorker>,
}

/// A running console. Dropping it ends all sessions and closes the port. Unless users log in with
/// SASL, its URL contains the access token.
pub type Console = Server;

impl Listener {
    /// Validates the settings and binds the port. An error names the setting at fault, and
    /// recommends others by their names after `prefix`, such as `--console-`.
    pub fn bind(settings: &ConsoleSettings, prefix: &str) -> Result<Listener, Failure> {
        let misuse = |by: &str, why| Failure::Misuse(format!("{by}: {why}"));
        let mut site = Site::default();
        if let Some((url, by)) = &settings.url {
            site.set_url(url).map_err(|why| misuse(by, why))?;
        }
        if let Some((path, by)) = &settings.keystore {
            site.set_keystore(path).map_err(|why| misuse(by, why))?;
        }
        let sql = SqlWorker::new(settings, prefix).map_err(Failure::Misuse)?;
        let socket = Socket::bind(&settings.address, |address| match site.allows(address) {
            true => Ok(()),
            false => Err(format!(
                "other machines could reach the console without encryption: listen on 127.0.0.1, \
                 serve HTTPS with {prefix}keystore, or declare a proxy with {prefix}url"
            )),
        })?;
        Ok(Listener { socket, site, sql })
    }

    /// Starts the console's thread. The console connects to the cluster when a user logs in.
    pub fn serve(self, target: Target) -> io::Result<Console> {
        let Listener { socket, site, sql } = self;
        let token = match target.mechanisms.is_empty() {
            true => Some(random_token().map_err(|it| io::Error::other(it.message))?),
            false => None,
        };
        let origin = site.origin(&socket.host, socket.bound);
        // Browsers do not send a fragment, so the token stays out of the logs of proxies.
        let fragment = token.as_ref().map(|token| format!("#token={token}"));
        let url = format!("{origin}/{}", fragment.unwrap_or_default());
        let clients = ottla_client::Runtime::start().map_err(io::Error::other)?;
        // Consoles in containers have the same port, but differ in the port of their URL.
        let port = origin.rsplit(':').next().and_then(|it| it.parse().ok());
        let cookie = format!("ottla-{}", port.unwrap_or(443_u16));
        socket.serve(url, site.keys(), move || {
            let (site, target, clients) = (site.clone(), target.clone(), clients.clone());
            App::new(
                site,
                target,
                sql.clone(),
                token.clone(),
                cookie.clone(),
                clients,
            )
        })
    }
}

impl Handler for App {
    const NAME: &'static str = "ottla-console";
    const CONNECTIONS: usize = limits::CONNECTIONS;
    const HEADER_TIMEOUT: Duration = limits::READ_TIMEOUT;

    async fn respond(self: Rc<App>, peer: IpAddr, request: hyper::Request<Incoming>) -> Response {
        router::respond(self, peer, request).await
    }

    /// Ends the live tails, and frees the credentials, of sessions that make no further request.
    async fn run(&self) {
        loop {
            sleep(Duration::from_secs(1)).await;
            self.sessions.expire();
        }
    }
}
