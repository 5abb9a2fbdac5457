//! `ottla cluster`: the commands for the cluster as a whole.

use clap::Subcommand;

use crate::context::Context;
use crate::error::Result;
use crate::output::Table;

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Show the cluster id and the brokers
    Describe,
}

pub(crate) fn run(command: Command, cx: &Context) -> Result {
    match command {
        Command::Describe => describe(cx),
    }
}

fn describe(cx: &Context) -> Result {
    let brokers = &cx.cluster()?.description.brokers;
    cx.out
        .table(&Table::of(brokers, ["BROKER", "ADDRESS"], |it| {
            [it.id.to_string(), format!("{}:{}", it.host, it.port)]
        }))
}
