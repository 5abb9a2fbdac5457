//! Builds the [`Configuration`] of each node of an embedded cluster.
//!
//! Each node has the inter-broker listener `NODES`, then the client listeners, then `CONTROLLER`.
//! In a data directory, the nodes use `node-1`, `node-2` and so on. These are created together, so
//! that their count is the cluster's size.

use std::path::{Path, PathBuf};

use ottla_broker::SecurityProtocol;
use ottla_io::Port;

use crate::builder::Builder;
use crate::error::{Error, ErrorKind};
use crate::secured::{Secured, list, named};
use ottla_runtime::address::Named;
use ottla_runtime::configuration::Configuration;
use ottla_runtime::settings::{Settings, Source};

/// The file that marks a formatted directory.
const FORMATTED: &str = "meta.properties";

/// The largest cluster. Each node needs three threads.
const MAX_NODES: usize = 9;

/// The settings that the builder derives for each node.
const DERIVED_SETTINGS: [&str; 15] = [
    "advertise",
    "advertised.listeners",
    "broker.id",
    "controller.listener.names",
    "controller.quorum.bootstrap.servers",
    "controller.quorum.voters",
    "data-dir",
    "inter.broker.listener.name",
    "listeners",
    "log.dir",
    "log.dirs",
    "metadata.log.dir",
    "metrics",
    "node.id",
    "process.roles",
];

/// Short timeouts: tests wait for failovers, and loopback has almost no latency.
const TIMEOUTS: [(&str, &str); 4] = [
    ("broker.heartbeat.interval.ms", "200"),
    ("broker.session.timeout.ms", "2000"),
    ("controller.quorum.fetch.timeout.ms", "1000"),
    ("replica.lag.time.max.ms", "3000"),
];

/// The election timeout of node 1, long enough for a busy machine. The first election does not wait
/// for it.
const ELECTION_MS: usize = 500;
/// Each further node waits this much longer, so that the nodes do not split the vote.
const ELECTION_STAGGER_MS: usize = 200;

/// The configuration and the reserved controller port of each of `count` nodes.
pub(crate) fn configurations(
    builder: &Builder,
    secured: Option<&Secured>,
    count: usize,
) -> Result<Vec<(Configuration, Option<Port>)>, Error> {
    if count > MAX_NODES {
        let why = format!("nodes must be between 1 and {MAX_NODES}, not {count}");
        return Err(Error::invalid(why));
    }
    if let Some((key, _)) = builder
        .settings
        .iter()
        .find(|(key, _)| DERIVED_SETTINGS.contains(&&**key))
    {
        let why =
            format!("{key} cannot be set for a cluster, because each node has its own: remove it");
        return Err(Error::invalid(why));
    }
    let mut ports = Vec::new();
    for _ in 0..count {
        let port = ottla_io::reserve("127.0.0.1:0");
        let why = |error| Error::new(ErrorKind::Broken, format!("cannot reserve a port: {error}"));
        ports.push(port.map_err(why)?);
    }
    let voters = (1..).zip(&ports);
    let voters = voters.map(|(node, port): (i32, &Port)| format!("{node}@{}", port.address()));
    let voters = voters.collect::<Vec<_>>().join(",");
    let mut all = Vec::new();
    for (node, port) in (1..).zip(ports) {
        let controller = format!("CONTROLLER://{}", port.address());
        let configuration = configuration(builder, secured, node, &voters, &controller)?;
        all.push((configuration, Some(port)));
    }
    if let Some(path) = &builder.directory {
        create_directories(path, count)?;
    }
    Ok(all)
}

/// The configuration of one node.
fn configuration(
    builder: &Builder,
    secured: Option<&Secured>,
    node: usize,
    voters: &str,
    controller: &str,
) -> Result<Configuration, Error> {
    let mut settings = builder.gather(&defaults(node));
    let mut clients = clients(&settings)?;
    if let Some(first) = builder.first_port {
        assert!(secured.is_none(), "a secured cluster has no fixed ports");
        let (name, listener) = &mut clients[0];
        let port = first + (node as u16 - 1);
        listener.address.port = port;
        if listener.address.is_wildcard() {
            let advertised = format!("{name}://127.0.0.1:{port}");
            settings.set("advertise", advertised, Source::Program);
        }
    }
    match secured {
        Some(secured) => secured.apply(&mut settings)?,
        None => settings.set(
            "listen",
            format!("NODES://127.0.0.1:0,{}", list(&clients)),
            Source::Program,
        ),
    }
    let listen = format!(
        "{},{controller}",
        settings.value("listen").unwrap_or_default()
    );
    for (key, value) in [
        ("node.id", node.to_string()),
        ("controller.quorum.voters", voters.to_owned()),
        ("listen", listen),
    ] {
        settings.set(key, value, Source::Program);
    }
    if let Some(path) = &builder.directory {
        settings.set(
            "data-dir",
            name(&node_directory(path, node))?,
            Source::Program,
        );
    }
    builder.validate(&settings)
}

fn node_directory(directory: &Path, node: usize) -> PathBuf {
    directory.join(format!("node-{node}"))
}

/// The number of nodes whose data a directory holds, or 0 if it is unused.
pub(crate) fn stored_nodes(directory: &Path) -> usize {
    if !node_directory(directory, 1).join(FORMATTED).exists() {
        return usize::from(directory.join(FORMATTED).exists());
    }
    let nodes = (1..).take_while(|node| node_directory(directory, *node).exists());
    nodes.count()
}

/// Fails if a directory holds the data of a different number of nodes.
pub(crate) fn check(directory: &Path, count: usize) -> Result<(), Error> {
    match stored_nodes(directory) {
        0 => Ok(()),
        stored_nodes if stored_nodes == count => Ok(()),
        stored_nodes => Err(Error::invalid(format!(
            "data directory {} holds the data of {stored_nodes} nodes, not of {count}: set nodes to {stored_nodes}, or use another directory",
            directory.display()
        ))),
    }
}

fn create_directories(directory: &Path, count: usize) -> Result<(), Error> {
    check(directory, count)?;
    for node in 1..=count {
        let node_directory = node_directory(directory, node);
        ottla_runtime::directory::create(&node_directory).map_err(|error| {
            let node_directory = node_directory.display();
            Error::invalid(format!(
                "data directory {node_directory}: {error}: use a writable directory"
            ))
        })?;
    }
    Ok(())
}

/// The defaults of a cluster node.
fn defaults(node: usize) -> Vec<(&'static str, String)> {
    let election_ms = ELECTION_MS + ELECTION_STAGGER_MS * (node - 1);
    let mut defaults = vec![(
        "controller.quorum.election.timeout.ms",
        election_ms.to_string(),
    )];
    defaults.extend(TIMEOUTS.map(|(key, value)| (key, value.to_owned())));
    defaults
}

/// The client listeners, each with a name.
fn clients(settings: &Settings) -> Result<Vec<(String, Named)>, Error> {
    let listen = settings.find("listen").expect("listen has a default");
    let clients = named(settings, "listen", SecurityProtocol::Plaintext)?;
    if clients.is_empty() || clients.iter().any(|(_, named)| named.address.port != 0) {
        let why = "the nodes of a cluster cannot share a port: use port 0 to give each a free one";
        return Err(listen.wrong("listen", why).into());
    }
    Ok(clients)
}

/// A path as the value of a setting.
pub(crate) fn name(path: &Path) -> Result<String, Error> {
    let name = path.to_str().map(str::to_owned);
    name.ok_or_else(|| {
        let path = path.display();
        Error::invalid(format!("data directory {path}: its name is not UTF-8"))
    })
}
