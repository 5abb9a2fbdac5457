//! The port of the HTTP server, its certificate, and the way in which callers log in.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;

use ottla_cli::{Error, Result};
use ottla_operations::connection::Connection;
use ottla_pki::{Reloading, ServerKeys, Tls, Usage};
use ottla_settings::address::Address;
use ottla_settings::failure::Failure;
use ottla_web::{Api, Server, Socket};

use super::routes::Routes;
use crate::args::{Args, mechanism};
use crate::log;
use crate::worker::Worker;

/// A bound port. Binding first lets the worker fail before it joins the group.
pub(crate) struct Endpoint {
    socket: Socket,
    keys: Option<ServerKeys>,
    /// The cluster without the worker's identity.
    anonymous: Connection,
    /// Empty if the cluster has no logins.
    mechanisms: Vec<String>,
    /// False if the cluster knows its clients by their certificates, which callers cannot lend.
    accepts_callers: bool,
}

impl Endpoint {
    pub fn bind(args: &Args, connection: &Connection) -> Result<Endpoint> {
        let mechanisms = mechanisms(args, connection)?;
        let keys = args.keystore.as_deref().map(load_keys).transpose()?;
        let is_safe = mechanisms.is_empty() || keys.is_some() || args.plaintext;
        let check = |address: SocketAddr| match is_safe || address.ip().is_loopback() {
            true => Ok(()),
            false => Err(
                "passwords would cross the network unencrypted: listen on 127.0.0.1, add \
                          --keystore, or add --plaintext behind a proxy that terminates TLS"
                    .to_owned(),
            ),
        };
        let address = (args.listen.clone(), format!("--listen {}", args.listen));
        let socket = Socket::bind(&address, check).map_err(|failure| match failure {
            Failure::Misuse(why) => Error::usage(why),
            Failure::Broken(why) => Error::failed(why),
        })?;
        Ok(Endpoint {
            socket,
            keys,
            anonymous: connection.without_identity(),
            accepts_callers: !mechanisms.is_empty() || !connection.has_client_key(),
            mechanisms,
        })
    }

    pub fn port(&self) -> u16 {
        self.socket.bound.port()
    }

    pub fn url(&self) -> String {
        let scheme = if self.keys.is_some() { "https" } else { "http" };
        let (host, port) = (self.socket.host.clone(), self.port());
        format!("{scheme}://{}", Address { host, port })
    }

    pub fn serve(self, worker: Arc<Worker>) -> Result<Server> {
        let log = Arc::new(|_, text: &str| log::warn(text));
        let api = Api::standalone(self.socket, self.keys, self.anonymous, self.mechanisms, log);
        let server = api.serve(move |_| Routes::new(worker.clone(), self.accepts_callers));
        server.map_err(|why| Error::failed(why).within("cannot start the HTTP server"))
    }
}

fn mechanisms(args: &Args, connection: &Connection) -> Result<Vec<String>> {
    match (connection.uses_sasl(), args.login_mechanisms.is_empty()) {
        (true, false) => Ok(args.login_mechanisms.clone()),
        (true, true) => {
            let own = mechanism(connection.get("sasl.mechanism").unwrap_or_default());
            Ok(vec![own.map_err(|why| {
                Error::usage(why).within("sasl.mechanism")
            })?])
        }
        (false, true) => Ok(Vec::new()),
        (false, false) => Err(Error::usage(
            "--login-mechanisms needs a listener with SASL, because the cluster checks each login: \
             set security.protocol to SASL_SSL or SASL_PLAINTEXT",
        )),
    }
}

/// The server follows changes of the file.
fn load_keys(path: &Path) -> Result<ServerKeys> {
    let lookup = |name: &str| match name {
        "ssl.keystore.type" => Some("PEM".to_owned()),
        "ssl.keystore.location" => Some(path.display().to_string()),
        _ => None,
    };
    let tls = Reloading::load(Usage::Listener, &lookup, |why: &str| log::warn(why));
    let tls = tls.map_err(|why| Error::usage(why).within("--keystore"))?;
    Ok(Arc::new(move || {
        tls.with(Tls::server_config).expect("a listener has keys")
    }))
}
