//! The commands, and which function runs each.

use clap::{Args, Subcommand};

use crate::context::{Context, run_with};
use crate::error::Result;
use crate::flags::Flags;
use crate::records::{consume, produce};
use crate::{
    acl, bench, cluster, doctor, group, mirror, profile, quota, ready, schema, token, topic,
    transaction, user,
};

/// The commands that talk to a cluster.
#[derive(Debug, Subcommand)]
#[expect(
    private_interfaces,
    reason = "other crates only parse and run a command"
)]
pub enum Command {
    /// Write records to a topic
    Produce(Single<produce::Arguments>),
    /// Print the records of topics
    Consume(Single<consume::Arguments>),
    /// Inspect and manage brokers, leaders and features
    Cluster(Nested<cluster::Command>),
    /// Create, inspect, change and delete topics
    Topic(Nested<topic::Command>),
    /// Inspect groups and their lag, and reset offsets
    Group(Nested<group::Command>),
    /// Register, inspect, compare and delete schemas
    Schema(Nested<schema::Command>),
    /// Inspect and abort transactions
    Transaction(Nested<transaction::Command>),
    /// Allow and deny operations
    Acl(Nested<acl::Command>),
    /// Manage SCRAM users
    User(Nested<user::Command>),
    /// Manage delegation tokens
    Token(Nested<token::Command>),
    /// Limit the throughput of clients
    Quota(Nested<quota::Command>),
    /// Find what is wrong with a cluster, and how to fix it
    Doctor(Single<doctor::Arguments>),
    /// Check that a node or the cluster is healthy, or wait until it is
    Ready(Single<ready::Arguments>),
    /// Measure the throughput and latency of a cluster
    Bench(Single<bench::Arguments>),
    /// Copy topics, group offsets and schemas to another cluster
    Mirror(Single<mirror::Arguments>),
    /// Save connections under a name
    Profile(Nested<profile::Command>),
}

/// Runs a command, reports its error and returns the exit code. The caller has the HTTP server.
pub fn run(command: Command, serve_metrics: mirror::ServeMetrics) -> u8 {
    match command {
        Command::Produce(it) => it.run(produce::run),
        Command::Consume(it) => it.run(consume::run),
        Command::Cluster(it) => it.run(cluster::run),
        Command::Topic(it) => it.run(topic::run),
        Command::Group(it) => it.run(group::run),
        Command::Schema(it) => it.run(schema::run),
        Command::Transaction(it) => it.run(transaction::run),
        Command::Acl(it) => it.run(acl::run),
        Command::User(it) => it.run(user::run),
        Command::Token(it) => it.run(token::run),
        Command::Quota(it) => it.run(quota::run),
        Command::Doctor(it) => it.run(doctor::run),
        Command::Ready(it) => it.run(ready::run),
        Command::Bench(it) => it.run(bench::run),
        Command::Mirror(it) => it.run(|arguments, cx| mirror::run(arguments, serve_metrics, cx)),
        Command::Profile(it) => it.run(profile::run),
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
