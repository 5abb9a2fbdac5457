//! How the values of one writer's schema fill the columns.

use std::sync::Arc;

use ottla_schema_client::Value;

use super::logical::Logical;
use super::shape::Shape;

/// The steps from a value to a column.
#[derive(Debug)]
pub enum Plan {
    /// The coercions that all formats share. Members fill the fields with their names.
    Coerce,
    Record(RecordPlan),
    /// The elements of an array, or the values of a map.
    Elements(Box<Plan>),
    /// The plan for each branch of the writer's union, by its full name.
    Union(Vec<(String, Plan)>),
    /// This field of a struct that stands for a union, or none.
    Branch(Option<(usize, Box<Plan>)>),
    /// Bytes that were a string, or the reverse.
    Utf8,
    /// A Protobuf integer, boolean or enum that was another of these.
    Varint {
        written: Symbols,
        wanted: Shape,
    },
    /// An Avro time that was a plain number, or the reverse, with the nanoseconds in its unit.
    Ticks(u32),
    /// A value of a type of Kafka Connect or Debezium.
    Logical(Logical),
    /// A repeated Protobuf field that was a single one.
    Last(Box<Plan>),
    /// The reverse.
    Single(Box<Plan>),
    /// No column can hold the value.
    Reject(String),
}

pub type Symbols = Arc<[(i32, String)]>;

#[derive(Debug)]
pub struct RecordPlan {
    /// The writer's fields in their order, each with the columns that it fills.
    pub members: Vec<(String, Vec<(usize, Plan)>)>,
    /// The Protobuf number of each of those fields, or its place among the Avro fields with its name.
    pub numbers: Vec<Option<u32>>,
    /// The columns that the writer lacks, and that have a default.
    pub defaults: Vec<(usize, Value, Plan)>,
}
