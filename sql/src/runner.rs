//! Runs scripts, and handles their progress, their warnings, Ctrl-C and closed pipes.

use std::cell::OnceCell;
use std::mem::ManuallyDrop;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use futures::StreamExt;
use indicatif::ProgressBar;
use ottla_cli::{Context, Error, Result, input, watch_reader};
use ottla_sql_query::{
    Cluster, ErrorKind, Event, Events, PythonAccess, Resources, Service, Session,
};
use tokio::runtime::Runtime;

use crate::args::Script;
use crate::output::Results;
use crate::script_file::{Parser, within};

/// How a statement has ended, unless it has failed.
#[derive(Clone, Copy, PartialEq, Eq)]
enum End {
    Complete,
    /// Ctrl-C has stopped a push query, which is how such a query ends.
    Stopped,
}

pub(crate) struct Runner<'a> {
    cx: &'a Context,
    args: &'a Script,
    service: Service,
    resources: Resources,
    /// It ends with the process. A cancelled statement may still be waiting for the registry, and
    /// a shutdown that does not wait makes the timers of running tasks panic.
    runtime: ManuallyDrop<Runtime>,
    session: OnceCell<Session>,
    has_no_reader: Arc<AtomicBool>,
}

fn convert(error: ottla_sql_query::Error) -> Error {
    match error.kind {
        ErrorKind::Invalid => Error::usage(error),
        _ => Error::failed(error),
    }
}

impl<'a> Runner<'a> {
    /// It does not connect.
    pub(crate) fn new(cx: &'a Context, service: &str, args: &'a Script) -> Result<Runner<'a>> {
        let resources = Resources::with_stores(args.limits, ottla_sql_worker::default_stores());
        let runtime = ottla_sql_query::runtime().map_err(convert)?;
        // The planner starts while the client connects. The statement reports a failure.
        let shared = resources.clone();
        runtime.spawn_blocking(move || shared.state().is_ok());
        Ok(Runner {
            cx,
            args,
            service: Service::new(service).map_err(convert)?,
            resources,
            runtime: ManuallyDrop::new(runtime),
            session: OnceCell::new(),
            has_no_reader: watch_reader(),
        })
    }

    /// Connects on first use.
    pub(crate) fn session(&self) -> Result<&Session> {
        if let Some(session) = self.session.get() {
            return Ok(session);
        }
        let (connection, resolved) = (self.cx.connection()?.clone(), self.cx.resolved()?);
        let cluster = Cluster::new(connection, resolved.registry()?, self.service.clone());
        let mut session = Session::new(cluster.map_err(convert)?, self.resources.clone())
            .with_python(PythonAccess::Local(self.args.python.clone()))
            .with_variables(self.args.defines.variables()?);
        if let Some(profile) = resolved.profile.as_ref().filter(|_| resolved.read_only) {
            session = session.read_only(format!("profile {profile} is read-only"));
        }
        Ok(self.session.get_or_init(|| session))
    }

    /// Runs the statements up to the first that fails. `file` is their origin, for errors.
    pub(crate) fn run(&mut self, script: &str, file: Option<&Path>) -> Result {
        let variables = match self.session.get() {
            Some(session) => session.variables(),
            None => self.args.defines.variables()?,
        };
        let mut parser = Parser {
            variables,
            max_statement_bytes: self.args.limits.max_statement_size,
        };
        let steps = parser.parse(script, file, 0)?;
        if let Some(path) = file.filter(|_| steps.is_empty()) {
            let name = input::name(path);
            self.cx.out.warn(format!("{name} has no statements"));
        }
        let session = self.session()?;
        let (mut results, count) = (Results::new(self.cx, self.args)?, steps.len());
        if self.args.flink {
            let events =
                session.translate_to_flink(steps.into_iter().map(|it| it.statement).collect());
            let end = self.follow(events, &mut results);
            return end
                .map(drop)
                .map_err(|why| within(why, file.map(input::name).as_slice()));
        }
        for (number, step) in (1..).zip(steps) {
            let end = self.follow(session.execute_parsed(step.statement), &mut results);
            let end = end.map_err(|why| within(why, &step.origin))?;
            if end == End::Stopped && number < count {
                self.cx
                    .out
                    .warn("the statements after the push query did not run");
                break;
            }
        }
        results.close()
    }

    fn follow(&self, mut events: Events, results: &mut Results<'_>) -> Result<End> {
        let (interrupt, mut bar) = (self.cx.interrupt(), None::<ProgressBar>);
        let _inside = self.runtime.enter();
        let mut is_push_query = false;
        let end = loop {
            let event = match interrupt.until(events.next()) {
                Some(Some(Ok(event))) => event,
                Some(Some(Err(error))) => break Err(convert(error)),
                Some(None) => break Ok(End::Complete),
                None if is_push_query => break Ok(End::Stopped),
                None if results.is_open() => {
                    break Err(Error::failed("cancelled: the output is incomplete"));
                }
                None => break Err(Error::failed("cancelled: a change may have taken effect")),
            };
            // A bar would overwrite other output.
            if !matches!(event, Event::Progress { .. }) && !results.is_silent(&event) {
                bar = None;
            }
            match event {
                Event::Columns { schema, is_push } => {
                    is_push_query = is_push;
                    results.start(schema, is_push)?;
                }
                Event::Rows { rows, deleted } => results.write(&rows, deleted.as_ref())?,
                Event::Progress { records, total } => {
                    results.flush()?;
                    if total.is_some_and(|it| records < it) && results.allows_progress_bar() {
                        let bar = bar.get_or_insert_with(|| self.cx.out.progress("Reading", total));
                        bar.set_length(total.unwrap_or(0));
                        bar.set_position(records);
                    } else {
                        bar = None;
                    }
                }
                Event::Warning(text) => {
                    results.flush()?;
                    self.cx.out.warn(text);
                }
                Event::Message(text) => results.message(&text)?,
                Event::Finished => results.finish()?,
            }
            // A closed pipe ends a query, but not the script.
            let is_closed = self.cx.out.is_closed() || self.has_no_reader.load(Ordering::Relaxed);
            if is_closed && results.is_open() && self.args.output.is_none() {
                break Ok(End::Complete);
            }
        };
        drop(bar);
        match end {
            Ok(_) => results.finish().and(end),
            Err(_) => results.flush().and(end),
        }
    }
}
