//! The output of statements.

use datafusion::arrow::array::{BooleanArray, RecordBatch};
use datafusion::arrow::datatypes::SchemaRef;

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
    /// The outcome of a statement without rows.
    Message(String),
    /// A statement has succeeded. The next events belong to the next statement.
    Finished,
}
