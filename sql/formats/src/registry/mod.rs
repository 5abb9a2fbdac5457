//! The formats that have schemas.
//!
//! `avro`, `protobuf` and `json_schema` convert schemas to a `shape`, and `choose` finds or
//! generates the schema for writing. Records pass through the schema client's `Value`, which `read`
//! and `write` convert. `resolve`, `identity` and `lineage` decide which of a record's fields fills
//! a column. `alignment` reports the renamed and added ones.
//! `logical` and `connect_json` add the types of Kafka Connect.

mod alignment;
mod avro;
mod choose;
pub mod connect_json;
mod defaults;
mod identity;
mod json_schema;
mod language;
mod lineage;
mod logical;
mod plan;
mod proto_file;
mod protobuf;
mod read;
mod renumbering;
mod resolve;
mod shape;
mod value;
mod write;

pub use self::alignment::Alignment;
pub use self::choose::{definition, writer};
pub use self::language::{format_of, shape_of};
pub use self::logical::VARIABLE_DECIMAL;
pub use self::protobuf::{message_indexes, messages, outermost};
pub use self::read::Reader;
pub use self::resolve::unread_fields;
pub use self::shape::Shape;
pub use self::write::Writer;
