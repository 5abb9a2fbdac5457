//! Decodes records into rows.

use datafusion::arrow::array::RecordBatch;
use ottla_sql_dialect::Relation;

use crate::error::{Error, Result};
use crate::record::Record;
use crate::schemas::Schemas;

/// Decodes the records of one relation.
pub struct Decoder;

/// The result of decoding some records. Each record is in exactly one of the two lists.
#[derive(Clone, Debug)]
pub struct Decoded {
    /// The rows in the order of their records, in the layout of `Relation::schema()`. `ROWTIME` is
    /// the event time, which is the declared column if there is one.
    pub rows: RecordBatch,
    /// The other records, in their order.
    pub undecodable: Vec<Undecodable>,
}

/// A record that is not a row of its relation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Undecodable {
    /// The record's partition.
    pub partition: i32,
    /// The record's offset.
    pub offset: i64,
    /// The record's timestamp, in milliseconds.
    pub timestamp: i64,
    /// The column that failed, and why.
    pub reason: String,
}

impl Decoder {
    /// Creates a decoder without making a request. `needed` has indexes into `Relation::schema()`;
    /// the other declared columns are skipped, and are null in the result. `None` needs them all.
    /// Window bounds and pseudo-columns are always filled.
    pub fn new(relation: &Relation, needed: Option<&[usize]>, schemas: &Schemas) -> Result<Decoder> {
        let _ = (relation, needed, schemas);
        Err(Error::new("decoding is not supported yet"))
    }

    /// Decodes records, such as those of [`Record::all`]. It blocks while it requests a schema that
    /// it has not seen. After an error, no record counts as decoded: pass the same ones again.
    pub fn decode<'a>(&mut self, records: impl IntoIterator<Item = Record<'a>>) -> Result<Decoded> {
        let _ = records.into_iter().map(|it| it.headers.last(""));
        Err(Error::new("decoding is not supported yet"))
    }
}
