//! The command line.

use std::ffi::OsString;
use std::path::PathBuf;

use clap::error::ErrorKind;
use clap::parser::ValueSource;
use clap::{CommandFactory, FromArgMatches, Parser, Subcommand};
use ottla_cli::{Flags, move_leading_flags};
use ottla_sql_query::{Limits, Python};

use crate::defines::Defines;

/// SQL over the topics of any Kafka cluster. Without statements, it starts a shell.
#[derive(Parser)]
#[command(
    name = "ottla-sql",
    bin_name = "ottla sql",
    version,
    disable_help_subcommand = true,
    after_help = r#"Examples:
  ottla sql "SELECT customer, sum(total) FROM orders GROUP BY customer"
  ottla sql "SELECT * FROM orders WHERE total > 100 EMIT CHANGES"
  ottla sql "SELECT * FROM orders" --output orders.parquet
  ottla sql --file pipeline.sql"#
)]
pub(crate) struct Args {
    /// The name of the catalog, which a team's users and workers share
    #[arg(long, value_name = "NAME", default_value = "default", global = true)]
    pub(crate) service: String,
    #[command(flatten)]
    pub(crate) script: Script,
    #[command(flatten)]
    pub(crate) flags: Flags,
    #[command(subcommand)]
    pub(crate) command: Option<Command>,
}

/// The arguments of a command that runs statements.
#[derive(Debug, clap::Args)]
#[command(about = None, long_about = None)]
pub(crate) struct Script {
    /// The statements, separated by semicolons
    pub(crate) statements: Option<String>,
    /// Run the statements in a file, or in standard input for `-`
    #[arg(short, long, value_name = "FILE", conflicts_with = "statements")]
    pub(crate) file: Option<PathBuf>,
    /// Print the rows as CSV, with an apostrophe before text that a spreadsheet would convert
    #[arg(long, conflicts_with = "json")]
    pub(crate) csv: bool,
    /// Print CSV, or write a .csv file, without those apostrophes
    #[arg(long, conflicts_with_all = ["json", "flink"])]
    pub(crate) raw_csv: bool,
    /// Write the rows to a .csv, .jsonl or .parquet file
    #[arg(short, long, value_name = "FILE", conflicts_with_all = ["csv", "json"])]
    pub(crate) output: Option<PathBuf>,
    /// Print the equivalent Flink SQL, and run nothing
    #[arg(long, conflicts_with_all = ["csv", "json", "output"])]
    pub(crate) flink: bool,
    #[command(flatten)]
    pub(crate) defines: Defines,
    #[command(flatten)]
    pub(crate) limits: Limits,
    #[command(flatten)]
    pub(crate) python: Python,
}

#[derive(Subcommand)]
pub(crate) enum Command {
    /// Run the persistent queries, and serve statements over HTTP
    Serve(Box<ottla_sql_worker::Args>),
    /// Run statements on input rows and check their output, without a cluster
    Test(crate::test_command::Args),
}

impl Args {
    /// Exits if the arguments are invalid.
    pub(crate) fn from_command_line() -> Args {
        let mut words: Vec<OsString> = std::env::args_os().collect();
        let mut definition = Args::command();
        move_leading_flags(&definition, &mut words);
        let matches = definition.clone().get_matches_from(words);
        // A subcommand would silently ignore the arguments of a script.
        let is_misplaced = |it: &&clap::Arg| {
            let source = matches.value_source(it.get_id().as_str());
            !it.is_global_set() && source == Some(ValueSource::CommandLine)
        };
        let misplaced = definition.get_arguments().find(is_misplaced);
        let misplaced = misplaced.map(|it| {
            it.get_long()
                .map_or("statements".into(), |it| format!("--{it}"))
        });
        if let Some((name, misplaced)) = matches.subcommand_name().zip(misplaced) {
            let message = format!("{misplaced} cannot precede `{name}`");
            definition
                .error(ErrorKind::ArgumentConflict, message)
                .exit();
        }
        Args::from_arg_matches(&matches).unwrap_or_else(|error| error.exit())
    }
}
