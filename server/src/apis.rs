//! Starts the Schema Registry and the HTTP API beside a node.

use std::fmt::Display;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;

use ottla_cli::encoding;
use ottla_machine::Note;
use ottla_operations::connection::{BOOTSTRAP, Connection};
use ottla_runtime::apis::ApiRoute;
use ottla_runtime::configuration::Configuration;
use ottla_runtime::local_node::LocalNode;
use ottla_runtime::node::{Failure, Node};
use ottla_runtime::providers;
use ottla_web::{BoundApi, RegistryAccess, Server};

use crate::logging;

/// The APIs of a node that has not started yet. Their errors come before any data is touched.
#[derive(Default)]
pub(crate) struct NodeApis {
    registry: Option<(BoundApi, Store)>,
    proxy: Option<BoundApi>,
    /// The position of the callers' listener.
    listener: usize,
    /// The position of the listener whose keys serve HTTPS.
    https: Option<usize>,
}

/// The registry's own connection.
struct Store {
    /// Its bootstrap is empty if it uses `listener`.
    connection: Connection,
    listener: usize,
    keys: Keys,
}

/// The source of the TLS keys of the registry's own connection.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Keys {
    /// The listener's current stores, with the node's certificate.
    Node,
    /// The same without that certificate.
    Trust,
    /// The `ssl.*` settings of a file.
    File,
}

/// The running APIs.
pub(crate) struct RunningApis {
    registry: Option<Server>,
    proxy: Option<Server>,
    /// How the console reaches the registry, and the address that it dials.
    pub access: Option<(RegistryAccess, SocketAddr)>,
}

impl NodeApis {
    /// Binds the ports of the APIs that the configuration has.
    pub fn prepare(node: &Configuration) -> Result<NodeApis, Failure> {
        let Some(by) = node.apis.any() else {
            return Ok(NodeApis::default());
        };
        if node.quorum.without_clients {
            let why = "a dedicated controller serves no clients: set this on a broker";
            return Err(misuse(by, why));
        }
        let route = ApiRoute::choose(node.access(), 0, node.apis.plaintext);
        let route = route.map_err(|why| misuse(by, why))?;
        let bind = |address| BoundApi::bind(address, &route);
        let registry = node.apis.registry.as_ref();
        let registry =
            registry.map(|it| Ok::<_, Failure>((bind(it)?, store(node, &route, &it.1)?)));
        Ok(NodeApis {
            registry: registry.transpose()?,
            proxy: node.apis.proxy.as_ref().map(bind).transpose()?,
            listener: route.client.listener,
            https: route.https,
        })
    }

    /// Starts to serve. Requests wait until the node is ready.
    pub fn start(self, node: &Node) -> Result<RunningApis, Failure> {
        let address = |listener: usize| node.told[listener].address.to_string();
        let broken = |what, why| Failure::Broken(format!("cannot start the {what}: {why}"));
        let attach = |bound: BoundApi| {
            let log = Arc::new(|level, text: &str| {
                let text = text.to_owned();
                logging::note(Note { level, text });
            });
            let api = bound.attach(&node.handle(), &address(self.listener), log);
            let api = api.map(|it| {
                it.with_host_acls(node.handle(), &node.told[self.listener].name)
                    .with_audit(node.handle())
            });
            api.map_err(std::io::Error::other)
        };
        let registry = self.registry.map(|(bound, store)| {
            let (mut store, listener, keys) = (store.connection, store.listener, store.keys);
            if keys != Keys::File {
                store.keys = node.handle().client_keys(listener, keys == Keys::Node);
            }
            for it in node.handle().redirects(listener) {
                store.redirect(&it.advertised.host, it.advertised.port, it.local);
            }
            let invalid = |why| misuse("the registry's own client settings", why);
            if store.bootstrap().is_empty() {
                store.set(BOOTSTRAP, address(listener)).map_err(invalid)?;
            }
            // Building a client validates the values and loads the keys.
            store.admin().log(|_, _| {}).build().map_err(invalid)?;
            let server = attach(bound).and_then(|api| ottla_registry::serve(api, store));
            server.map_err(|why| broken("schema registry", why))
        });
        let registry = registry.transpose()?;
        let access = registry.as_ref().map(|it| RegistryAccess {
            url: it.url().to_owned(),
            keys: (self.https).and_then(|it| node.handle().client_keys(it, false)),
        });
        let dialed = registry.as_ref().map(Server::local_address);
        let proxy = self
            .proxy
            .map(|bound| ottla_proxy::serve(attach(bound)?, access.clone(), dialed));
        Ok(RunningApis {
            access: access.zip(dialed),
            registry,
            proxy: proxy.transpose().map_err(|why| broken("HTTP API", why))?,
        })
    }
}

impl RunningApis {
    /// The lines for the standard output.
    pub fn lines(&self) -> impl Iterator<Item = String> {
        let all = [
            ("schema registry", &self.registry),
            ("HTTP API", &self.proxy),
        ]
        .into_iter();
        all.filter_map(|(name, it)| Some(format!("{name} on {}", it.as_ref()?.url())))
    }
}

fn misuse(by: &str, why: impl Display) -> Failure {
    Failure::Misuse(format!("{by}: {why}"))
}

/// Builds the connection with which the registry reads and writes its topic.
fn store(node: &Configuration, callers: &ApiRoute, by: &str) -> Result<Store, Failure> {
    let file = node.apis.registry_client.as_ref();
    let by = file.map_or(by, |(_, by)| by);
    let build = || -> Result<Store, String> {
        let (settings, listener, keys) = match file {
            None => node
                .access()
                .own_route()
                .map(|it| (it.settings, it.listener, Keys::Node))?,
            Some((path, _)) => with_defaults(read(path)?, node, callers),
        };
        let mut store = Connection::new("");
        let id = ("client.id".to_owned(), "ottla-registry".to_owned());
        for (name, value) in [id].into_iter().chain(settings) {
            store.set(&name, value).map_err(|why| why.to_string())?;
        }
        Ok(Store {
            connection: store,
            listener,
            keys,
        })
    };
    build().map_err(|why| misuse(by, why))
}

type Pairs = Vec<(String, String)>;

fn read(path: &Path) -> Result<Pairs, String> {
    let bytes = std::fs::read(path).map_err(|why| format!("cannot read the file: {why}"))?;
    let pairs = encoding::parse_properties(&bytes);
    let pairs = pairs.and_then(|it| providers::resolve_client_file(it, |_| true));
    let pairs = pairs.map_err(|(line, why)| format!("line {line}: {why}"))?;
    // The message leaves out an unknown name, which may be a stray part of a password.
    let mut known = Connection::new("");
    match pairs.iter().find(|it| known.set(&it.key, "").is_err()) {
        Some(pair) => Err(format!(
            "line {} is not a supported client setting",
            pair.line
        )),
        None => Ok(pairs.into_iter().map(|it| (it.key, it.value)).collect()),
    }
}

/// A file without `security.protocol` has only a login for the callers' listener. Otherwise the
/// registry uses the first listener with that protocol.
fn with_defaults(file: Pairs, node: &Configuration, callers: &ApiRoute) -> (Pairs, usize, Keys) {
    let Some((_, protocol)) = file.iter().rfind(|it| it.0 == "security.protocol") else {
        let (mut settings, listener) = (callers.client.settings.clone(), callers.client.listener);
        let has_stores = file.iter().any(|it| it.0.starts_with("ssl"));
        if has_stores {
            settings.extend(node.access().trust(listener));
        }
        settings.extend(file);
        let keys = if has_stores { Keys::File } else { Keys::Trust };
        return (settings, listener, keys);
    };
    let listeners = &node.listeners;
    let mut protocols = listeners
        .client
        .iter()
        .map(|it| listeners.protocol(&it.name));
    let found = protocols.position(|it| it.name().eq_ignore_ascii_case(protocol.trim()));
    (file, found.unwrap_or(callers.client.listener), Keys::File)
}
