//! The output of statements.

use std::time::Duration;

use datafusion::arrow::array::{BooleanArray, RecordBatch};
use datafusion::arrow::datatypes::SchemaRef;

/// The time between two [`Event::Progress`].
pub(crate) const PROGRESS_INTERVAL: Duration = Duration::from_millis(250);

/// A part of a statement's output.
#[derive(Clone, Debug)]
pub enum Event {
    /// A result starts. All rows until [`Event::Finished`] have this schema.
    Columns {
        /// The names and types.
        schema: SchemaRef,
        /// Whether this is a push query, whose next rows may take any time.
        is_push: bool,
    },
    /// At least one row.
    Rows {
        /// The rows.
        rows: RecordBatch,
        /// For a push query that returns a table: which rows are tombstones.
        deleted: Option<BooleanArray>,
    },
    /// How far a query has read. It repeats a few times per second, also while nothing changes, so
    /// a server can use it to notice a closed connection.
    Progress {
        /// The offsets that the query has passed.
        records: u64,
        /// The offsets that it has to read. A push query has no total.
        total: Option<u64>,
    },
    /// A problem that does not stop the statement, such as skipped records.
    Warning(String),
    /// The outcome of a statement without rows, or a note on its rows.
    Message(String),
    /// A statement has succeeded, or one of its several results is complete.
    Finished,
}
