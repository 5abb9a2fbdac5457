//! Looks for the smallest plan that fails reliably.

use std::time::Duration;

use ottla_operations::units::count;

use super::runner::{Finding, Runner, kind};
use crate::plan::{Action, Fault, Plan};
use crate::planner::Planner;
use crate::report::Kind;
use crate::session::Halt;

/// How often the smallest plan runs, to show how reliably it fails.
const ATTEMPTS: usize = 3;
/// After this time, a run starts only if it may give a better plan.
const SHRINKING_TIME: Duration = Duration::from_secs(30);
/// The most runs for that.
const LATE_RUNS: usize = 3;

pub fn shrink(runner: Runner<'_>, finding: &mut Finding) {
    let runner = Runner {
        is_shrinking: true,
        ..runner
    };
    match improve(runner, finding) {
        Err(Halt::Undecided(why)) => runner.warn("not-shrunk", why),
        // The violation stands, with the smallest plan so far.
        Ok(()) | Err(Halt::Cancelled | Halt::OutOfTime) => {}
    }
}

/// Removes the faults that the failure does not need, and then repeats the rest.
fn improve(runner: Runner<'_>, finding: &mut Finding) -> Result<(), Halt> {
    // A stuck service needs the whole patience again.
    let needed = match finding.kind() {
        Some(Kind::Stuck) => runner.spec.patience,
        _ => Duration::ZERO,
    };
    let end = runner.session.elapsed() + SHRINKING_TIME;
    let mut tried = Vec::new();
    loop {
        let best = &finding.outcome.plan;
        let is_late = end < runner.session.elapsed();
        let mut candidates = smaller(best);
        let second = candidates.len().min(1);
        candidates.splice(second..second, more_exact(runner, finding));
        let plan = match candidates
            .into_iter()
            .find(|it| it != best && !tried.contains(it))
        {
            Some(plan) if !is_late || tried.len() < LATE_RUNS => plan,
            _ if !is_late && finding.attempts < ATTEMPTS => best.clone(),
            _ => return Ok(()),
        };
        let outages: Duration = plan.faults.iter().map(Fault::duration).sum();
        if !runner.has_time() || runner.session.left() < needed + outages * 2 {
            return Ok(());
        }
        let is_repeated = plan == *best;
        let purpose = match is_repeated {
            true => "the smallest plan again".to_owned(),
            false => format!("a simpler plan, with {}", count(plan.faults.len(), "fault")),
        };
        let outcome = runner.execute(&purpose, &plan, 0)?;
        let has_failed = kind(&outcome) == finding.kind();
        if is_repeated && (has_failed || outcome.omitted.is_empty()) {
            finding.attempts += 1;
            finding.failures += usize::from(has_failed);
        } else if !is_repeated && has_failed {
            *finding = Finding::new(outcome);
        }
        finding.is_reproduced |= has_failed;
        tried.push(plan);
    }
}

/// Plans that replace a kill whose effect depends on timing.
fn more_exact(runner: Runner<'_>, finding: &Finding) -> Vec<Plan> {
    let Some(last) = finding.outcome.plan.faults.last() else {
        return Vec::new();
    };
    let is_kill = matches!(last.action, Action::Kill | Action::Terminate);
    let is_unreliable = last.is_racy() || finding.failures < finding.attempts;
    // The short grace of these runs could take an outbox's delay for a loss.
    let may_have_outbox = finding.outcome.has_store && !runner.spec.options.output.is_empty();
    if !is_kill || !is_unreliable || (may_have_outbox && finding.kind() == Some(Kind::Lost)) {
        return Vec::new();
    }
    let mut kills = Planner::new(runner.spec, runner.profile, 0).exact_kills();
    kills.retain(|it| runner.spec.exceptions.is_binding(it));
    kills.into_iter().map(|it| Plan::with(vec![it])).collect()
}

/// Plans with a part of this one, the most promising first. The run ended after its last fault, so
/// that one is kept.
fn smaller(plan: &Plan) -> Vec<Plan> {
    let mut plans = Vec::new();
    let without = |start: usize, end: usize| {
        let mut smaller = plan.clone();
        smaller.faults.drain(start..end);
        smaller.first_start &= 0 < start;
        smaller
    };
    let earlier = plan.faults.len().saturating_sub(1);
    for kept in [0, 1, 2] {
        if kept < earlier {
            plans.push(without(0, earlier - kept));
        }
    }
    plans.extend((0..earlier).map(|index| without(index, index + 1)));
    if 1 < plan.instances {
        plans.push(Plan {
            instances: 1,
            ..plan.clone()
        });
    }
    plans
}
