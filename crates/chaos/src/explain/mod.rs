//! Puts a run into words: what went wrong, why, and which behavior is risky.
//!
//! A cause is stated only if the history shows it.

mod duplicates;
mod hazards;
mod losses;
mod order;
mod stalls;
mod story;

use ottla_operations::units::count;

pub use self::hazards::hazards;
use self::story::Cause;
pub use self::story::Story;
use crate::check::Failure;
use crate::report::{Affected, Kind, Violation};
use crate::run::Outcome;
use crate::spec::Spec;

fn failure(outcome: &Outcome) -> &Failure {
    outcome
        .failure
        .as_ref()
        .expect("only a failed run is explained")
}

pub fn summary(spec: &Spec, outcome: &Outcome) -> String {
    let failure = failure(outcome);
    let records = format!(
        "{} of {}",
        count(failure.inputs.len(), "record"),
        spec.source()
    );
    let were = if failure.inputs.len() == 1 {
        "was"
    } else {
        "were"
    };
    match failure.kind {
        Kind::Lost => format!("{records} {were} lost"),
        Kind::Duplicated => format!("{records} {were} processed more than once"),
        Kind::Reordered => format!("{records} came out of order"),
        Kind::Aborted => format!("{records} {were} aborted, but processed"),
        Kind::Stuck => format!("the service got stuck, with {records} left"),
        Kind::WrongValue => format!("{records} got a wrong {}", failure.subject),
        Kind::CheckFailed => format!("--check failed: {}", failure.subject),
    }
}

/// The violation of a failed run, without its files.
pub fn violation(spec: &Spec, outcome: &Outcome) -> Violation {
    let failure = failure(outcome);
    let story = |input: usize| Story::new(spec, outcome, input);
    let mut records = Vec::new();
    let mut cause = None;
    // The input of a failed check only marks the time.
    let inputs = match failure.kind {
        Kind::CheckFailed => &[][..],
        _ => &failure.inputs,
    };
    for input in inputs {
        let own = story(*input);
        let later = failure.overtaken_by.get(input).map(|it| story(*it));
        cause = cause.or_else(|| match (failure.kind, &later) {
            (Kind::Lost, _) => losses::cause(&own),
            (Kind::Duplicated, _) => duplicates::cause(&own),
            (Kind::Reordered, Some(later)) => order::cause(&own, later),
            (Kind::Reordered, None) | (Kind::CheckFailed, _) => None,
            (Kind::WrongValue, _) => other_state(&own),
            (Kind::Aborted, _) => duplicates::aborted_input(&own),
            (Kind::Stuck, _) => stalls::cause(outcome),
        });
        let mut record = affected(&own, later.as_ref());
        if let Some(difference) = failure.differences.get(input) {
            record.description += &format!(", with {difference}");
        }
        records.push(record);
    }
    Violation {
        kind: failure.kind,
        summary: summary(spec, outcome),
        accepted: false,
        records,
        faults: outcome.plan.describe(),
        attempts: 1,
        failures: 1,
        fix: cause.as_ref().map(|it| it.fix.to_owned()),
        cause: cause.map(|it| it.text),
        plan: None,
        timeline: None,
        log: None,
        repeat: None,
    }
}

/// A wrong value from a process that has taken over.
fn other_state(story: &Story<'_>) -> Option<Cause> {
    let (write, _) = story.writes.last().filter(|(it, _)| it.process != 0)?;
    Cause::new(
        format!(
            "{} took over, and computed another value for {} than runs without faults do.",
            story.actor(write),
            story.position
        ),
        "store the state in the same transaction as the offsets, and load it whenever a partition \
         is assigned. If the field may differ, pass --ignore-field.",
    )
}

fn affected(story: &Story<'_>, later: Option<&Story<'_>>) -> Affected {
    let became = |story: &Story<'_>| {
        let record = format!("{} (id {})", story.position, story.fed.id);
        match &story.output_positions()[..] {
            [] => match story.outcome.found.stages(story.input).last() {
                Some(stage) => format!("{record} reached {stage}, but has no output"),
                None => format!("{record} has no output"),
            },
            all if all.iter().all(|it| it == "stored") => {
                format!("{record} has {}", count(all.len(), "stored row"))
            }
            all => format!("{record} became {}", all.join(" and ")),
        }
    };
    let mut description = became(story);
    if let Some(later) = later {
        description += &format!(", but the later {}", became(later));
    }
    Affected {
        id: story.fed.id.clone(),
        input: story.position.to_string(),
        outputs: story.output_positions(),
        description,
    }
}
