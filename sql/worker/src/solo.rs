//! A worker for one query and without an HTTP server, for `ottla iceberg sync`.
//!
//! All such workers of one query form a group, so one of them runs it and the others stand by.

use std::sync::Arc;
use std::time::Duration;

use ottla_cli::{Context, Error, Result};
use ottla_settings::address::host_name;
use ottla_sql_query::{Cluster, QueryStatus, Resources};
use ottla_sql_sink::Targets;
use tokio::runtime::Handle;

use crate::args::default_state_directory;
use crate::supervisor::supervise;
use crate::worker::{Worker, session_timeout_ms};
use crate::{log, topics};

/// A worker that runs only the query with one name.
pub struct Solo(Arc<Worker>);

impl Solo {
    /// Creates the service's topics. Call it within the runtime of `ottla_sql_query::runtime`.
    pub async fn new(
        cx: &Context,
        cluster: Cluster,
        resources: Resources,
        targets: Targets,
        query: &str,
    ) -> Result<Solo> {
        // The error topic has the only lasting copy of the records that a table lacks.
        let created = topics::ensure_shared_with(&cluster, &[("retention.ms", "-1")]).await;
        created.map_err(Error::failed)?.iter().for_each(log::warn);
        Ok(Solo(Arc::new(Worker {
            name: format!("{}-{}", host_name(), std::process::id()),
            only_query: Some(query.to_owned()),
            cluster,
            resources,
            state_directory: default_state_directory(),
            targets,
            python: Default::default(),
            python_over_http: false,
            commit_interval: Duration::from_millis(100),
            session_timeout_ms: session_timeout_ms(cx.connection()?),
            runtime: Handle::current(),
            reports: Default::default(),
            writers: Default::default(),
        })))
    }

    /// Runs until `end` completes, and then commits.
    pub async fn run<T>(&self, end: impl Future<Output = T>) -> Result<T> {
        supervise(&self.0, end).await
    }

    /// The query's status, if this worker has the query.
    pub fn status(&self) -> Option<QueryStatus> {
        let (_, report) = self.0.reports.all().pop_first()?;
        Some(report.status(&self.0.name))
    }

    /// Whether the query's table has the input that existed when this worker got the query.
    pub fn has_caught_up(&self) -> bool {
        self.0.reports.all().values().any(|it| it.has_caught_up)
    }

    /// The number of output rows that this worker has committed.
    pub fn rows_committed(&self) -> u64 {
        self.0
            .reports
            .all()
            .values()
            .map(|it| it.rows_committed)
            .sum()
    }

    /// The reason that the worker cannot follow the catalog or its group.
    pub fn problem(&self) -> Option<String> {
        self.0.reports.problem()
    }
}
