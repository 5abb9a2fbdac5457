//! The commands of `ottla-sim`. [`arguments`] defines the command line.

mod arguments;

use std::collections::BTreeSet;
use std::fs;
use std::ops::RangeInclusive;
use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use clap::Parser;
use ottla_sim::draw::mix;
use ottla_sim::hunt::{self, Hunt, Summary};
use ottla_sim::mutants::{self, Search};
use ottla_sim::script::Script;
use ottla_sim::swarm::Profile;
use ottla_sim::world::{Failure, Report, World, scale};
use ottla_sim::{determinism, failing, panics, shrink, sites, text};

use arguments::{Arguments, Command, CoverageArgs, HuntArgs, MutantsArgs, Outputs};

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
    match command {
        Command::Run {
            seed,
            generator,
            trace,
        } => run(&format!("seed {seed}"), generator.script(seed), trace),
        Command::Hunt(args) | Command::Cluster(args) => hunt_seeds(args),
        Command::Replay { file, trace } => replay(&file, trace),
        Command::Trace { file } => replay(&file, true),
        Command::Shrink {
            source,
            generator,
            seconds,
        } => match source.parse::<u64>() {
            Ok(seed) => {
                let name = format!("seed {seed} of profile {}", profile_name(generator.profile));
                print_shrunk(&generator.script(seed), &name, seconds)
            }
            Err(_) => print_shrunk(&load(Path::new(&source))?, &source, seconds),
        },
        Command::Script { seed, generator } => {
            let script = generator.script(seed);
            print!("{}", text::print(&script, &format!("seed {seed}")));
            Ok(true)
        }
        Command::Mutants(args) => search_planted(args),
        Command::Coverage(args) => coverage(args),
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

/// Runs the seeds, reports their failures and writes the output files.
fn campaign(hunt: &Hunt, outputs: &Outputs) -> Result<Summary, String> {
    let summary = hunt::hunt(hunt, show_progress);
    if let Some(file) = &outputs.hashes {
        let lines: Vec<String> = hunt::lines(&summary.hashes).collect();
        fs::write(file, lines.join("\n") + "\n")
            .map_err(|why| format!("cannot write {}: {why}", file.display()))?;
    }
    show_failures(hunt, &summary, outputs.save.as_deref());
    Ok(summary)
}

fn hunt_seeds(args: HuntArgs) -> Outcome {
    let hunt = Hunt {
        seeds: args.seeds,
        profile: args.generator.profile,
        jobs: args.jobs,
        planted: args.generator.planted,
        first: args.first,
        time: args.minutes.map(|it| Duration::from_secs(60 * it)),
    };
    let summary = campaign(&hunt, &args.outputs)?;
    if args.json {
        let failures: Vec<_> = summary
            .failures
            .iter()
            .map(|(seed, report)| {
                let violation = report.failure.as_ref().map(|failure| &failure.violation);
                serde_json::json!({
                    "seed": seed,
                    "oracle": violation.map(|violation| violation.oracle),
                    "what": violation.map(|violation| &violation.what),
                })
            })
            .collect();
        let all = serde_json::json!({
            "seeds": summary.seeds,
            "events": summary.events,
            "events_per_core_second": summary.speed(),
            "times_real_time": summary.pace(),
            "failures": failures,
        });
        println!("{all}");
    } else {
        println!("{}", line(&summary));
    }
    Ok(summary.failures.is_empty())
}

/// Prints every failure. With `save`, shrinks the first and stores it in that directory.
fn show_failures(hunt: &Hunt, summary: &Summary, save: Option<&Path>) {
    let script = |seed| hunt::script(seed, hunt.profile, hunt.planted.as_deref());
    let mut flags = format!(" --profile {}", profile_name(hunt.profile));
    flags.extend(hunt.planted.iter().map(|id| format!(" --planted {id}")));
    for (seed, report) in &summary.failures {
        show(&format!("seed {seed}"), &script(*seed), report);
        println!("  to reproduce: ottla-sim run {seed}{flags} --trace");
    }
    if let (Some(folder), Some((seed, _))) = (save, summary.failures.first())
        && let Some(text) = shrunk_text(&script(*seed), &format!("seed {seed}"), 60)
    {
        let file = folder.join(format!("{seed}.ron"));
        match fs::write(&file, text) {
            Ok(()) => println!("saved as {}", file.display()),
            Err(why) => eprintln!("cannot write {}: {why}", file.display()),
        }
    }
}

fn print_shrunk(script: &Script, name: &str, seconds: u64) -> Outcome {
    let text = shrunk_text(script, name, seconds);
    match &text {
        Some(text) => print!("{text}"),
        None => eprintln!("{name} does not fail"),
    }
    Ok(text.is_some())
}

fn shrunk_text(script: &Script, name: &str, seconds: u64) -> Option<String> {
    let shrunk = shrink::shrink(script, Duration::from_secs(seconds))?;
    let Failure { at, violation, .. } = &shrunk.failure;
    let about = format!(
        "{name}, shrunk: {} fires at {:.6} s\n{}",
        violation.oracle,
        *at as f64 / 1e9,
        violation.what
    );
    eprintln!("tried {} scripts", shrunk.tried);
    Some(text::print(&shrunk.script, &about))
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
    for one in found.iter().filter(|one| !one.real.is_empty()) {
        println!("seeds that fail without {} as well: {:?}", one.id, one.real);
    }
    let (median, tail) = mutants::costs(&found);
    let all = bugs.iter().filter(|id| !missed(id)).count();
    println!(
        "found {all} of {}, CPU-seconds median {:.2}, p95 {:.2}",
        bugs.len(),
        median.as_secs_f64(),
        tail.as_secs_f64()
    );
    Ok(all == bugs.len() && !bugs.is_empty())
}

fn coverage(args: CoverageArgs) -> Outcome {
    let hunt = Hunt {
        seeds: args.seeds,
        profile: args.generator.profile,
        jobs: args.jobs,
        planted: None,
        first: false,
        time: None,
    };
    let mut summary = campaign(&hunt, &args.outputs)?;
    for (profile, count) in args.also {
        let first = *hunt.seeds.start();
        let hunt = Hunt {
            seeds: first..=first + count - 1,
            profile,
            ..hunt.clone()
        };
        let more = hunt::hunt(&hunt, show_progress);
        println!("profile {profile:?}: {}", line(&more));
        show_failures(&hunt, &more, args.outputs.save.as_deref());
        for (site, count) in more.sites {
            *summary.sites.entry(site).or_insert(0) += count;
        }
        summary.seeds += more.seeds;
        summary.tally.add(&more.tally);
        summary.failures.extend(more.failures);
    }
    let met = sites::met(&summary.sites);
    let mut rows: Vec<(&String, &u64)> = met.iter().collect();
    rows.sort_by_key(|(name, count)| (**count, (*name).clone()));
    for (name, count) in &rows {
        println!("{count:>12}  {name}");
    }
    for (kind, (answered, done)) in &summary.tally.0 {
        println!("{done:>12}  {kind} succeeded, of {answered}");
    }
    for (api, [allowed, denied]) in &summary.tally.1 {
        println!("{allowed:>12}  calls of {api} were allowed, and {denied} denied");
    }
    let never = rows.iter().filter(|(_, count)| **count == 0).count();
    println!(
        "{} of {} sites reached in {} seeds",
        rows.len() - never,
        rows.len(),
        summary.seeds
    );
    Ok(never <= args.most && !rows.is_empty() && summary.failures.is_empty())
}

fn history(seed: u64, planted: Option<&str>) -> Outcome {
    let report = World::new(hunt::script(seed, Profile::Cluster, planted), false)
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

/// The memory of this process, on Linux.
fn resident_mib() -> Option<u64> {
    let status = fs::read_to_string("/proc/self/status").ok()?;
    let line = status.lines().find_map(|it| it.strip_prefix("VmRSS:"))?;
    Some(line.split_whitespace().next()?.parse::<u64>().ok()? >> 10)
}

fn check_determinism(
    seeds: RangeInclusive<u64>,
    profile: Profile,
    beside: Option<&Path>,
) -> Outcome {
    let (first, last) = seeds.into_inner();
    let differ = determinism::compare(first, last, profile_name(profile), beside)?;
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

fn profile_name(profile: Profile) -> &'static str {
    let found = Profile::ALL.into_iter().find(|(_, it)| *it == profile);
    found.expect("every profile has a name").0
}

fn run(name: &str, script: Arc<Script>, trace: bool) -> Outcome {
    let report = World::new(Arc::clone(&script), trace).run();
    for line in &report.lines {
        println!("{line}");
    }
    show(name, &script, &report);
    println!(
        "{name}: {} steps, {} processes, {}/{} requests answered, {:.3} virtual seconds, hash {}",
        report.counts.steps,
        report.counts.lives,
        report.counts.answered,
        report.counts.asked,
        report.ended as f64 / 1e9,
        report.hash
    );
    Ok(report.failure.is_none())
}

fn show(name: &str, script: &Arc<Script>, report: &Report) {
    if let Some(failure) = &report.failure {
        print!("{}", failing::describe(name, script, failure));
    }
}

/// Names the first failing seeds, so that they can be examined while a long campaign continues.
fn show_progress(summary: &Summary) {
    let failed = summary.failures.iter().take(8);
    let seeds: String = failed.map(|(seed, _)| format!(", seed {seed}")).collect();
    eprintln!("{}{seeds}", line(summary));
}

fn line(summary: &Summary) -> String {
    format!(
        "{} seeds, {:.1} per CPU-second, {} events, {} events per CPU-second, {} x real time, {} failures",
        summary.seeds,
        summary.seeds as f64 / summary.busy.as_secs_f64().max(1e-9),
        summary.events,
        summary.speed(),
        summary.pace(),
        summary.failures.len()
    )
}
