//! `ottla demo`: an embedded cluster with generated orders, and a prompt to kill and start nodes.
//!
//! The main thread starts the cluster and then only waits for a reason to end, so a signal never
//! waits for a command. The nodes are threads of this process, and cannot outlive it.

mod cluster;
mod directory;
mod ledger;
mod orders;
mod prompt;

use std::error::Error;
use std::io;
use std::path::Path;
use std::sync::{Arc, mpsc};
use std::thread;

use ottla_runtime::node::Failure;
use tracing_subscriber::filter::{LevelFilter, Targets};

use self::cluster::Cluster;
use self::directory::Directory;
use self::orders::{GROUP, TOPIC};
use crate::logging;
use crate::serve::raise_open_files;
use crate::supervisor::SupervisorSetup;

/// Runs the demo until it is told to end. Returns false if a check has found a lost order.
pub(crate) fn run() -> Result<bool, Failure> {
    let signals = SupervisorSetup::prepare(None)?;
    // The warnings about a killed node would drown the demo's own report.
    logging::init(Targets::new().with_default(LevelFilter::ERROR));
    let _drain = logging::DrainGuard;
    raise_open_files();
    serve(signals).map_err(|why| Failure::Broken(why.to_string()))
}

fn serve(signals: SupervisorSetup) -> Result<bool, Box<dyn Error>> {
    let (end, ended) = mpsc::channel();
    let on_signal = end.clone();
    // A send fails only if the demo is already ending.
    signals.notify(move || drop(on_signal.send(Ok(()))))?;
    let directory = Directory::create()?;
    prompt::announce("Starting the demo...");
    let cluster = Cluster::start(directory.path());
    let cluster = Arc::new(cluster.map_err(|why| format!("cannot start the demo: {why}"))?);
    let (commanded, welcome) = (cluster.clone(), welcome(&cluster, directory.path()));
    let commands = thread::Builder::new().name("ottla-prompt".into());
    commands.spawn(move || match prompt::run(&commanded, &welcome) {
        Ok(prompt::End::NoInput) => {}
        result => drop(end.send(result.map(drop))),
    })?;
    let result: io::Result<()> = ended.recv()?;
    prompt::silence();
    cluster.close()?;
    directory.remove()?;
    prompt::announce("\nStopped the demo and deleted its data.");
    match result {
        Err(why) if !prompt::is_hangup(&why) => {
            Err(format!("the demo's prompt failed: {why}").into())
        }
        _ => Ok(!cluster.has_lost_orders()),
    }
}

fn welcome(cluster: &Cluster, directory: &Path) -> String {
    let broker = &cluster.broker;
    let console = broker.console_url().expect("the demo has a console");
    let registry = broker
        .schema_registry_url()
        .expect("the demo has a registry");
    format!(
        "\
Three nodes are running, with temporary data in {directory}
A producer writes Avro records to the topic {TOPIC}, and the group {GROUP} reads them.

Open the console:

  {console}

Try these in another terminal:

  export OTTLA_BOOTSTRAP={bootstrap}
  export OTTLA_REGISTRY={registry}
  ottla consume {TOPIC}
  ottla group describe {GROUP}

Type a command here, such as kill 2:

{commands}",
        directory = directory.display(),
        bootstrap = broker.bootstrap(),
        commands = prompt::COMMANDS,
    )
}
