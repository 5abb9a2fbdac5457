//! Executes one user's statements.
//!
//! Each statement runs on a thread of its own and sends its events through a short channel. So it
//! pauses while its reader does, and ends when its reader is dropped.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, MutexGuard, PoisonError};

use futures::future;
use futures::stream::{self, BoxStream, StreamExt};
use ottla_sql_dialect::{Catalog, Listing, OnError, Start, Statement, Variables, plan_push, split};
use ottla_sql_formats::Schemas;
use tokio::runtime::Handle;
use tokio::sync::{Mutex, mpsc};

use crate::catalog_topic::CatalogTopic;
use crate::cluster::Cluster;
use crate::error::{Error, ErrorKind, Result};
use crate::event::Event;
use crate::python::{Python, PythonAccess};
use crate::resources::Resources;
use crate::status::{QueryReport, QueryStatus};
use crate::task::Task;
use crate::{ad_hoc, assert, ddl, explain, flink, insert, print, push, show, sources, stale};

/// The events that a statement may be ahead of its reader.
const QUEUED_EVENTS: usize = 2;

/// The output of [`Session::execute`]. An error is its last item. Dropping it cancels the running
/// statement, and a reader that does not poll it pauses that statement's fetches. Poll it within a
/// multi-threaded Tokio runtime, such as that of [`runtime`](crate::runtime).
pub type Events = BoxStream<'static, Result<Event>>;

/// One user's connection, `SET` properties and variables. It is cheap to create, and clones share
/// them.
#[derive(Clone)]
pub struct Session {
    cluster: Cluster,
    resources: Resources,
    schemas: Schemas,
    read_only: Option<String>,
    python: PythonAccess,
    /// A cancelled statement may still hold `state` when the next script is parsed.
    variables: Arc<std::sync::Mutex<Variables>>,
    state: Arc<Mutex<State>>,
}

struct State {
    catalog: CatalogTopic,
    start: Start,
    on_error: OnError,
    has_warned_of_catalog: bool,
}

impl Session {
    /// A session whose statements run with the credentials of `cluster`.
    pub fn new(cluster: Cluster, resources: Resources) -> Session {
        let state = State {
            catalog: CatalogTopic::new(&cluster),
            start: Start::default(),
            on_error: OnError::default(),
            has_warned_of_catalog: false,
        };
        Session {
            schemas: Schemas::new(cluster.registry().cloned()),
            cluster,
            resources,
            read_only: None,
            python: PythonAccess::Local(Python::default()),
            variables: Arc::default(),
            state: Arc::new(Mutex::new(state)),
        }
    }

    /// Rejects all statements that write. `reason` starts the error, as in "profile p is read-only".
    pub fn read_only(mut self, reason: impl Into<String>) -> Session {
        self.read_only = Some(reason.into());
        self
    }

    /// Sets what statements may do with Python functions. By default, they cannot run one.
    pub fn with_python(mut self, python: PythonAccess) -> Session {
        self.python = python;
        self
    }

    /// Sets the variables with which the session starts.
    pub fn with_variables(self, variables: Variables) -> Session {
        *self.lock_variables() = variables;
        self
    }

    /// The variables after the statements so far, with which to parse the next script.
    pub fn variables(&self) -> Variables {
        self.lock_variables().clone()
    }

    /// Executes the statements of a script in order, up to the first that fails. After a syntax
    /// error, it executes none.
    pub fn execute(&self, script: &str) -> Events {
        let (session, script) = (self.clone(), script.to_owned());
        self.spawn(async move |task| {
            let max_bytes = session.resources.limits().max_statement_size;
            let mut variables = session.variables();
            let mut statements = Vec::new();
            for text in split(&script) {
                statements.push(variables.parse(text, max_bytes)?);
            }
            for statement in statements {
                session.run(task, statement).await?;
            }
            Ok(())
        })
    }

    /// Executes a result of [`Variables::parse`].
    pub fn execute_parsed(&self, statement: Statement) -> Events {
        let session = self.clone();
        self.spawn(async move |task| session.run(task, statement).await)
    }

    /// Executes nothing, and returns a message with the Flink SQL for each query of a script.
    pub fn translate_to_flink(&self, script: Vec<Statement>) -> Events {
        let session = self.clone();
        self.spawn(async move |task| {
            flink::translate(task, session.catalog_or_none(task).await?, script).await
        })
    }

    /// The persistent queries in the catalog, each with its latest status.
    pub async fn queries(&self) -> Result<Vec<QueryReport>> {
        let (catalog, statuses) =
            future::try_join(self.catalog(), QueryStatus::read_all(&self.cluster)).await?;
        Ok(show::reports(&catalog, catalog.queries(), statuses))
    }

    /// Runs `work` once the stream is polled.
    fn spawn(&self, work: impl AsyncFnOnce(&Task) -> Result + Send + 'static) -> Events {
        let (events, mut receiver) = mpsc::channel(QUEUED_EVENTS);
        let task = Task {
            cluster: self.cluster.clone(),
            resources: self.resources.clone(),
            schemas: self.schemas.clone(),
            events,
        };
        let mut start = Some(move || {
            let run = async {
                tokio::select! {
                    result = work(&task) => result,
                    () = task.events.closed() => Ok(()),
                }
            };
            let result = catch_unwind(AssertUnwindSafe(|| Handle::current().block_on(run)));
            let crashed = "the statement failed because of a bug; standard error has the details";
            if let Err(error) = result.unwrap_or_else(|_| Err(Error::failed(crashed))) {
                // Without a reader, nobody needs the error.
                let _ = task.events.blocking_send(Err(error));
            }
        });
        let events = stream::poll_fn(move |context| {
            if let Some(start) = start.take() {
                tokio::task::spawn_blocking(start);
            }
            receiver.poll_recv(context)
        });
        events.boxed()
    }

    async fn run(&self, task: &Task, mut statement: Statement) -> Result {
        if let Statement::WithTypes(_) = statement {
            statement = self.catalog().await?.link(statement)?;
        }
        if let Some(reason) = self.read_only.as_ref().filter(|_| !only_reads(&statement)) {
            let message = format!("{reason}, and this statement changes the cluster");
            return Err(Error::invalid(message));
        }
        let start = self.state.lock().await.start;
        let on_error = self.state.lock().await.on_error;
        let explained = match &mut statement {
            Statement::Explain(it) => it,
            other => other,
        };
        if let Statement::Persist(it) = explained {
            it.options.start = start;
            it.inherit(on_error);
        }
        let catalog = self.catalog_for(task, &statement).await?;
        let mut statement = catalog.link(statement)?;
        self.python.prepare(&mut statement, &task.cancel())?;
        self.dispatch(task, &catalog, &statement, start, on_error)
            .await?;
        task.emit(Event::Finished).await
    }

    async fn dispatch(
        &self,
        task: &Task,
        catalog: &Catalog,
        statement: &Statement,
        start: Start,
        on_error: OnError,
    ) -> Result {
        match statement {
            Statement::Select(select) if select.emit.is_some() => {
                let relations = sources::relations(task, catalog, &select.sources).await?;
                let mut plan = plan_push(&self.resources.state()?, select, &relations)?;
                plan.options.on_error = on_error;
                // A push query gets the missing rows once the failed query continues.
                stale::check(task, catalog, &relations, OnError::Log).await?;
                push::run(task, catalog, &plan, start).await
            }
            Statement::Select(select) => {
                let sources = sources::resolve_all(task, catalog, &select.sources).await?;
                let relations = sources.iter().map(|it| &it.relation);
                stale::check(task, catalog, relations, on_error).await?;
                ad_hoc::run(task, select, sources, on_error).await
            }
            Statement::Declare(_)
            | Statement::Persist(_)
            | Statement::Drop(_)
            | Statement::Edit(_)
            | Statement::Control(..) => {
                ddl::run(task, &mut self.state.lock().await.catalog, statement).await
            }
            Statement::Insert(it) => insert::run(task, catalog, it).await,
            Statement::Show(Listing::Variables) => show::variables(task, self.variables()).await,
            Statement::Show(Listing::Properties) => show::properties(task, start, on_error).await,
            Statement::Show(it) => show::show(task, catalog, *it).await,
            Statement::Describe(name) => show::describe(task, catalog, name).await,
            Statement::DescribeAll(kind) => show::describe_all(task, catalog, *kind).await,
            Statement::DescribeFunction(name) => show::describe_function(task, catalog, name).await,
            Statement::Explain(it) => explain::statement(task, catalog, it).await,
            Statement::ExplainQuery(name) => explain::query(task, catalog, name).await,
            Statement::Print(it) => print::run(task, it).await,
            Statement::Assert(it) => assert::run(task, it).await,
            Statement::SetOnError(value) => {
                self.state.lock().await.on_error = *value;
                task.message(describe_on_error(*value)).await
            }
            Statement::SetStart(start) => {
                self.state.lock().await.start = *start;
                task.message(describe_start(*start)).await
            }
            Statement::SetIgnored(name) => {
                task.warn([format!("the setting '{name}' has no effect")])
                    .await
            }
            Statement::Define(name, value) => {
                Ok(self.lock_variables().set(&name.text, value.as_deref())?)
            }
            Statement::RunScript(_) => Err(Error::invalid(
                "RUN SCRIPT reads a file, so only the command line runs it: send the statements \
                 of the file instead",
            )),
            Statement::WithTypes(_) => unreachable!("linking replaces this statement"),
        }
    }

    /// The catalog, if the statement refers to it. The other changes read it themselves.
    async fn catalog_for(&self, task: &Task, statement: &Statement) -> Result<Catalog> {
        match statement {
            Statement::Show(
                Listing::Topics | Listing::AllTopics | Listing::Variables | Listing::Properties,
            ) => Ok(Catalog::default()),
            Statement::Select(_)
            | Statement::Show(Listing::Functions)
            | Statement::Describe(_)
            | Statement::DescribeFunction(_)
            | Statement::Explain(_) => self.catalog_or_none(task).await,
            Statement::Persist(_)
            | Statement::Insert(_)
            | Statement::Show(_)
            | Statement::DescribeAll(_)
            | Statement::ExplainQuery(_) => self.catalog().await,
            _ => Ok(Catalog::default()),
        }
    }

    fn lock_variables(&self) -> MutexGuard<'_, Variables> {
        self.variables
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    async fn catalog(&self) -> Result<Catalog> {
        let mut state = self.state.lock().await;
        state.catalog.refresh().await?;
        Ok(state.catalog.catalog().clone())
    }

    /// A user who may not read the catalog can still query topics.
    async fn catalog_or_none(&self, task: &Task) -> Result<Catalog> {
        match self.catalog().await {
            Err(error) if error.kind == ErrorKind::Denied => {
                let mut state = self.state.lock().await;
                let is_new = !std::mem::replace(&mut state.has_warned_of_catalog, true);
                drop(state);
                task.warn(is_new.then(|| format!("all names refer to topics: {error}")))
                    .await?;
                Ok(Catalog::default())
            }
            result => result,
        }
    }
}

fn describe_start(start: Start) -> String {
    let place = match start {
        Start::Earliest => "start",
        Start::Latest => "end",
    };
    format!("New continuous queries read streams from their {place}.")
}

fn describe_on_error(on_error: OnError) -> String {
    let behavior = match on_error {
        OnError::Auto => "skip malformed and late records, and stop at any other bad row",
        OnError::Log => "report and skip a row that fails",
        OnError::Null => "report an expression that fails, and continue with NULL",
        OnError::Fail => "stop at the first bad row",
    };
    format!("New continuous queries {behavior}.")
}

fn only_reads(statement: &Statement) -> bool {
    matches!(
        statement,
        Statement::Select(_)
            | Statement::Show(_)
            | Statement::Describe(_)
            | Statement::DescribeFunction(_)
            | Statement::Explain(_)
            | Statement::ExplainQuery(_)
            | Statement::SetStart(_)
            | Statement::SetOnError(_)
            | Statement::SetIgnored(_)
            | Statement::DescribeAll(_)
            | Statement::Define(..)
            | Statement::RunScript(_)
            | Statement::Print(_)
            | Statement::Assert(_)
    )
}
