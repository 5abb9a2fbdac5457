//! `ottla cluster log-level`: shows and changes the log levels of running nodes.

use clap::Args;
use ottla_client::Blocking;
use ottla_client::admin::Operation;
use ottla_machine::quoted;
use ottla_operations::controllers::Direct;
use ottla_operations::loggers::{DescribeLoggers, SetLogLevel};
use serde::Serialize;

use crate::context::{Cluster, Context};
use crate::error::{Error, Failures, Result};
use crate::output::Table;

#[derive(Args, Debug)]
#[command(after_help = "Examples:
  ottla cluster log-level
  ottla cluster log-level debug --broker 1
  ottla cluster log-level off --logger audit
  ottla cluster log-level info --broker 9 --bootstrap-controller controller9:9093

A change lasts until the node restarts.")]
pub(crate) struct Arguments {
    /// The new level [default: show the current levels]
    #[arg(ignore_case = true, value_parser = ["off", "error", "warn", "info", "debug", "trace"])]
    level: Option<String>,
    /// Only these nodes [default: all running brokers]
    #[arg(long, value_name = "ID,..", value_delimiter = ',')]
    broker: Vec<i32>,
    /// The logger; Ottla has root and audit [default: change root, or show all]
    #[arg(long, value_name = "NAME")]
    logger: Option<String>,
    /// Connect to this controller listener of the node in --broker, if that node is not a broker
    #[arg(
        long,
        value_name = "HOST:PORT",
        conflicts_with = "bootstrap",
        requires = "broker"
    )]
    bootstrap_controller: Option<String>,
}

#[derive(Serialize)]
struct Row {
    broker: i32,
    logger: String,
    level: String,
}

pub(crate) fn run(arguments: &Arguments, cx: &Context) -> Result {
    let address = arguments.bootstrap_controller.as_deref();
    let controller = address.map(|it| cx.controller_at(it)).transpose()?;
    let cluster = controller.as_ref().map_or_else(|| cx.cluster(), Ok)?;
    if arguments.level.is_some() {
        cluster.check_writable()?;
    }
    let mut nodes = arguments.broker.clone();
    if nodes.is_empty() {
        nodes.extend(cluster.description.brokers.iter().map(|it| it.id));
    }
    nodes.sort_unstable();
    nodes.dedup();
    let (mut rows, mut failures) = (Vec::new(), Failures::default());
    for broker in nodes {
        let levels = failures.check(arguments.visit(cluster, broker));
        rows.extend(levels.into_iter().flatten().map(|(logger, level)| Row {
            broker,
            logger,
            level,
        }));
    }
    let table = Table::of(rows, ["BROKER", "LOGGER", "LEVEL"], |it| {
        [it.broker.to_string(), it.logger.clone(), it.level.clone()]
    });
    if let Err(failure) = failures.finish() {
        cx.out.table(&table)?;
        return Err(failure);
    }
    cx.out.list(&table, "No loggers to show.")
}

impl Arguments {
    /// Changes or reads the selected loggers of a node, and returns their names and levels.
    fn visit(&self, cluster: &Cluster, node: i32) -> Result<Vec<(String, String)>> {
        if let Some(level) = &self.level {
            let call = SetLogLevel {
                node,
                logger: self.logger.clone().unwrap_or_else(|| "root".into()),
                level: level.to_ascii_uppercase(),
            };
            self.send(cluster, call.clone())?;
            return Ok(vec![(call.logger, call.level)]);
        }
        let mut levels = self.send(cluster, DescribeLoggers { node })?;
        if let Some(logger) = &self.logger {
            levels.retain(|it| it.0 == *logger);
            if levels.is_empty() {
                let why = format!("node {node} has no logger {}", quoted(logger));
                return Err(Error::failed(why).hint("Leave out --logger to list them."));
            }
        }
        Ok(levels)
    }

    fn send<O: Operation>(&self, cluster: &Cluster, call: O) -> Result<O::Output> {
        Ok(match self.bootstrap_controller {
            Some(_) => cluster.admin.run(Direct(call)).wait()?,
            None => cluster.admin.run(call).wait()?,
        })
    }
}
