//! Runs the planner's faults, several runs at a time, until one fails.
//!
//! Runs have their own clusters and directories, but the service may have a fixed port or file.
//! Unless the user has set `--jobs`, a run that cannot judge therefore ends all parallel runs, and
//! the test repeats them one at a time.

use std::collections::{BTreeSet, VecDeque};
use std::panic::resume_unwind;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use ottla_operations::units::count;

use super::runner::{Finding, Runner};
use crate::junit::Faults;
use crate::plan::{Api, Fault, Plan, Point};
use crate::planner::{self, Planner, USUAL_TIME};
use crate::run::{Outcome, time_for_a_fault};
use crate::session::{Alarm, Halt};

const POLL: Duration = Duration::from_millis(20);
/// A start that takes this much longer than twice the first one shows that the CPU is overloaded.
const SLOWDOWN: Duration = Duration::from_secs(5);
/// On such a machine, further runs would only slow each other down.
const BUSY_LANES: usize = 2;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Role {
    /// A pass needs its faults.
    Fixed,
    Random,
    /// It has one fault, whose violation does not fail the test.
    Accepted,
}

#[derive(Clone)]
struct Job {
    plan: Plan,
    role: Role,
    /// Whether an earlier run has waited in vain for its requests.
    is_retry: bool,
}

pub struct Explorer<'a> {
    runner: Runner<'a>,
    /// The most runs at a time.
    pub lanes: usize,
    queue: VecDeque<Job>,
    /// The requests that the first run did not have, and that have got their faults.
    discovered: BTreeSet<Point>,
    failed: Vec<(Job, Outcome)>,
    /// The fixed faults whose requests did not come.
    missed: Vec<Fault>,
    /// Those for which the time was too short.
    postponed: Vec<Fault>,
    faults: Faults,
    halt: Option<Halt>,
    /// Whether the runs in progress have conflicted.
    has_conflict: bool,
}

impl<'a> Explorer<'a> {
    pub fn new(runner: Runner<'a>, seed: u32) -> Explorer<'a> {
        let mut explorer = Explorer {
            runner,
            lanes: runner.spec.jobs(),
            queue: VecDeque::new(),
            discovered: BTreeSet::new(),
            failed: Vec::new(),
            missed: Vec::new(),
            postponed: Vec::new(),
            faults: Faults::new(),
            halt: None,
            has_conflict: false,
        };
        let mut planner = Planner::new(runner.spec, runner.profile, seed);
        let warnings = runner.tally().warnings.clone();
        for plan in planner.fixed(explorer.lanes, &warnings) {
            explorer.add(plan, Role::Fixed);
        }
        for mut plan in planner.random() {
            plan.faults
                .retain(|it| runner.spec.exceptions.is_binding(it));
            explorer.add(plan, Role::Random);
        }
        explorer
    }

    /// An accepted fault gets a run of its own, so that its violation hides no other one.
    fn add(&mut self, mut plan: Plan, role: Role) {
        let exceptions = &self.runner.spec.exceptions;
        for fault in plan.faults.clone() {
            let mut omission = "the test ended first, or its request did not come";
            if exceptions.skips(&fault) {
                omission = "skipped on request";
                self.runner.warn(
                    "skipped",
                    "some faults were left out, as --skip or --config says.".into(),
                );
            } else if exceptions.accepts(&fault) {
                let faults = vec![fault.clone()];
                self.push(
                    Plan {
                        faults,
                        ..plan.clone()
                    },
                    Role::Accepted,
                    false,
                );
            }
            // Random faults would give each report other test cases.
            if role == Role::Fixed {
                self.faults.insert(fault.to_string(), Some(omission));
            }
        }
        plan.faults.retain(|it| exceptions.is_binding(it));
        self.push(plan, role, false);
    }

    fn push(&mut self, plan: Plan, role: Role, is_retry: bool) {
        if plan.faults.is_empty() {
            return;
        }
        let mut waiting = self.queue.iter();
        let first_random = waiting.position(|it| it.role == Role::Random && role != Role::Random);
        let job = Job {
            plan,
            role,
            is_retry,
        };
        self.queue
            .insert(first_random.unwrap_or(self.queue.len()), job);
    }

    /// Fails unless the test has found a violation, or has injected enough faults to pass.
    pub fn explore(&mut self) -> Result<(), Halt> {
        self.run_jobs();
        if self.has_conflict {
            self.has_conflict = false;
            self.lanes = 1;
            for (job, _) in self.failed.drain(..) {
                self.queue.push_front(job);
            }
            self.run_jobs();
        }
        if let Some(halt) = self.halt.take() {
            return Err(halt);
        }
        if self.is_over() {
            return Ok(());
        }
        if self.runner.session.check() == Err(Halt::Cancelled) {
            return Err(Halt::Cancelled);
        }
        self.check_coverage()
    }

    pub fn finish(self) -> (Vec<Finding>, Faults) {
        let mut findings = Vec::new();
        for (job, outcome) in self.failed {
            let is_accepted = is_accepted(&job, &outcome);
            if is_accepted
                || self.runner.spec.options.keep_going
                || findings.iter().all(|it: &Finding| it.is_accepted)
            {
                findings.push(Finding {
                    is_accepted,
                    ..Finding::new(outcome)
                });
            }
        }
        (findings, self.faults)
    }

    /// Whether no further run can change the result.
    fn is_over(&self) -> bool {
        let is_final = |(job, outcome): &(Job, Outcome)| {
            let hides_others = outcome.plan.faults.is_empty();
            !is_accepted(job, outcome) && (hides_others || !self.runner.spec.options.keep_going)
        };
        self.has_conflict || self.halt.is_some() || self.failed.iter().any(is_final)
    }

    fn next_job(&mut self) -> Option<Job> {
        let session = self.runner.session;
        let is_late = self.runner.spec.options.time.is_none() && USUAL_TIME < session.elapsed();
        let has_time = self.runner.has_time() && session.check().is_ok();
        if self.is_over() || !has_time {
            return None;
        }
        // A random job that a conflict has interrupted may be ahead of fixed ones.
        let planned = self.queue.iter().position(|it| it.role != Role::Random);
        self.queue.remove(planned.or((!is_late).then_some(0))?)
    }

    fn run_jobs(&mut self) {
        let is_stopped = AtomicBool::new(false);
        let runner = Runner {
            session: self.runner.session.until(&is_stopped),
            may_conflict: 1 < self.lanes && self.runner.spec.options.jobs.is_none(),
            ..self.runner
        };
        thread::scope(|scope| {
            let _alarm = Alarm(&is_stopped);
            let mut running = Vec::new();
            loop {
                while running.len() < self.lanes
                    && let Some(job) = self.next_job()
                {
                    running.push(scope.spawn(move || {
                        let purpose = format!("with {}", count(job.plan.faults.len(), "fault"));
                        (runner.test(&purpose, &job.plan), job)
                    }));
                }
                if running.is_empty() {
                    return;
                }
                thread::sleep(POLL);
                for thread in running.extract_if(.., |it| it.is_finished()) {
                    let (result, job) = thread.join().unwrap_or_else(|panic| resume_unwind(panic));
                    self.absorb(job, result, runner.may_conflict);
                }
                is_stopped.store(self.is_over(), Ordering::Relaxed);
            }
        });
    }

    fn absorb(&mut self, job: Job, result: Result<Outcome, Halt>, may_conflict: bool) {
        match result {
            Ok(outcome) => {
                if may_conflict && self.runner.profile.startup * 2 + SLOWDOWN < outcome.startup {
                    self.lanes = BUSY_LANES;
                }
                return self.absorb_outcome(job, outcome);
            }
            Err(Halt::Undecided(why)) if may_conflict => {
                self.has_conflict = true;
                let reason = why.lines().next().unwrap_or_default().trim_end_matches('.');
                let message = format!(
                    "the test continued with one run at a time, because beside other runs, {reason}. \
                     For a faster test, give each run its own port and files with OTTLA_CHAOS_PORT \
                     and OTTLA_CHAOS_DIR. Otherwise, pass --jobs 1."
                );
                self.runner.warn("sequential", message);
            }
            Err(halt @ Halt::Undecided(_)) => drop(self.halt.get_or_insert(halt)),
            Err(Halt::Cancelled | Halt::OutOfTime) => {}
        }
        self.queue.push_front(job);
    }

    fn absorb_outcome(&mut self, job: Job, mut outcome: Outcome) {
        let injected = &outcome.plan.faults;
        let harmless = injected.len().saturating_sub(outcome.failure.iter().len());
        for (index, fault) in injected.iter().enumerate() {
            if let Some(omission) = self.faults.get_mut(&fault.to_string()) {
                *omission = (harmless <= index).then_some("see the violations");
            }
        }
        let rest = |faults| Plan {
            instances: job.plan.instances,
            ..Plan::with(faults)
        };
        self.push(
            rest(std::mem::take(&mut outcome.remaining)),
            job.role,
            job.is_retry,
        );
        for fault in std::mem::take(&mut outcome.omitted) {
            match job.role {
                Role::Fixed if job.is_retry && self.has_time_for(&fault) => self.missed.push(fault),
                Role::Fixed if self.has_time_for(&fault) => self.retry(fault, job.plan.first_start),
                Role::Fixed => self.postponed.push(fault),
                Role::Random | Role::Accepted => self.warn_of(&fault),
            }
        }
        for (trigger, point) in &outcome.discoveries {
            let faults = planner::follow_ups(trigger, point);
            if !faults.is_empty() && self.discovered.insert(point.clone()) {
                self.add(Plan::with(faults), Role::Fixed);
            }
        }
        if outcome.failure.is_some() {
            self.failed.push((job, outcome));
        }
    }

    /// Gives a fault a run of its own, which has all the input.
    fn retry(&mut self, fault: Fault, first_start: bool) {
        let profile = self.runner.profile;
        let inputs = fault
            .point
            .topic
            .as_ref()
            .and_then(|it| profile.routes.get(it));
        // Other runs feed their first wave before any fault.
        let is_early = inputs
            .and_then(|it| it.last())
            .is_some_and(|it| *it < profile.wave());
        let plan = Plan {
            first_start: first_start || is_early,
            ..Plan::with(vec![fault])
        };
        self.push(plan, Role::Fixed, true);
    }

    fn has_time_for(&self, fault: &Fault) -> bool {
        fault.duration() * 3 / 2 + time_for_a_fault(self.runner.profile)
            < self.runner.session.left()
    }

    fn warn_of(&self, fault: &Fault) {
        let message = format!(
            "some faults were left out, because the time ended or their requests did not come. The \
             first was: {fault}."
        );
        self.runner.warn("incomplete", message);
    }

    fn check_coverage(&self) -> Result<(), Halt> {
        let waiting = self.queue.iter().filter(|it| it.role == Role::Fixed);
        let left: Vec<&Fault> = waiting
            .flat_map(|it| &it.plan.faults)
            .chain(&self.postponed)
            .collect();
        if let Some(first) = left.first() {
            return Err(Halt::Undecided(format!(
                "no run failed, but there was no time for {}, such as: {first}. Raise --time, or \
                 leave faults out with --skip.",
                count(left.len(), "fault")
            )));
        }
        // Requests for other topics may come only at the start, or only after some errors.
        let is_certain = |fault: &&Fault| {
            let topic = fault.point.topic.as_ref();
            let is_followed = topic.is_none_or(|it| self.runner.profile.routes.contains_key(it));
            fault.point.api == Api::Dependency || (fault.trigger.is_none() && is_followed)
        };
        if let Some(fault) = self.missed.iter().find(is_certain) {
            return Err(Halt::Undecided(format!(
                "no run failed, but the test could not {fault}: that point did not come in two \
                 runs. Pass more --records, or leave the fault out with --skip."
            )));
        }
        if self.runner.tally().faults == 0 {
            return Err(Halt::Undecided("the test has no fault to inject".into()));
        }
        let optional = self.queue.iter().flat_map(|it| &it.plan.faults);
        if let Some(fault) = self.missed.iter().chain(optional).next() {
            self.warn_of(fault);
        }
        Ok(())
    }
}

/// A failure before the fault is not accepted.
fn is_accepted(job: &Job, outcome: &Outcome) -> bool {
    job.role == Role::Accepted && !outcome.plan.faults.is_empty()
}
