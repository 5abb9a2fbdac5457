//! What a service was doing while it made no progress.

use std::mem::discriminant;
use std::time::Duration;

use ottla_operations::units::count;

use super::story::Cause;
use crate::history::{Event, Reply, What, error_name};
use crate::plan::Action;
use crate::run::Outcome;

/// The time before the end of the run that shows the service's state.
const RECENT: Duration = Duration::from_secs(10);

pub fn cause(outcome: &Outcome) -> Option<Cause> {
    match outcome.plan.faults.last().map(|it| it.action) {
        Some(Action::Malformed) => Cause::new(
            "the service does not get past a malformed record.".into(),
            "catch the error of the parser, and skip the record or send it to a dead letter topic.",
        ),
        _ => last_activity(outcome),
    }
}

fn last_activity(outcome: &Outcome) -> Option<Cause> {
    let history = &outcome.history;
    let fault = history
        .events
        .iter()
        .rfind(|it| matches!(it.what, What::Fault(_)));
    let since = fault.map_or(Duration::ZERO, |it| it.ended);
    let exits = history
        .processes
        .iter()
        .filter(|it| Some(since) < it.ended)
        .count();
    if 3 <= exits {
        return Cause::new(
            format!(
                "the service exited {} after the fault.",
                count(exits, "time")
            ),
            "see the log. A restart must get past the state that a crash leaves.",
        );
    }
    let is_retried = |event: &Event| {
        let mut later = history.events.iter().filter(|it| event.at < it.at);
        later.any(|it| {
            let is_alike = discriminant(&it.what) == discriminant(&event.what);
            it.process == event.process && is_alike && it.reply == Reply::Success
        })
    };
    let is_current =
        |it: &&Event| since < it.ended && history.processes[it.process].ended.is_none();
    let mut events = history.events.iter().filter(is_current).rev();
    let failed = events.find_map(|event| match event.reply {
        Reply::Error(code) if !is_retried(event) => Some((event, code)),
        _ => None,
    });
    if let Some((event, code)) = failed {
        let actor = history.processes[event.process].name();
        return Cause::new(
            format!(
                "{actor} got {}, and then neither recovered nor exited.",
                error_name(code)
            ),
            "see the log. Handle that error, or exit the whole process, so that it is restarted.",
        );
    }
    if let Some((id, open)) = history.transactional.iter().find(|(_, it)| it.is_open) {
        return Cause::new(
            format!(
                "{} never ended its transaction {id}, which hides all later outputs.",
                history.processes[open.owner].name()
            ),
            "see the log. Give each call of a transaction a timeout, and exit if it expires.",
        );
    }
    let is_idle = |last: Option<Duration>| last.is_none_or(|at| at + RECENT < outcome.duration);
    let (_, idle) = history.running().find(|(_, it)| is_idle(it.last_fetch))?;
    let state = match is_idle(idle.last_request) {
        true => "sends no requests",
        false => "is connected, but does not fetch",
    };
    Cause::new(
        format!("{} still runs. It {state}.", idle.name()),
        "see the log. Exit the process if its consumer loop ends or a send can never complete.",
    )
}
