//! Parses and plans statements in ksqlDB's syntax. It does no I/O.

mod relation;
mod types;

pub use relation::{
    Column, EventTime, Format, Kind, ROW_OFFSET, ROW_PARTITION, ROW_TIME, Relation, Role,
    TOMBSTONE, WINDOW_END, WINDOW_START, WindowKey,
};
pub use types::SqlType;
