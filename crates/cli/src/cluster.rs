//! `ottla cluster`: the commands for the cluster as a whole.

use clap::Subcommand;
use ottla_client::admin::Resource;

use crate::context::Context;
use crate::error::Result;
use crate::{brokers, configs, feature, log_level, moves};

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Show the cluster id, the controller and the brokers
    #[command(after_help = "Examples:\n  ottla cluster describe")]
    Describe,
    /// Show the log directories of brokers
    #[command(
        after_help = "Examples:\n  ottla cluster disks\n  ottla cluster disks --broker 1 --replicas"
    )]
    Disks {
        /// Only these brokers
        #[arg(long, value_name = "ID,..", value_delimiter = ',')]
        broker: Vec<i32>,
        /// Show every replica
        #[arg(long)]
        replicas: bool,
    },
    /// Show or change the dynamic configs of all brokers, or the configs of one
    #[command(after_help = "Examples:
  ottla cluster config
  ottla cluster config --broker 1 --all
  ottla cluster config -c min.insync.replicas=2
  ottla cluster config --broker 1 --unset log.cleaner.threads
  ottla cluster config --broker 1 --unset max.connections --bootstrap-controller kafka1:9093")]
    Config {
        /// The broker
        #[arg(long, value_name = "ID", required_if_eq("all", "true"))]
        broker: Option<i32>,
        /// Connect to these controller listeners instead, if the brokers reject clients
        #[arg(long, value_name = "HOST:PORT,..", conflicts_with = "bootstrap")]
        bootstrap_controller: Option<String>,
        #[command(flatten)]
        options: configs::Options,
    },
    /// Return partitions to their preferred leaders
    Elect(brokers::Elect),
    /// Show or change the log levels of running nodes
    LogLevel(log_level::Arguments),
    /// Show or change feature levels, such as metadata.version
    #[command(
        after_help = "Examples:\n  ottla cluster feature\n  ottla cluster feature upgrade share.version=2"
    )]
    Feature {
        #[command(subcommand)]
        command: Option<feature::Command>,
    },
    #[command(flatten)]
    Moves(moves::Command),
}

pub(crate) fn run(command: Command, cx: &Context) -> Result {
    match command {
        Command::Describe => brokers::describe(cx),
        Command::Disks { broker, replicas } => brokers::disks(broker, replicas, cx),
        Command::Config {
            broker,
            bootstrap_controller,
            options,
        } => {
            let resource = broker.map_or(Resource::Cluster, Resource::Broker);
            match bootstrap_controller {
                Some(at) => configs::run_on_controller(resource, &options, &at, cx),
                None => configs::run(resource, &options, cx),
            }
        }
        Command::Elect(arguments) => brokers::elect(&arguments, cx),
        Command::LogLevel(arguments) => log_level::run(&arguments, cx),
        Command::Feature { command } => feature::run(command.unwrap_or(feature::Command::List), cx),
        Command::Moves(command) => moves::run(command, cx),
    }
}
