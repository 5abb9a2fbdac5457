//! The command line of `ottla-sim`. The doc comments are its `--help` text.

use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use clap::builder::{PossibleValuesParser, TypedValueParser};
use clap::{Args, Parser, Subcommand};
use ottla_sim::faults::planted::PLANTED;
use ottla_sim::script::Script;
use ottla_sim::search::{self, Search, VARIANTS};
use ottla_sim::swarm::Profile;

/// Runs Ottla in a deterministic simulation. A seed generates one to five nodes, their clients and
/// faults, and oracles check the run.
#[derive(Parser)]
#[command(name = "ottla-sim", version, max_term_width = 100)]
pub struct Arguments {
    #[command(subcommand)]
    pub command: Command,
}

#[derive(Subcommand)]
pub enum Command {
    /// Run one seed; exit with 1 if it fails
    Run {
        /// The seed
        seed: u64,
        #[command(flatten)]
        generator: Generator,
        /// Print the trace
        #[arg(long)]
        trace: bool,
    },
    /// Run many seeds, and variants of those that reach something new; exit with 1 if any fails
    Hunt(HuntArgs),
    /// Run a saved script; exit with 1 if it fails
    Replay {
        /// The script file
        file: PathBuf,
        /// Print the trace
        #[arg(long)]
        trace: bool,
    },
    /// Shrink a failing script and print it; exit with 1 if it does not fail
    Shrink {
        /// A script file or a seed; --profile and --planted apply only to a seed
        #[arg(value_name = "FILE|SEED")]
        source: String,
        #[command(flatten)]
        generator: Generator,
        /// Stop after this many seconds
        #[arg(long, default_value_t = 60)]
        seconds: u64,
    },
    /// Same as `replay --trace`
    Trace {
        /// The script file
        file: PathBuf,
    },
    /// Print the script of a seed
    Script {
        /// The seed
        seed: u64,
        #[command(flatten)]
        generator: Generator,
    },
    /// Replay the saved script of each planted bug; exit with 1 if a bug no longer fires its oracle
    Planted(PlantedArgs),
    /// Search without mutants, and store which scripts reach each mutant; needs sim/mutated
    Reach(ReachArgs),
    /// Run mutants with the scripts that reach them, and print their results; needs sim/mutated
    Score(ScoreArgs),
    /// Run one script for `score`, and print the oracle that fails it
    #[command(hide = true)]
    Trial { file: PathBuf, seconds: u64 },
    /// Count how often seeds reach each `sometimes!` site; exit with 1 if too many are missed or a
    /// seed fails. Ignores --planted
    Coverage(CoverageArgs),
    /// Same as `hunt --profile cluster`: seeds with two to five nodes
    #[command(mut_arg("profile", |arg| arg.default_value("cluster").hide(true)))]
    Cluster(HuntArgs),
    /// Print the client history of a cluster seed for jepsen/check. The oracles are off; exit with
    /// 1 if a node panics or does not recover
    History {
        /// The seed, as in `run --profile cluster`
        seed: u64,
        /// Enable a planted bug
        #[arg(long, value_name = "ID", value_parser = planted)]
        planted: Option<String>,
    },
    /// Run each seed in two processes; exit with 1 if the trace hashes differ. Ignores --planted
    CheckDeterminism {
        /// The first and last seed
        #[arg(long, value_name = "A..B", value_parser = seeds, default_value = "1..100")]
        seeds: RangeInclusive<u64>,
        #[command(flatten)]
        generator: Generator,
        /// Use another build of the same sources as the second process
        #[arg(long, value_name = "PROGRAM")]
        beside: Option<PathBuf>,
    },
    /// Measure the work of a large cluster for a start, failures and restarts; exit with 2 if it does
    /// not recover
    Scale {
        /// The number of brokers, besides three controllers
        #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u16).range(4..=1_000))]
        brokers: u16,
        /// The number of topics
        #[arg(long, default_value_t = 100)]
        topics: usize,
        /// The partitions of each topic, each with three replicas
        #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u16).range(1..=10_000))]
        partitions: u16,
    },
    /// Print the trace hash of each seed, for `check-determinism`
    #[command(hide = true)]
    Hashes {
        #[arg(long, value_parser = seeds)]
        seeds: RangeInclusive<u64>,
        #[command(flatten)]
        generator: Generator,
        /// Use the production limits
        #[arg(long)]
        shipped: bool,
    },
}

#[derive(Args)]
pub struct HuntArgs {
    /// The first and last seed
    #[arg(long, value_name = "A..B", value_parser = seeds)]
    pub seeds: RangeInclusive<u64>,
    #[command(flatten)]
    pub generator: Generator,
    #[command(flatten)]
    pub effort: Effort,
    /// Stop at the first failure
    #[arg(long)]
    pub first: bool,
    /// Stop after this many minutes
    #[arg(long, value_parser = minutes)]
    pub minutes: Option<Duration>,
    /// Print the summary as a line of JSON
    #[arg(long)]
    pub json: bool,
    #[command(flatten)]
    pub outputs: Outputs,
}

#[derive(Args)]
pub struct PlantedArgs {
    /// Check only this bug; may be repeated
    #[arg(long, value_name = "ID", value_parser = planted)]
    pub only: Vec<String>,
    /// If a script is missing or no longer fires, search up to this many seeds for another
    #[arg(long, default_value_t = 500)]
    pub within: u64,
    /// Shrink the scripts that were found, and write them to sim/planted
    #[arg(long)]
    pub save: bool,
    /// Shrink each script for this many seconds
    #[arg(long, default_value_t = 60, requires = "save")]
    pub seconds: u64,
    /// The number of threads of a search
    #[arg(long, default_value_t = 2)]
    pub jobs: usize,
}

#[derive(Args)]
pub struct CoverageArgs {
    /// The first and last seed
    #[arg(long, value_name = "A..B", value_parser = seeds, default_value = "1..2000")]
    pub seeds: RangeInclusive<u64>,
    #[command(flatten)]
    pub generator: Generator,
    #[command(flatten)]
    pub effort: Effort,
    /// The number of sites that may be missed
    #[arg(long, default_value_t = 0)]
    pub most: usize,
    /// Also run this many seeds of another profile, which alone reaches some sites
    #[arg(long, value_name = "PROFILE=COUNT", value_parser = profile_and_count)]
    pub also: Vec<(Profile, u64)>,
    #[command(flatten)]
    pub outputs: Outputs,
}

#[derive(Args)]
pub struct ReachArgs {
    /// The directory for the scripts
    pub directory: PathBuf,
    /// The first seed
    #[arg(long, default_value_t = 1)]
    pub from_seed: u64,
    /// Search for this many CPU-seconds
    #[arg(long, default_value_t = 300)]
    pub seconds: u64,
    /// The kind of scripts to generate
    #[arg(long, value_parser = profile(), default_value = "all")]
    pub profile: Profile,
    #[command(flatten)]
    pub effort: Effort,
}

#[derive(Args)]
pub struct ScoreArgs {
    /// The directory that `reach` has written
    pub directory: PathBuf,
    /// Try only the mutants whose area, ID or path starts with this; may be repeated
    #[arg(long, value_name = "START")]
    pub only: Vec<String>,
    /// The CPU-seconds for each mutant; with 0, every mutant that is reached passes
    #[arg(long, default_value_t = 4)]
    pub seconds: u64,
    /// The number of threads
    #[arg(long, default_value_t = 2)]
    pub jobs: usize,
}

#[derive(Args)]
pub struct Effort {
    /// The number of variants per hundred seeds
    #[arg(long, default_value_t = VARIANTS)]
    pub variants: u64,
    /// The number of threads
    #[arg(long, default_value_t = 2)]
    pub jobs: usize,
}

impl Effort {
    pub fn search(&self, seeds: RangeInclusive<u64>, profile: Profile) -> Search {
        Search {
            seeds,
            profile,
            variants: self.variants,
            jobs: self.jobs,
            planted: None,
        }
    }
}

#[derive(Args)]
pub struct Generator {
    /// The kind of scripts to generate: `single` has one node, `cluster` two to five, and `quorum`
    /// only changes metadata. `client` runs Ottla's own client, and `security` adds logins, ACLs
    /// and quotas. The others have one to five nodes. `all` includes every feature
    #[arg(long, value_parser = profile(), default_value = "mixed")]
    pub profile: Profile,
    /// Enable a planted bug
    #[arg(long, value_name = "ID", value_parser = planted)]
    pub planted: Option<String>,
}

impl Generator {
    pub fn script(&self, seed: u64) -> Arc<Script> {
        search::script(seed, self.profile, self.planted.as_deref())
    }
}

#[derive(Args)]
pub struct Outputs {
    /// Shrink the first failure of each oracle, and save it in this directory. Failing variants are
    /// saved there too, or else in the directory for temporary files
    #[arg(long, value_name = "DIR")]
    pub save: Option<PathBuf>,
    /// Write the trace hash of each seed to this file, for comparison with another process
    #[arg(long, value_name = "FILE")]
    pub hashes: Option<PathBuf>,
}

fn profile_and_count(text: &str) -> Result<(Profile, u64), String> {
    let parsed = text.split_once('=').and_then(|(name, count)| {
        let (_, profile) = Profile::ALL.into_iter().find(|(known, _)| *known == name)?;
        Some((profile, count.parse().ok().filter(|count| *count > 0)?))
    });
    parsed.ok_or_else(|| "expected a profile and a number of seeds, such as security=80".to_owned())
}

fn profile() -> impl TypedValueParser<Value = Profile> {
    PossibleValuesParser::new(Profile::ALL.map(|(name, _)| name)).map(|name| {
        let found = Profile::ALL.into_iter().find(|(known, _)| *known == name);
        found.expect("clap has checked the name").1
    })
}

fn seeds(text: &str) -> Result<RangeInclusive<u64>, String> {
    let invalid = || "expected the first and last seed, such as 1..100".to_owned();
    let (first, last) = text.split_once("..").ok_or_else(invalid)?;
    let number = |text: &str| text.parse().map_err(|_| invalid());
    let (first, last): (u64, u64) = (number(first)?, number(last)?);
    let reversed = || "the first seed must not be greater than the last".to_owned();
    (first <= last).then_some(first..=last).ok_or_else(reversed)
}

fn minutes(text: &str) -> Result<Duration, String> {
    let minutes = text.parse::<f64>().ok();
    let duration = minutes.and_then(|it| Duration::try_from_secs_f64(it * 60.0).ok());
    duration.ok_or_else(|| "expected a number of minutes, such as 10 or 0.5".to_owned())
}

pub fn planted(id: &str) -> Result<String, String> {
    match PLANTED.iter().any(|bug| bug.id == id) {
        true => Ok(id.to_owned()),
        false => Err(format!(
            "unknown planted bug {id}; see sim/planted/bugs.ron"
        )),
    }
}
