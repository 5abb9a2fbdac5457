//! Sends scripted requests to a broker, and compares its responses with Apache Kafka's.
//!
//! `record` stores the responses beside the script, and `replay` compares against them. The exit
//! code is 1 if a response differs and `differences` does not list it.
#![forbid(unsafe_code)]

mod client;
mod codec;
mod mask;
mod records;
mod script;
mod transcript;
mod value;

use clap::{Parser, Subcommand};
use codec::Codec;
use script::Script;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use transcript::{compare, format_transcript, read, read_differences};

/// Replays scripted requests against a broker
#[derive(Parser)]
#[command(name = "ottla-kafka-replay")]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Print the broker settings that a script requires
    Settings { script: String },
    /// Run a script against a new broker and record the responses
    Record { script: String, address: String },
    /// Run a script against a new broker and report responses that differ from the recording
    Replay {
        script: String,
        address: String,
        /// Also reject the deliberate differences
        #[arg(long)]
        exactly: bool,
    },
}

fn main() -> ExitCode {
    match run(Arguments::parse().command) {
        Ok(report) if report.is_empty() => ExitCode::SUCCESS,
        Ok(report) => {
            print!("{report}");
            ExitCode::FAILURE
        }
        Err(why) => {
            eprintln!("{why}");
            ExitCode::from(2)
        }
    }
}

/// Runs a command, and returns the report of differences.
fn run(command: Command) -> Result<String, String> {
    match command {
        Command::Settings { script } => {
            for (key, value) in opened(&script)?.settings {
                println!("{key}={value}");
            }
        }
        Command::Record { script, address } => {
            let actual = client::run_script(&Codec::new()?, &opened(&script)?, &address)?;
            let path = file(&script, "responses");
            std::fs::write(&path, format_transcript(&actual))
                .map_err(|why| format!("{}: {why}", path.display()))?;
            println!("{script}: {} responses", actual.len());
        }
        Command::Replay {
            script,
            address,
            exactly,
        } => {
            let actual = client::run_script(&Codec::new()?, &opened(&script)?, &address)?;
            let recorded = read(&text(&file(&script, "responses"))?);
            let deliberate = match exactly {
                true => Vec::new(),
                false => read_differences(&text(&folder().join("differences"))?)?,
            };
            let orphan = deliberate
                .iter()
                .find(|d| !file(&d.script, "script").exists());
            if let Some(difference) = orphan {
                return Err(format!(
                    "`differences` names the unknown script {}",
                    difference.script
                ));
            }
            return Ok(compare(&script, &recorded, &actual, &deliberate));
        }
    }
    Ok(String::new())
}

fn folder() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR"))
}

fn file(script: &str, ending: &str) -> PathBuf {
    folder().join("scripts").join(format!("{script}.{ending}"))
}

fn text(path: &Path) -> Result<String, String> {
    std::fs::read_to_string(path).map_err(|why| format!("{}: {why}", path.display()))
}

fn opened(name: &str) -> Result<Script, String> {
    let path = file(name, "script");
    Script::parse(&text(&path)?).map_err(|why| format!("{}: {why}", path.display()))
}
