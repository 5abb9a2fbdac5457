//! What to run and what to check. One definition serves the command line, JSON and Rust.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, ValueEnum};
use ottla_operations::units::parse_duration;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize};

/// A guarantee of the service.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize, ValueEnum)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Expect {
    /// No record is lost
    AtLeastOnce,
    /// No record is processed twice
    AtMostOnce,
    /// No record is lost or processed twice
    ExactlyOnce,
    /// The outputs of each key are in the order of the input
    Order,
}

/// A fault of the application that a test injects only on request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize, ValueEnum)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Injection {
    /// Some inputs arrive a second time
    Repeat,
    /// Some inputs cannot be parsed
    Malformed,
    /// The Schema Registry is unavailable
    Registry,
}

/// The options of `ottla chaos`. In JSON, a field has the name that it has here, and a duration is a
/// number of seconds or a string such as `"3m"`.
#[derive(Clone, Debug, Default, Args, Deserialize, Serialize)]
#[command(about = None, long_about = None)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct Options {
    /// The topics that the service reads, separated by commas
    #[arg(long, value_name = "TOPIC")]
    pub input: Option<String>,
    /// Instead of --input: a shell command that gives the record on its standard input to the
    /// service, and exits with 0 once the service has accepted it
    #[arg(long, value_name = "COMMAND")]
    #[serde(skip_serializing)]
    pub feed: Option<String>,
    /// A topic that the service writes; can be repeated
    #[arg(long, value_name = "TOPIC", value_delimiter = ',')]
    pub output: Vec<String>,
    /// The guarantees to check, separated by commas [default: at-least-once]
    #[arg(long, value_name = "GUARANTEE", value_delimiter = ',')]
    pub expect: Vec<Expect>,
    /// The input, as one JSON value or record per line [default: generated records]
    #[arg(long, value_name = "FILE")]
    pub records: Option<PathBuf>,
    /// Encode the input's values with this .avsc, .proto or .json schema
    #[arg(long, value_name = "FILE")]
    pub schema: Option<PathBuf>,
    /// Where an input has its id: value.FIELD, key.FIELD, header.NAME, value or key
    /// [default: value.id]
    #[arg(long, value_name = "PLACE")]
    pub id: Option<String>,
    /// Where an output has the id of its input [default: the same as --id]
    #[arg(long, value_name = "PLACE")]
    pub output_id: Option<String>,
    /// The number of outputs of each input [default: as in a run without faults]
    #[arg(long, value_name = "N")]
    pub outputs_per_input: Option<usize>,
    /// Write the input in transactions, and abort every tenth record
    #[arg(long)]
    pub transactional_input: bool,
    /// The number of partitions of each topic, up to 12 [default: 3]
    #[arg(long, value_name = "N")]
    pub partitions: Option<usize>,
    /// The most instances that run at a time, up to 8 [default: 2]
    #[arg(long, value_name = "N")]
    pub instances: Option<usize>,
    /// A shell command that prints the input's id for each row that the service has stored
    #[arg(long, value_name = "COMMAND")]
    #[serde(skip_serializing)]
    pub stored: Option<String>,
    /// A shell command that runs after each fault, and exits with 0 if the results are correct
    #[arg(long, value_name = "COMMAND")]
    #[serde(skip_serializing)]
    pub check: Option<String>,
    /// Do not compare this field of the outputs, such as value.total; can be repeated
    #[arg(long, value_name = "PLACE", value_delimiter = ',')]
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub ignore_field: Vec<String>,
    /// More faults, separated by commas
    #[arg(long, value_name = "FAULT", value_delimiter = ',')]
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub inject: Vec<Injection>,
    /// Make a database or an HTTP server fail: the service gets its URL or HOST:PORT in the
    /// variable NAME, with the address of a proxy; can be repeated
    #[arg(long, value_name = "NAME=ADDRESS")]
    #[serde(skip_serializing)]
    pub dependency: Vec<String>,
    /// The password with which the service logs in, if it uses SCRAM
    #[arg(long, value_name = "PASSWORD")]
    #[serde(skip_serializing)]
    pub scram_password: Option<String>,
    /// A shell command to run before each run, for example to empty a database
    #[arg(long, value_name = "COMMAND")]
    #[serde(skip_serializing)]
    pub setup: Option<String>,
    /// The most runs at a time, up to 16 [default: 4 to 6, or 1 if runs may share state]
    #[arg(long, value_name = "N")]
    #[serde(skip_serializing)]
    pub jobs: Option<usize>,
    /// Report every violation, not only the first
    #[arg(long)]
    #[serde(skip_serializing)]
    pub keep_going: bool,
    /// Leave out the faults that have all these words, such as 'freeze' or 'kill EndTxn'; can be
    /// repeated
    #[arg(long, value_name = "WORDS")]
    #[serde(skip_serializing)]
    pub skip: Vec<String>,
    /// Report the violations of such faults, but do not fail for them; can be repeated
    #[arg(long, value_name = "WORDS")]
    #[serde(skip_serializing)]
    pub accept: Vec<String>,
    /// A TOML file with the lists skip and accept
    #[arg(long, value_name = "FILE")]
    #[serde(skip_serializing)]
    pub config: Option<PathBuf>,
    /// Write the result as JUnit XML
    #[arg(long, value_name = "FILE")]
    #[serde(skip_serializing)]
    pub junit: Option<PathBuf>,
    /// End within this time [default: as long as the faults need, up to 15m]
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    #[serde(skip_serializing, deserialize_with = "duration")]
    pub time: Option<Duration>,
    /// How long the service may make no progress [default: 65s]
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    #[serde(skip_serializing, deserialize_with = "duration")]
    pub patience: Option<Duration>,
    /// The length of the longest outage [default: 33s]
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    #[serde(skip_serializing, deserialize_with = "duration")]
    pub outage: Option<Duration>,
    /// The seed of the random faults [default: a new one]
    #[arg(long, value_name = "N")]
    #[serde(skip_serializing)]
    pub seed: Option<u32>,
    /// Run only the faults of this plan, which an earlier violation has written
    #[arg(long, value_name = "FILE")]
    #[serde(skip_serializing)]
    pub plan: Option<PathBuf>,
    /// Where to write the plan, timeline and log of a violation [default: ottla-chaos]
    #[arg(long, value_name = "DIR")]
    #[serde(skip_serializing)]
    pub report_dir: Option<PathBuf>,
    /// More environment variables for the service and the shell commands.
    #[arg(skip)]
    #[serde(skip_serializing)]
    pub env: BTreeMap<String, String>,
    /// The service's program and arguments
    #[arg(value_name = "COMMAND", last = true, required = true)]
    #[serde(skip_serializing)]
    pub command: Vec<String>,
}

impl Options {
    /// Options for a service with this program and these arguments, which reads `input`.
    pub fn new(command: impl IntoIterator<Item = impl Into<String>>, input: &str) -> Options {
        Options {
            command: command.into_iter().map(Into::into).collect(),
            input: Some(input.to_owned()),
            ..Options::default()
        }
    }

    /// Takes the missing options from a plan file. It never takes a command or an address, because
    /// a file that a user was sent must not choose what to execute or to connect to.
    pub(crate) fn complete_with(&mut self, stored: Options) {
        if self.output.is_empty() {
            self.output = stored.output;
        }
        if self.expect.is_empty() {
            self.expect = stored.expect;
        }
        if self.inject.is_empty() {
            self.inject = stored.inject;
        }
        self.ignore_field.extend(stored.ignore_field);
        self.input = self.input.take().or(stored.input);
        self.records = self.records.take().or(stored.records);
        self.schema = self.schema.take().or(stored.schema);
        self.id = self.id.take().or(stored.id);
        self.output_id = self.output_id.take().or(stored.output_id);
        self.outputs_per_input = self.outputs_per_input.or(stored.outputs_per_input);
        self.transactional_input |= stored.transactional_input;
        self.partitions = self.partitions.or(stored.partitions);
        self.instances = self.instances.or(stored.instances);
    }
}

fn duration<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Duration>, D::Error> {
    let parsed = match serde_json::Value::deserialize(from)? {
        serde_json::Value::Null => return Ok(None),
        serde_json::Value::String(text) => parse_duration(&text),
        other => other
            .as_f64()
            .and_then(|seconds| Duration::try_from_secs_f64(seconds).ok())
            .ok_or_else(|| format!("expected seconds or a duration such as \"3m\", not {other}")),
    };
    parsed.map(Some).map_err(D::Error::custom)
}
