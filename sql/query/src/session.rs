//! Executes one user's statements.
//!
//! Each statement runs on a thread of its own and sends its events through a short channel. So it
//! pauses while its reader does, and ends when its reader is dropped.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use futures::future;
use futures::stream::{self, BoxStream, StreamExt};
use ottla_sql_dialect::{Catalog, Listing, OnError, Start, Statement, plan_push};
use ottla_sql_formats::Schemas;
use tokio::runtime::Handle;
use tokio::sync::{Mutex, mpsc};

use crate::catalog_topic::CatalogTopic;
use crate::cluster::Cluster;
use crate::error::{Error, ErrorKind, Result};
use crate::event::Event;
use crate::resources::Resources;
use crate::status::{QueryReport, QueryStatus};
use crate::task::Task;
use crate::{ad_hoc, ddl, explain, flink, insert, push, show, sources};

/// The events that a statement may be ahead of its reader.
const QUEUED_EVENTS: usize = 2;

/// The output of [`Session::execute`]. An error is its last item. Dropping it cancels the running
/// statement, and a reader that does not poll it pauses that statement's fetches. Poll it within a
/// multi-threaded Tokio runtime, such as that of [`runtime`](crate::runtime).
pub type Events = BoxStream<'static, Result<Event>>;

/// One user's connection and `SET` properties. It is cheap to create, and clones share both.
#[derive(Clone)]
pub struct Session {
    cluster: Cluster,
    resources: Resources,
    schemas: Schemas,
    read_only: Option<String>,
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
            state: Arc::new(Mutex::new(state)),
        }
    }

    /// Rejects all statements that write. `reason` starts the error, as in "profile p is read-only".
    pub fn read_only(mut self, reason: impl Into<String>) -> Session {
        self.read_only = Some(reason.into());
        self
    }

    /// Executes the statements of a script in order, up to the first that fails. After a syntax
    /// error, it executes none.
    pub fn execute(&self, script: &str) -> Events {
        let (session, script) = (self.clone(), script.to_owned());
        self.spawn(async move |task| {
            for statement in session.resources.parse(&script)? {
                session.run(task, statement).await?;
            }
            Ok(())
        })
    }

    /// Executes a result of [`Resources::parse`].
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
        Ok(show::reports(catalog.queries(), statuses))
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
        if let Some(reason) = self.read_only.as_ref().filter(|_| !only_reads(&statement)) {
            let message = format!("{reason}, and this statement changes the cluster");
            return Err(Error::invalid(message));
        }
        let start = self.state.lock().await.start;
        let on_error = self.state.lock().await.on_error;
        if let Statement::Persist(it) = &mut statement {
            it.options.start = start;
            it.inherit(on_error);
        }
        match &statement {
            Statement::Select(select) => {
                let catalog = self.catalog_or_none(task).await?;
                if select.emit.is_some() {
                    let relations = sources::relations(task, &catalog, &select.sources).await?;
                    let mut plan = plan_push(&self.resources.state()?, select, &relations)?;
                    plan.options.on_error = on_error;
                    push::run(task, &catalog, &plan, start).await?;
                } else {
                    let sources = sources::resolve_all(task, &catalog, &select.sources).await?;
                    ad_hoc::run(task, select, sources).await?;
                }
            }
            Statement::Declare(_)
            | Statement::Persist(_)
            | Statement::Drop(_)
            | Statement::Control(..) => {
                ddl::run(task, &mut self.state.lock().await.catalog, &statement).await?;
            }
            Statement::Insert(it) => insert::run(task, &self.catalog().await?, it).await?,
            Statement::Show(it @ (Listing::Topics | Listing::AllTopics | Listing::Functions)) => {
                show::show(task, &Catalog::default(), *it).await?;
            }
            Statement::Show(it) => show::show(task, &self.catalog().await?, *it).await?,
            Statement::Describe(name) => {
                show::describe(task, &self.catalog_or_none(task).await?, name).await?;
            }
            Statement::DescribeFunction(name) => show::describe_function(task, name).await?,
            Statement::Explain(it) => {
                explain::statement(task, &self.catalog_or_none(task).await?, it).await?;
            }
            Statement::ExplainQuery(name) => {
                explain::query(task, &self.catalog().await?, name).await?
            }
            Statement::SetOnError(value) => {
                self.state.lock().await.on_error = *value;
                task.message(describe_on_error(*value)).await?;
            }
            Statement::SetStart(start) => {
                self.state.lock().await.start = *start;
                let place = if *start == Start::Latest {
                    "end"
                } else {
                    "start"
                };
                let message = format!("New continuous queries read streams from their {place}.");
                task.message(message).await?;
            }
        }
        task.emit(Event::Finished).await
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

fn describe_on_error(on_error: OnError) -> String {
    let behavior = match on_error {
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
    )
}
