//! Finds the columns that a statement does not declare.

use ottla_schema_client::Part;
use ottla_sql_dialect::{Column, Format, Relation};

use crate::error::{Error, Result};
use crate::record::Record;
use crate::schemas::Schemas;

/// The columns of a key or a value, according to the Schema Registry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Registered {
    /// The schema's format.
    pub format: Format,
    /// The columns. A key is one column `ROWKEY`, except in Protobuf. A value that is not a record
    /// is one column `ROWVAL`.
    pub columns: Vec<Column>,
    /// The value for `Relation::wraps_single_value`.
    pub wraps_single_value: bool,
}

/// The columns of the schema with this `id`, or else of the latest version of the subject
/// `TOPIC-key` or `TOPIC-value`. Returns `None` if that subject does not exist. It blocks.
pub fn registered_columns(
    schemas: &Schemas,
    topic: &str,
    part: Part,
    id: Option<i32>,
) -> Result<Option<Registered>> {
    let _ = (schemas, topic, part, id);
    Err(Error::new("inference is not supported yet"))
}

/// A stream for an undeclared topic, from some of its records: the columns of the schemas that they
/// name, else the fields of their JSON, else one column of strings or bytes. It blocks if the
/// records name a schema, or if there are none.
pub fn infer_relation(schemas: &Schemas, topic: &str, samples: &[Record<'_>]) -> Result<Relation> {
    let _ = (schemas, topic, samples);
    Err(Error::new("inference is not supported yet"))
}
