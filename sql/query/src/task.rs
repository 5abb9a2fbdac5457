//! The surroundings of a running statement.

use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, Int64Array, RecordBatch, StringArray};
use ottla_sql_dialect::StreamingPlan;
use ottla_sql_engine::{Dataflow, Options};
use ottla_sql_formats::Schemas;
use tokio::sync::mpsc;

use crate::cluster::Cluster;
use crate::error::{Error, Result};
use crate::event::Event;
use crate::python::Cancel;
use crate::resources::Resources;

/// A statement has a thread of its own, so it may block on the registry and on computation.
#[derive(Clone)]
pub(crate) struct Task {
    pub(crate) cluster: Cluster,
    pub(crate) resources: Resources,
    pub(crate) schemas: Schemas,
    pub(crate) events: mpsc::Sender<Result<Event>>,
}

impl Task {
    /// Waits until the reader has room for an event.
    pub(crate) async fn emit(&self, event: Event) -> Result {
        let sent = self.events.send(Ok(event)).await;
        sent.map_err(|_| Error::failed("the statement was cancelled"))
    }

    /// Tells a blocked Python call that the reader has cancelled the statement.
    pub(crate) fn cancel(&self) -> Cancel {
        let events = self.events.downgrade();
        Arc::new(move || events.upgrade().is_none_or(|it| it.is_closed()))
    }

    pub(crate) async fn message(&self, text: impl Into<String>) -> Result {
        self.emit(Event::Message(text.into())).await
    }

    pub(crate) async fn warn(&self, warnings: impl IntoIterator<Item = String>) -> Result {
        for warning in warnings {
            self.emit(Event::Warning(warning)).await?;
        }
        Ok(())
    }

    /// Compiles a dataflow that stores no state.
    pub(crate) fn compile(&self, plan: &StreamingPlan) -> Result<Dataflow> {
        let options = Options {
            limits: self.resources.limits().engine(),
            ..Options::default()
        };
        Ok(Dataflow::compile(&self.resources.state()?, plan, &options)?)
    }

    /// Emits a complete result.
    pub(crate) async fn table(&self, columns: Vec<(&str, ArrayRef)>) -> Result {
        let columns = columns.into_iter().map(|(name, it)| (name, it, true));
        let rows = RecordBatch::try_from_iter_with_nullable(columns)?;
        let (schema, is_push) = (rows.schema(), false);
        self.emit(Event::Columns { schema, is_push }).await?;
        match rows.num_rows() {
            0 => Ok(()),
            _ => {
                self.emit(Event::Rows {
                    rows,
                    deleted: None,
                })
                .await
            }
        }
    }
}

/// A column of strings for [`Task::table`].
pub(crate) fn texts<T, S: Into<Option<String>>>(items: &[T], cell: impl Fn(&T) -> S) -> ArrayRef {
    Arc::new(
        items
            .iter()
            .map(|it| cell(it).into())
            .collect::<StringArray>(),
    )
}

/// A column of integers for [`Task::table`].
pub(crate) fn numbers<T>(items: &[T], cell: impl Fn(&T) -> Option<i64>) -> ArrayRef {
    Arc::new(items.iter().map(cell).collect::<Int64Array>())
}
