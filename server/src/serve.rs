//! `ottla serve`: configures a node from flags, the environment and a file, and runs it.
//!
//! Scripts rely on the standard output: once the node serves clients, it prints `data in ..` and
//! then one `listening on ..` line per listener. The log goes to standard error.

use std::env;
use std::io::{self, Write};
use std::sync::Arc;

use ottla_runtime::configuration::Configuration;
use ottla_runtime::node::{Failure, Node, Stopped};
use ottla_runtime::settings::Misuse;
use ottla_runtime::threads::Threads;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::apis::NodeApis;
use crate::arguments::Serve;
use crate::console::NodeConsole;
use crate::disk_space::WithDiskSpace;
use crate::environment;
use crate::image;
use crate::logging;
use crate::settings::{ConfigFile, gather};
use crate::supervisor::SupervisorSetup;
use crate::systemd;

/// Runs the node until it stops.
pub fn serve(flags: &Serve) -> Result<(), Failure> {
    let mut configuration = configure(flags)?;
    let targets = logging::targets(configuration.log.as_ref())?;
    let levels = logging::levels(&targets);
    logging::init(targets);
    let _drain = logging::DrainGuard;
    for warning in &configuration.warnings {
        tracing::warn!("{warning}");
    }
    let Threads { network, io } = configuration.threads;
    tracing::info!("threads that start under load: up to {network} for the network, {io} for I/O");
    raise_open_files();
    reserve_descriptors_for_nodes(&mut configuration);
    let setup = SupervisorSetup::prepare(configuration.metrics.as_ref())?;
    let console = NodeConsole::prepare(&configuration)?;
    let apis = NodeApis::prepare(&configuration)?;
    systemd::starting();
    let metrics = setup.metrics.clone();
    let mut seed = [0; 32];
    getrandom::fill(&mut seed)
        .map_err(|error| Failure::Broken(format!("cannot get a random seed: {error}")))?;
    let mut node = Node::begin(configuration, seed, Box::new(logging::note))?;
    node.expose_loggers(levels, logging::set_levels);
    let supervisor = setup.start(Arc::new(WithDiskSpace::new(&node)));
    let supervisor = supervisor
        .map_err(|error| Failure::Broken(format!("cannot start the signal thread: {error}")))?;
    let apis = apis.start(&node)?;
    // The node has started, and does not need its console.
    let console = console.and_then(|it| {
        it.start(&node, apis.access.clone())
            .inspect_err(|why| tracing::error!("{why}"))
            .ok()
    });
    let ended = node.wait(|node| {
        let mut lines = Vec::new();
        let dirs = node
            .data
            .iter()
            .map(|claim| claim.path.display().to_string());
        let dirs = dirs.collect::<Vec<_>>().join(", ");
        let location = if dirs.is_empty() { "memory" } else { &dirs };
        lines.push(format!("data in {location}"));
        lines.extend(crate::optimization::NOTICE.map(str::to_owned));
        lines.extend(metrics.map(|at| format!("metrics on http://{at}/metrics")));
        lines.extend(
            console
                .as_ref()
                .map(|it| format!("console on {}", it.url())),
        );
        lines.extend(apis.lines());
        let advertised = node.told.iter().filter(|told| told.address != told.bound);
        lines.extend(
            advertised.map(|told| format!("clients of {} are sent to {}", told.name, told.address)),
        );
        lines.extend(
            node.told
                .iter()
                .map(|told| format!("listening on {}", told.bound)),
        );
        print_lines(&lines);
        systemd::ready();
    });
    drop((console, apis));
    drop(node);
    drop(supervisor);
    if ended? == Stopped::Unclean {
        tracing::warn!("the shutdown was not clean: the next start will recover the logs");
    }
    Ok(())
}

/// Builds the configuration from the flags, the environment and the file.
fn configure(flags: &Serve) -> Result<Configuration, Misuse> {
    let variables: Vec<(String, String)> = env::vars_os()
        .map(|(name, value)| {
            (
                name.to_string_lossy().into_owned(),
                value.to_string_lossy().into_owned(),
            )
        })
        .filter(|(name, _)| environment::is_ours(name))
        .collect();
    let variable = variables.iter().find(|(name, _)| name == "OTTLA_CONFIG");
    let named = match (&flags.config, variable) {
        (Some(name), _) => Some((name.clone(), "--config")),
        (None, Some((_, name))) if !name.is_empty() => {
            Some((name.clone(), "environment variable OTTLA_CONFIG"))
        }
        _ => None,
    };
    let read = |(name, by): (String, &str)| {
        let failed = |why: String| Misuse(format!("cannot read {name} ({by}): {why}"));
        let path = ottla_runtime::paths::expand(name.as_ref()).map_err(failed)?;
        let bytes = std::fs::read(path).map_err(|error| failed(error.to_string()))?;
        Ok::<_, Misuse>(ConfigFile { name, bytes })
    };
    let file = named.map(read).transpose()?;
    let mut settings = gather(flags, &variables, file.as_ref())?;
    let released = image::release_unavailable_port(&mut settings);
    let mut configuration = Configuration::of(&settings)?;
    configuration.warnings.extend(released);
    let warning = image::warn_of_unused_volume(&settings, &image::VOLUMES);
    configuration.warnings.extend(warning);
    Ok(configuration)
}

/// Lowers the default of `max.connections` in a cluster. The driver accepts connections up to 3/4 of
/// the open file limit, and closes idle files for them. So 3/8 for clients leaves as much for nodes
/// and busy files.
fn reserve_descriptors_for_nodes(configuration: &mut Configuration) {
    const KEY: &str = "max.connections";
    if configuration.quorum.settings.open
        && configuration.statics.explicit(KEY).is_none()
        && let Some(limit) = getrlimit(Resource::Nofile).current
        && let Ok(connections) = i32::try_from(limit / 8 * 3)
    {
        configuration.keep(KEY, &connections.to_string());
    }
}

/// Raises the open file limit, because every connection and segment needs a descriptor. The low
/// soft limit only protects programs that use `select`.
pub(crate) fn raise_open_files() {
    let limit = getrlimit(Resource::Nofile);
    if limit.current < limit.maximum || limit.maximum.is_none() {
        let raised = Rlimit {
            current: limit.maximum,
            maximum: limit.maximum,
        };
        if let Err(error) = setrlimit(Resource::Nofile, raised) {
            tracing::debug!(
                "cannot raise the open file limit from {:?}: {error}",
                limit.current
            );
        }
    }
}

/// Prints to standard output. A closed output is no reason to stop serving.
fn print_lines(lines: &[String]) {
    let mut output = io::stdout().lock();
    let written = lines
        .iter()
        .try_for_each(|line| writeln!(output, "{line}"))
        .and_then(|()| output.flush());
    if let Err(error) = written {
        tracing::debug!("cannot write to standard output: {error}");
    }
}
