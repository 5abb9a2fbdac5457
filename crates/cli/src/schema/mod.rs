//! `ottla schema`: manages the subjects of any Confluent-compatible Schema Registry. It never
//! contacts a broker.

mod changes;
pub(crate) mod file;
mod settings;
mod views;

use clap::Subcommand;

use crate::context::Context;
use crate::error::Result;

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// List the subjects with their latest versions
    List(views::List),
    /// Print a schema
    Show(views::Show),
    /// List the versions of a subject
    Versions(views::Versions),
    /// Show the differences between two versions, or between a version and a file
    Diff(views::Diff),
    /// Check whether a subject would accept a schema
    Check(changes::Check),
    /// Add a schema to a subject
    Register(changes::Register),
    /// Delete a subject or one of its versions
    Delete(changes::Delete),
    /// Show or change a compatibility level
    Compatibility(settings::Compatibility),
    /// Show or change whether the registry accepts changes
    Mode(settings::Mode),
}

pub(crate) fn run(command: Command, cx: &Context) -> Result {
    let registry = &cx.resolved()?.required_registry()?;
    match command {
        Command::List(it) => views::list(it, registry, cx),
        Command::Show(it) => views::show(&it, registry, cx),
        Command::Versions(it) => views::versions(&it, registry, cx),
        Command::Diff(it) => views::diff(&it, registry, cx),
        Command::Check(it) => changes::check(&it, registry, cx),
        Command::Register(it) => changes::register(&it, registry, cx),
        Command::Delete(it) => changes::delete(&it, registry, cx),
        Command::Compatibility(it) => settings::compatibility(&it, registry, cx),
        Command::Mode(it) => settings::mode(&it, registry, cx),
    }
}
