//! Starts runs, on any thread, and rules out the failures for which no fault is responsible.

use std::collections::BTreeSet;
use std::sync::{Mutex, MutexGuard, PoisonError};

use ottla_operations::units::now_ms;

use crate::explain;
use crate::plan::Plan;
use crate::profile::Profile;
use crate::report::{Kind, Warning};
use crate::run::{Outcome, Run, Setting, time_for_a_fault};
use crate::session::{Halt, Session};
use crate::spec::Spec;

/// What all runs have shown together.
#[derive(Default)]
pub struct Tally {
    pub runs: usize,
    pub faults: usize,
    pub warnings: Vec<Warning>,
    /// The ids of the latest run.
    series: u64,
    /// The fields that differ between runs without faults.
    unstable: BTreeSet<String>,
}

/// A failed run, and how its plan has fared.
pub struct Finding {
    pub outcome: Outcome,
    pub attempts: usize,
    pub failures: usize,
    /// Whether another run has failed in the same way.
    pub is_reproduced: bool,
    pub is_accepted: bool,
}

impl Finding {
    pub fn new(outcome: Outcome) -> Finding {
        Finding {
            outcome,
            attempts: 1,
            failures: 1,
            is_reproduced: false,
            is_accepted: false,
        }
    }

    pub fn kind(&self) -> Option<Kind> {
        kind(&self.outcome)
    }
}

pub fn kind(outcome: &Outcome) -> Option<Kind> {
    outcome.failure.as_ref().map(|it| it.kind)
}

#[derive(Clone, Copy)]
pub struct Runner<'a> {
    pub spec: &'a Spec,
    pub session: Session<'a>,
    pub profile: &'a Profile,
    pub tally: &'a Mutex<Tally>,
    /// See [`Setting`].
    pub is_shrinking: bool,
    pub may_conflict: bool,
}

impl<'a> Runner<'a> {
    pub fn new(
        spec: &'a Spec,
        session: Session<'a>,
        profile: &'a Profile,
        tally: &'a Mutex<Tally>,
    ) -> Runner<'a> {
        Runner {
            spec,
            session,
            profile,
            tally,
            is_shrinking: false,
            may_conflict: false,
        }
    }

    pub fn tally(&self) -> MutexGuard<'a, Tally> {
        self.tally.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn warn(&self, name: &'static str, message: String) {
        let warnings = &mut self.tally().warnings;
        if warnings.iter().all(|it| it.name != name) {
            warnings.push(Warning::new(name, message));
        }
    }

    pub fn has_time(&self) -> bool {
        self.profile.startup + time_for_a_fault(self.profile) < self.session.left()
    }

    fn start(&self, purpose: &str) -> Result<(Run<'a>, Session<'a>), Halt> {
        self.session.check()?;
        let mut profile = self.profile.clone();
        let mut tally = self.tally();
        tally.runs += 1;
        tally.series = (tally.series + 1).max(now_ms() as u64 / 1000);
        profile.values.forget(&tally.unstable);
        let session = self.session.for_run(tally.runs);
        let setting = Setting {
            series: tally.series,
            is_shrinking: self.is_shrinking,
            may_conflict: self.may_conflict,
        };
        drop(tally);
        session.progress(purpose);
        Ok((Run::start(self.spec, session, profile, setting)?, session))
    }

    pub fn learn(&self) -> Result<(Profile, Outcome), Halt> {
        let (run, session) = self.start("without faults")?;
        let (profile, outcome) = run.learn()?;
        self.note(session, &outcome);
        Ok((profile, outcome))
    }

    pub fn execute(
        &self,
        purpose: &str,
        plan: &Plan,
        least_inputs: usize,
    ) -> Result<Outcome, Halt> {
        let (run, session) = self.start(purpose)?;
        let outcome = run.execute(plan, least_inputs)?;
        self.note(session, &outcome);
        Ok(outcome)
    }

    fn note(&self, session: Session<'_>, outcome: &Outcome) {
        self.tally().faults += outcome.plan.faults.len();
        self.tally()
            .unstable
            .extend(outcome.unstable.iter().cloned());
        for warning in explain::hazards(self.spec, outcome)
            .iter()
            .chain(&outcome.warnings)
        {
            self.warn(warning.name, warning.message.clone());
        }
        if outcome.failure.is_some() {
            session.progress(&format!("failed: {}", explain::summary(self.spec, outcome)));
        }
    }

    /// Runs a plan. If the outcome has a failure, the service is to blame.
    pub fn test(&self, purpose: &str, plan: &Plan) -> Result<Outcome, Halt> {
        loop {
            let outcome = self.execute(purpose, plan, 0)?;
            let Some(failure) = &outcome.failure else {
                self.check_filter(&outcome)?;
                return Ok(outcome);
            };
            let field = (failure.kind == Kind::WrongValue).then(|| failure.subject.clone());
            let outcome = self.check_without_faults(outcome)?;
            // No later run compares an unstable field, so this ends.
            if field.is_none_or(|it| !self.tally().unstable.contains(&it)) {
                return Ok(outcome);
            }
        }
    }

    /// Fails if the first run took records for filtered that were only late, and so are unchecked.
    /// A process that has taken over may filter differently, because it lacks state.
    fn check_filter(&self, outcome: &Outcome) -> Result<(), Halt> {
        let writes = outcome.history.writes();
        let own = writes.filter(|(event, it)| event.process == 0 && self.spec.is_output(&it.topic));
        let is_filtered = |input: usize| {
            let has_none = self
                .profile
                .expected
                .get(input)
                .is_some_and(|it| it.total() == 0);
            has_none && outcome.fed.get(input).is_some_and(|it| !it.is_aborted)
        };
        if own
            .flat_map(|(_, it)| &it.inputs)
            .any(|it| is_filtered(*it))
        {
            return Err(Halt::Undecided(
                "records that had no output in the first run had one in a later run, so the test \
                 cannot tell a delay from a loss. If each record has one output, pass \
                 --outputs-per-input 1."
                    .into(),
            ));
        }
        Ok(())
    }

    /// Whether the expected outputs do not depend on what the first run happened to do.
    fn is_expectation_certain(&self) -> bool {
        let options = &self.spec.options;
        let is_learned = self.tally().warnings.iter().any(|it| it.name == "learned");
        options.outputs_per_input.is_some() || (!is_learned && options.output.len() <= 1)
    }

    /// Rules out that the service merely differs from its first run, because it is random or has
    /// kept state. Returns the failure with the fewest faults.
    fn check_without_faults(&self, failed: Outcome) -> Result<Outcome, Halt> {
        let is_certain = self.is_expectation_certain();
        let is_value = kind(&failed) == Some(Kind::WrongValue);
        let control = Plan::with(Vec::new());
        if is_certain && failed.has_worked && !is_value {
            return Ok(failed);
        }
        let inputs = match is_value {
            true => self.profile.expected.len(),
            false => failed.fed.len(),
        };
        let outcome = match failed.plan == control {
            true => failed,
            false => {
                let again = self.execute("the same input without faults", &control, inputs)?;
                if again.failure.is_none() {
                    return Ok(failed);
                }
                again
            }
        };
        let is_missing = matches!(
            kind(&outcome),
            Some(Kind::Lost | Kind::Stuck | Kind::CheckFailed)
        );
        let is_reordered = kind(&outcome) == Some(Kind::Reordered);
        if is_reordered || (is_certain && !is_missing) {
            return Ok(outcome);
        }
        Err(Halt::Undecided(format!(
            "two runs without faults differ: in the second, {}. If the service remembers earlier \
             runs, keep its state in {{dir}} or reset it with --setup. The number of a record's \
             outputs must not depend on time or chance.",
            explain::summary(self.spec, &outcome)
        )))
    }
}
