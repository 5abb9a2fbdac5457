//! Encodes rows as records.

use datafusion::arrow::array::RecordBatch;
use ottla_client::Outgoing;
use ottla_sql_dialect::Relation;

use crate::error::{Error, Result};
use crate::schemas::Schemas;

/// Encodes the rows of one relation.
pub struct Encoder;

/// The result of encoding some rows. Each row is either a record or in `unencodable`.
#[derive(Clone, Debug, Default)]
pub struct Encoded {
    /// The rows that the format cannot represent, in their order.
    pub unencodable: Vec<Unencodable>,
}

/// A row that cannot be written to its topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unencodable {
    /// The row's index in the batch.
    pub row: usize,
    /// The column that failed, and why.
    pub reason: String,
}

impl Encoder {
    /// Creates an encoder without making a request. It fails if a format cannot represent the
    /// columns, so it also validates a definition.
    pub fn new(relation: &Relation, schemas: &Schemas) -> Result<Encoder> {
        let _ = (relation, schemas);
        Err(Error::new("encoding is not supported yet"))
    }

    /// Registers the schemas of the key and the value, if their formats have any, and blocks
    /// meanwhile. [`Encoder::encode`] does this on its first call.
    pub fn register(&mut self) -> Result<()> {
        Err(Error::new("encoding is not supported yet"))
    }

    /// Encodes rows in the layout of `Relation::schema()`.
    pub fn encode(&mut self, rows: &RecordBatch) -> Result<Encoded> {
        let _ = rows;
        Err(Error::new("encoding is not supported yet"))
    }
}

impl Encoded {
    /// The records in the order of their rows. A record's timestamp is the declared event time
    /// column, else `ROWTIME`, else `now_ms`.
    pub fn records(&self, now_ms: i64) -> impl ExactSizeIterator<Item = Outgoing<'_>> + Clone {
        let _ = now_ms;
        [].into_iter()
    }
}
