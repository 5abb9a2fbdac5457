//! Avro, Protobuf and JSON Schema: parsing, compatibility and encoding.
//!
//! [`Schema`] is the only entry point, and [`Value`] is a decoded record in any format. Nothing
//! here opens a file or a URL: the caller passes in the text of every referenced schema.
#![forbid(unsafe_code)]

mod avro;
mod budget;
mod decimal;
mod defects;
mod error;
mod field;
mod json_schema;
pub mod limits;
mod options;
mod path;
mod protobuf;
mod reference;
mod sample;
mod schema;
mod value;

pub use error::{Error, Incompatibility};
#[doc(hidden)]
pub use field::Field;
pub use options::{BranchNames, BytesText, Caveats, Policy, counts_larger_unit};
pub use reference::Dependency;
pub use schema::{Format, Schema};
pub use value::Value;
