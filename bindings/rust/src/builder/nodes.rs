//! What each node of a cluster in this process is told: who the others are, and how soon they give one up. In: the settings of a [`Builder`]. Out: a
//! [`Configuration`] and a port for each.
//!
//! Each has these listeners: `NODES` for the other brokers, then those for clients, then `CONTROLLER`.
//!
//! In a directory each has a folder, `node-1` and so on. All are made at once, so that their number tells that of the nodes.

use std::fs;
use std::path::{Path, PathBuf};

use ottla_io::Port;

use crate::builder::Builder;
use crate::error::{Error, ErrorKind};
use ottla_runtime::address::Named;
use ottla_runtime::configuration::Configuration;
use ottla_runtime::settings::{Settings, Source};

/// What every directory has in which a node has run.
const FORMATTED: &str = "meta.properties";

/// Most nodes; each has three threads.
const MOST: usize = 9;

/// What the nodes know of one another.
const TAKEN: [&str; 15] = [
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

/// Tests wait for an election, and no wire is long here: milliseconds.
const PATIENCE: [(&str, &str); 4] = [
    ("broker.heartbeat.interval.ms", "200"),
    ("broker.session.timeout.ms", "2000"),
    ("controller.quorum.fetch.timeout.ms", "1000"),
    ("replica.lag.time.max.ms", "3000"),
];

/// An election takes so long, or twice as long, where a node does not get the votes: enough for a busy machine. Each node takes its time, so that they do
/// not stand together; the first election is not waited for. Milliseconds.
const ELECTION_MS: usize = 500;
/// So much longer for each next node.
const LATER_MS: usize = 200;

/// The configurations of so many nodes, with the ports of their controllers.
pub(crate) fn configurations(
    builder: &Builder,
    count: usize,
) -> Result<Vec<(Configuration, Option<Port>)>, Error> {
    if count > MOST {
        let why = format!("nodes must be between 1 and {MOST}, not {count}");
        return Err(Error::invalid(why));
    }
    if let Some((key, _)) = builder
        .settings
        .iter()
        .find(|(key, _)| TAKEN.contains(&&**key))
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
        let configuration = configuration(builder, (node, count), &voters, &controller)?;
        all.push((configuration, Some(port)));
    }
    if let Some(path) = &builder.directory {
        make_folders(path, count)?;
    }
    Ok(all)
}

/// That of a node among so many.
fn configuration(
    builder: &Builder,
    (node, count): (usize, usize),
    voters: &str,
    controller: &str,
) -> Result<Configuration, Error> {
    let mut settings = builder.gather(&defaults(count, node));
    let clients = clients(&settings)?;
    let listen = format!("NODES://127.0.0.1:0,{clients},{controller}");
    for (key, value) in [
        ("node.id", node.to_string()),
        ("controller.quorum.voters", voters.to_owned()),
        ("listen", listen),
    ] {
        settings.set(key, value, Source::Program);
    }
    if let Some(path) = &builder.directory {
        settings.set("data-dir", name(&folder(path, node))?, Source::Program);
    }
    builder.judge(&settings)
}

fn folder(directory: &Path, node: usize) -> PathBuf {
    directory.join(format!("node-{node}"))
}

/// How many nodes a directory holds: 0 when none has ever run there.
pub(crate) fn held(directory: &Path) -> usize {
    if !folder(directory, 1).join(FORMATTED).exists() {
        return usize::from(directory.join(FORMATTED).exists());
    }
    let nodes = (1..).take_while(|node| folder(directory, *node).exists());
    nodes.count()
}

/// Whether the nodes that a directory holds are as many as are wanted.
pub(crate) fn check(directory: &Path, count: usize) -> Result<(), Error> {
    match held(directory) {
        0 => Ok(()),
        held if held == count => Ok(()),
        held => Err(Error::invalid(format!(
            "data directory {} holds the data of {held} nodes, not of {count}: set nodes to {held}, or use another directory",
            directory.display()
        ))),
    }
}

fn make_folders(directory: &Path, count: usize) -> Result<(), Error> {
    check(directory, count)?;
    for node in 1..=count {
        let folder = folder(directory, node);
        fs::create_dir_all(&folder).map_err(|error| {
            let folder = folder.display();
            Error::invalid(format!(
                "data directory {folder}: {error}: use a writable directory"
            ))
        })?;
    }
    Ok(())
}

/// What a node is when the program does not say otherwise.
fn defaults(count: usize, node: usize) -> Vec<(&'static str, String)> {
    let copies = count.min(3);
    let mut defaults = vec![
        ("default.replication.factor", copies.to_string()),
        ("min.insync.replicas", (copies - 1).to_string()),
        (
            "controller.quorum.election.timeout.ms",
            (ELECTION_MS + LATER_MS * (node - 1)).to_string(),
        ),
    ];
    defaults.extend(PATIENCE.map(|(key, value)| (key, value.to_owned())));
    defaults
}

/// Where each node listens for clients, every listener with its name.
fn clients(settings: &Settings) -> Result<String, Error> {
    let listen = settings.find("listen").expect("there is a default");
    let list = Named::parse_list(&listen.value).map_err(|why| listen.wrong("listen", &why))?;
    if list.is_empty() || list.iter().any(|named| named.address.port != 0) {
        let why = "the nodes of a cluster cannot share a port: use port 0 to give each a free one";
        return Err(listen.wrong("listen", why).into());
    }
    let list = list.into_iter().enumerate().map(|(at, named)| {
        let name = named.name.unwrap_or_else(|| match at {
            0 => "PLAINTEXT".to_owned(),
            at => format!("PLAINTEXT_{}", at + 1),
        });
        format!("{name}://{}", named.address)
    });
    Ok(list.collect::<Vec<_>>().join(","))
}

/// A path as a setting.
pub(crate) fn name(path: &Path) -> Result<String, Error> {
    let name = path.to_str().map(str::to_owned);
    name.ok_or_else(|| {
        let path = path.display();
        Error::invalid(format!("data directory {path}: its name is not UTF-8"))
    })
}
