//! The HTTP servers of an embedded broker or cluster: the console, the Schema Registry and the HTTP
//! API. A cluster has one of each. They outlive the restarts of its nodes, so their URLs stay valid.

use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};

use ottla_broker::FAULT_EXEMPT_CLIENT_ID;
use ottla_console::{Listener, Target};
use ottla_operations::connection::Connection;
use ottla_runtime::apis::ApiRoute;
use ottla_runtime::console::ClientRoute;
use ottla_runtime::local_node::{LocalCluster, LocalNode};
use ottla_runtime::node::Failure;
use ottla_web::{BoundApi, RegistryAccess, Server};

use crate::embedded_node::EmbeddedNode;
use crate::error::{Error, ErrorKind};
use crate::locked;
use crate::log::{Log, emit};
use crate::secured::Secured;

/// The servers that the settings have turned on.
#[derive(Default)]
pub(crate) struct Servers {
    pub console_url: Option<String>,
    pub registry_url: Option<String>,
    pub proxy_url: Option<String>,
    console: Mutex<Option<Server>>,
    apis: Mutex<Vec<Server>>,
}

/// The running nodes that the servers connect to.
pub(crate) struct Backend<'a> {
    /// The first node, whose settings all nodes share.
    pub node: &'a EmbeddedNode,
    /// The other nodes of a cluster.
    pub others: &'a [EmbeddedNode],
    /// The advertised addresses, by node and then by listener.
    pub addresses: &'a [Vec<String>],
    /// The position of the first listener for clients.
    pub first: usize,
    pub secured: Option<&'a Secured>,
    pub log: &'a Log,
}

impl Servers {
    pub fn start(backend: &Backend<'_>) -> Result<Servers, Error> {
        let (registry, proxy) = backend.apis()?;
        let console = backend.console(registry.as_ref().map(|it| it.1.clone()))?;
        let registry = registry.map(|it| it.0);
        let url = |server: &Option<Server>| server.as_ref().map(|it| it.url().to_owned());
        Ok(Servers {
            console_url: url(&console),
            registry_url: url(&registry),
            proxy_url: url(&proxy),
            console: Mutex::new(console),
            apis: Mutex::new(registry.into_iter().chain(proxy).collect()),
        })
    }

    /// The topic of the Schema Registry, if it runs.
    pub fn registry_topic(&self) -> Option<&'static str> {
        self.registry_url.as_ref().map(|_| ottla_registry::TOPIC)
    }

    /// Makes the APIs forget their logins, topics and schemas.
    pub fn renew_apis(&self) {
        locked(&self.apis).iter().for_each(Server::renew);
    }

    pub fn close(&self) {
        locked(&self.console).take();
        locked(&self.apis).clear();
    }
}

/// How to reach the registry, and the address to dial.
type OwnRegistry = (RegistryAccess, SocketAddr);
type Apis = (Option<(Server, OwnRegistry)>, Option<Server>);

impl Backend<'_> {
    fn apis(&self) -> Result<Apis, Error> {
        let node = &self.node.configuration;
        let Some(by) = node.apis.any() else {
            return Ok((None, None));
        };
        if let Some((_, by)) = &node.apis.registry_client {
            let why = format!("{by}: an embedded registry has its own login: remove this setting");
            return Err(Error::invalid(why));
        }
        let route = ApiRoute::choose(node.access(), self.first, node.apis.plaintext);
        let route = route.map_err(|why| Error::invalid(format!("{by}: {why}")))?;
        let handle = self.cluster()?;
        let attach = |address| {
            let bound = BoundApi::bind(address, &route).map_err(unbound)?;
            let log = self.log.clone();
            let log = Arc::new(move |level, line: &str| emit(&log, level, line));
            let bootstrap = self.bootstrap(route.client.listener);
            Ok::<_, Error>(bound.attach(&handle, &bootstrap, log)?)
        };
        let registry = node.apis.registry.as_ref().map(|address| {
            let server = ottla_registry::serve(attach(address)?, self.store()?);
            let server = server.map_err(|why| failed("schema registry", why))?;
            let keys = route.https.and_then(|it| handle.client_keys(it));
            let url = server.url().to_owned();
            let address = server.local_address();
            Ok::<_, Error>((server, (RegistryAccess { url, keys }, address)))
        });
        let registry = registry.transpose()?;
        let proxy = node.apis.proxy.as_ref().map(|address| {
            let (access, dialed) = registry.as_ref().map(|it| it.1.clone()).unzip();
            ottla_proxy::serve(attach(address)?, access, dialed)
                .map_err(|why| failed("HTTP API", why))
        });
        Ok((registry, proxy.transpose()?))
    }

    /// The registry connects as the test helpers do, so ACLs and request faults do not affect it.
    fn store(&self) -> Result<Connection, Error> {
        let mut store = Connection::new(&self.bootstrap(0));
        for it in self.cluster()?.redirects(0) {
            store.redirect(&it.advertised.host, it.advertised.port, it.local);
        }
        store.set("client.id", FAULT_EXEMPT_CLIENT_ID)?;
        for (name, value) in self.secured.iter().flat_map(|it| it.internal_login()) {
            store.set(name, value)?;
        }
        Ok(store)
    }

    fn console(&self, registry: Option<OwnRegistry>) -> Result<Option<Server>, Error> {
        let node = &self.node.configuration;
        let Some(settings) = &node.console else {
            return Ok(None);
        };
        let listener = Listener::bind(settings, "console-").map_err(unbound)?;
        let route = ClientRoute::to(self.first, &node.listeners, &node.security, &node.statics);
        let mut target = Target::of_node(&self.cluster()?, &self.bootstrap(self.first), route)?;
        (target.registry, target.registry_address) = registry.unzip();
        let console = listener.serve(target);
        console.map(Some).map_err(|why| failed("console", why))
    }

    fn cluster(&self) -> Result<LocalCluster, Error> {
        let others = self.others.iter().map(EmbeddedNode::running);
        let others = others.collect::<Result<_, _>>()?;
        Ok(LocalCluster::new(self.node.running()?, others))
    }

    fn bootstrap(&self, listener: usize) -> String {
        let addresses = self.addresses.iter().map(|of_node| &*of_node[listener]);
        addresses.collect::<Vec<_>>().join(",")
    }
}

/// No supervisor restarts an embedded broker, so every such address is an invalid argument.
fn unbound(failure: Failure) -> Error {
    Error::invalid(failure.to_string())
}

fn failed(server: &str, why: io::Error) -> Error {
    Error::new(
        ErrorKind::Broken,
        format!("cannot start the {server}: {why}"),
    )
}
