//! The commands, and which function runs each.

use clap::{Args, Subcommand};

use crate::cluster;
use crate::context::{Context, run_with};
use crate::error::Result;
use crate::flags::Flags;

/// The commands that talk to a cluster.
#[derive(Debug, Subcommand)]
#[expect(
    private_interfaces,
    reason = "other crates only parse and run a command"
)]
pub enum Command {
    /// Inspect and manage brokers, leaders and features
    Cluster(Nested<cluster::Command>),
}

/// Runs a command, reports its error and returns the exit code.
pub fn run(command: Command) -> u8 {
    match command {
        Command::Cluster(it) => it.run(cluster::run),
    }
}

/// The arguments of a command, with the connection flags.
#[derive(Args, Debug)]
pub(crate) struct Single<T: Args> {
    #[command(flatten)]
    arguments: T,
    #[command(flatten)]
    flags: Flags,
}

impl<T: Args> Single<T> {
    fn run(self, command: impl FnOnce(T, &Context) -> Result) -> u8 {
        run_with(self.flags, |cx| command(self.arguments, cx))
    }
}

/// The subcommands of a command, with the connection flags.
#[derive(Args, Debug)]
#[command(arg_required_else_help = true)]
pub(crate) struct Nested<T: Subcommand> {
    #[command(subcommand)]
    command: T,
    #[command(flatten)]
    flags: Flags,
}

impl<T: Subcommand> Nested<T> {
    fn run(self, command: impl FnOnce(T, &Context) -> Result) -> u8 {
        run_with(self.flags, |cx| command(self.command, cx))
    }
}
