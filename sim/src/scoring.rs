//! The commands that find the surviving mutants: `reach` and `score`.

use std::time::Duration;

use ottla_sim::mutation::list::{self, Mutant};
use ottla_sim::mutation::reach::Reach;
use ottla_sim::mutation::score;
use ottla_sim::summary::Summary;

use crate::arguments::{ReachArgs, ScoreArgs};
use crate::campaign;

pub fn reach(args: &ReachArgs) -> Result<bool, String> {
    let mutants = list::load()?;
    let search = args.effort.search(args.from_seed..=u64::MAX, args.profile);
    let mut summary = Summary::default();
    let mut runs = Vec::new();
    let mut spent = Duration::ZERO;
    campaign::run(&search, &mut summary, None, |run| {
        runs.push(run.clone());
        spent += run.cost;
        spent >= Duration::from_secs(args.seconds)
    })?;
    let reach = Reach::store(&args.directory, &runs)?;
    let reached = mutants.iter().filter(|it| reach.of(it.id).next().is_some());
    println!("{}", campaign::line(&summary));
    println!("{} of {} mutants reached", reached.count(), mutants.len());
    Ok(summary.failures.is_empty())
}

pub fn score(args: &ScoreArgs) -> Result<bool, String> {
    let mut mutants = list::load()?;
    mutants.retain(|it| is_selected(it, &args.only));
    if mutants.is_empty() {
        return Err("no mutant is selected; check --only".to_owned());
    }
    let reach = Reach::load(&args.directory)?;
    let budget = Duration::from_secs(args.seconds);
    score::try_all(&mutants, &reach, budget, args.jobs, |it, fate| {
        println!("{:012x}\t{fate}\t{}\t{}", it.id, it.place, it.change);
    })?;
    Ok(true)
}

fn is_selected(mutant: &Mutant, starts: &[String]) -> bool {
    let names = [&format!("{:012x}", mutant.id), &mutant.area, &mutant.place];
    let matches = |start: &String| names.iter().any(|name| name.starts_with(start));
    starts.is_empty() || starts.iter().any(matches)
}
