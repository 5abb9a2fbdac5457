//! The commands of `ottla-sim`. [`arguments`] defines the command line.

mod arguments;
mod campaign;
mod planted_scripts;
mod scoring;

use std::collections::BTreeSet;
use std::fs;
use std::ops::RangeInclusive;
use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use clap::Parser;
use ottla_sim::draw::mix;
use ottla_sim::mutants::{self, Search};
use ottla_sim::mutation::{list, trial};
use ottla_sim::oracle::node::panics;
use ottla_sim::script::Script;
use ottla_sim::script::text;
use ottla_sim::swarm::Profile;
use ottla_sim::world::{World, scale};
use ottla_sim::{determinism, failing, resident_mib, search, shrink};

use arguments::{Arguments, Command, MutantsArgs};

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Whether a command's checks have passed, or why it could not run.
type Outcome = Result<bool, String>;

fn main() -> ExitCode {
    panics::install_hook();
    match execute(Arguments::parse().command) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::from(1),
        Err(why) => {
            eprintln!("{why}");
            ExitCode::from(2)
        }
    }
}

fn execute(command: Command) -> Outcome {
    list::validate_enabled()?;
    match command {
        Command::Run {
            seed,
            generator,
            trace,
        } => run(&format!("seed {seed}"), generator.script(seed), trace),
        Command::Hunt(args) | Command::Cluster(args) => campaign::hunt(args),
        Command::Replay { file, trace } => replay(&file, trace),
        Command::Trace { file } => replay(&file, true),
        Command::Shrink {
            source,
            generator,
            seconds,
        } => match source.parse::<u64>() {
            Ok(seed) => {
                let name = format!("seed {seed} of profile {}", generator.profile.name());
                print_shrunk(&generator.script(seed), &name, seconds)
            }
            Err(_) => print_shrunk(&load(Path::new(&source))?, &source, seconds),
        },
        Command::Script { seed, generator } => {
            let script = generator.script(seed);
            print!("{}", text::print(&script, &format!("seed {seed}")));
            Ok(true)
        }
        Command::Planted(args) => planted_scripts::check(&args),
        Command::Mutants(args) => search_planted(args),
        Command::Coverage(args) => campaign::coverage(args),
        Command::Reach(args) => scoring::reach(&args),
        Command::Score(args) => scoring::score(&args),
        Command::Trial { file, seconds } => {
            Ok(trial::run(load(&file)?, Duration::from_secs(seconds)))
        }
        Command::History { seed, planted } => history(seed, planted.as_deref()),
        Command::CheckDeterminism {
            seeds,
            generator,
            beside,
        } => check_determinism(seeds, generator.profile, beside.as_deref()),
        Command::Scale {
            brokers,
            topics,
            partitions,
        } => measure_scale(scale::Size {
            brokers: brokers.into(),
            topics,
            partitions: partitions.into(),
        }),
        Command::Hashes {
            seeds,
            generator,
            shipped,
        } => {
            determinism::hashes(seeds, generator.profile, shipped)
                .for_each(|line| println!("{line}"));
            Ok(true)
        }
    }
}

fn replay(file: &Path, trace: bool) -> Outcome {
    run(&file.display().to_string(), Arc::new(load(file)?), trace)
}

/// Starting seeds far from each other.
fn starting(from: Option<u64>, many: usize) -> Vec<u64> {
    let first = from.unwrap_or_else(|| {
        let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH);
        mix(now.map_or(0, |now| now.as_nanos() as u64)) >> 16
    });
    (0..many as u64).map(|n| first + n * 1_000_000).collect()
}

fn load(file: &Path) -> Result<Script, String> {
    let failed = |why: String| format!("cannot load {}: {why}", file.display());
    let text = fs::read_to_string(file).map_err(|why| failed(why.to_string()))?;
    let script = text::parse(&text).map_err(failed)?;
    if let Some(id) = &script.planted {
        arguments::planted(id).map_err(failed)?;
    }
    Ok(script)
}

fn print_shrunk(script: &Script, name: &str, seconds: u64) -> Outcome {
    let text = shrink::as_text(script, name, Duration::from_secs(seconds));
    match &text {
        Some(text) => print!("{text}"),
        None => eprintln!("{name} does not fail"),
    }
    Ok(text.is_some())
}

fn search_planted(args: MutantsArgs) -> Outcome {
    let json = args.json;
    let search = Search {
        starts: starting(args.from_seed, args.starts),
        only: args.only,
        within: args.within,
        jobs: args.jobs,
        budget: Duration::from_secs(args.seconds),
        profile: args.profile,
    };
    println!("starting seeds: {:?}", search.starts);
    let found = mutants::search(&search, |one| {
        let (seed, oracle) = one.by.unzip();
        if json {
            println!(
                "{}",
                serde_json::json!({
                    "id": one.id, "start": one.start, "seed": seed, "oracle": oracle,
                    "cpu_seconds": one.cost.as_secs_f64(),
                })
            );
        } else {
            let cost = one.cost.as_secs_f64();
            match one.by {
                Some((seed, oracle)) => eprintln!("{}: {oracle} at {seed}, {cost:.1} s", one.id),
                None => eprintln!("{}: not found, {cost:.0} s", one.id),
            }
        }
    });
    let bugs: BTreeSet<&str> = found.iter().map(|one| one.id).collect();
    let missed = |id: &str| found.iter().any(|one| one.id == id && one.by.is_none());
    if !json {
        for id in &bugs {
            let of: Vec<_> = found.iter().filter(|one| one.id == *id).cloned().collect();
            let times = of.iter().filter(|one| one.by.is_some()).count();
            let oracles: BTreeSet<_> = of.iter().filter_map(|one| one.by.map(|by| by.1)).collect();
            let (median, _) = mutants::costs(&of);
            println!(
                "{id:<44} {times:>2} of {:>2}  {:>8.2} s  {}",
                of.len(),
                median.as_secs_f64(),
                oracles.into_iter().collect::<Vec<_>>().join(", ")
            );
        }
    }
    let has_real_failures = save_real_failures(&found)?;
    let (median, tail) = mutants::costs(&found);
    let all = bugs.iter().filter(|id| !missed(id)).count();
    println!(
        "found {all} of {}, CPU-seconds median {:.2}, p95 {:.2}",
        bugs.len(),
        median.as_secs_f64(),
        tail.as_secs_f64()
    );
    Ok(all == bugs.len() && !bugs.is_empty() && !has_real_failures)
}

/// Saves the scripts that fail without their planted bug, and returns whether there are any.
fn save_real_failures(found: &[mutants::Found]) -> Outcome {
    let scripts = found.iter().flat_map(|one| &one.real);
    let print = |it: &Arc<Script>| (it.seed, text::print(it, &format!("seed {}", it.seed)));
    let distinct: BTreeSet<(u64, String)> = scripts.map(print).collect();
    for (number, (seed, text)) in distinct.iter().enumerate() {
        let file = std::env::temp_dir().join(format!("ottla-sim-{seed}-{number}.ron"));
        campaign::write(&file, text)?;
        println!(
            "a run fails without any planted bug: ottla-sim replay {}",
            file.display()
        );
    }
    Ok(!distinct.is_empty())
}

fn history(seed: u64, planted: Option<&str>) -> Outcome {
    let report = World::new(search::script(seed, Profile::Cluster, planted), false)
        .exporting()
        .run();
    report.history.iter().for_each(|line| println!("{line}"));
    if !report
        .history
        .iter()
        .any(|it| it.contains(r#""op":"write""#))
    {
        eprintln!("seed {seed} has no writes that jepsen/check can verify; try another seed");
    }
    if let Some(failure) = &report.failure {
        eprintln!("seed {seed}: {}", failure.violation.what);
    }
    Ok(report.failure.is_none())
}

fn measure_scale(size: scale::Size) -> Outcome {
    println!(
        "{:<26} {:>9} {:>9} {:>9} {:>9} {:>9} {:>9} {:>8} {:>8} {:>8} {:>8} {:>8}",
        "phase",
        "virtual s",
        "records",
        "events",
        "visits",
        "disk ops",
        "requests",
        "MiB sent",
        "CPU s",
        "busiest",
        "turn ms",
        "RSS MiB"
    );
    scale::measure(size, |phase| {
        let (work, cpu) = (
            &phase.work,
            phase.work.cpu.values().map(Duration::as_secs_f64),
        );
        println!(
            "{:<26} {:>9.1} {:>9} {:>9} {:>9} {:>9} {:>9} {:>8.1} {:>8.2} {:>8.2} {:>8} {:>8}",
            phase.name,
            phase.lasted as f64 / 1e9,
            phase.records,
            work.events,
            work.visits,
            work.disk_operations,
            work.requests.values().sum::<u64>(),
            work.bytes as f64 / f64::from(1 << 20),
            cpu.clone().sum::<f64>(),
            cpu.fold(0.0, f64::max),
            work.longest_turn.as_millis(),
            resident_mib().map_or("-".to_owned(), |it| it.to_string())
        );
        eprintln!("  {:?}", work.requests);
    })?;
    Ok(true)
}

fn check_determinism(
    seeds: RangeInclusive<u64>,
    profile: Profile,
    beside: Option<&Path>,
) -> Outcome {
    let (first, last) = seeds.into_inner();
    let differ = determinism::compare(first, last, profile.name(), beside)?;
    for line in &differ {
        println!("{line}");
    }
    let all = last - first + 1;
    println!(
        "{} of {all} seeds are the same in both processes",
        all - differ.len() as u64
    );
    Ok(differ.is_empty())
}

fn run(name: &str, script: Arc<Script>, trace: bool) -> Outcome {
    let report = World::new(Arc::clone(&script), trace).run();
    for line in &report.lines {
        println!("{line}");
    }
    if let Some(failure) = &report.failure {
        print!("{}", failing::describe(name, &script, failure));
    }
    println!(
        "{name}: {} steps, {} processes, {}/{} requests answered, {:.3} virtual seconds, hash {}",
        report.counts.steps,
        report.counts.lives,
        report.counts.responded,
        report.counts.sent,
        report.ended as f64 / 1e9,
        report.hash
    );
    Ok(report.failure.is_none())
}
