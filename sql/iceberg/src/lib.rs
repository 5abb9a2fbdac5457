//! Reads, writes and maintains Apache Iceberg tables of format version 2. All calls block.
//!
//! | Purpose | Modules |
//! |---|---|
//! | The specification's JSON and Avro files | `format` |
//! | Rows: Parquet files, partitions and digests | `rows` |
//! | The places of files, and atomic commits | `storage`, `concurrency`, `catalog`, `place` |
//! | A table and its commits | `table`, `definition`, `mapping`, `snapshot`, `split_writer` |
//! | The conversion of files to new columns | `rewrite`, `switch` |
//! | The sink's records in a table | `ledger`, `position`, `lineage` |
//! | Live files and deleted rows | `scan`, `index` |
//! | Compaction, expiry and the deletion of files | `maintenance`, `settings` |
//!
//! Invariants:
//! - A commit applies only to the snapshot on which it was planned. Nothing is rebased.
//! - A failed commit keeps its files unless the catalog has rejected it. It may have taken effect.

mod catalog;
mod concurrency;
mod definition;
mod error;
mod format;
mod index;
mod ledger;
mod lineage;
mod maintenance;
mod mapping;
mod place;
mod position;
mod rewrite;
mod rows;
mod scan;
mod settings;
mod snapshot;
mod split_writer;
mod storage;
mod switch;
mod table;

pub use catalog::{Catalog, RestCatalog};
pub use definition::Definition;
pub use error::{Error, Result};
pub use format::{DataFile, Partition, Properties};
pub use index::KeyIndex;
pub use ledger::Ledger;
pub use lineage::Lineage;
pub use maintenance::Maintenance;
pub use mapping::Mapping;
pub use position::{Offsets, Position, Skipped};
pub use rows::{
    Backfill, Cast, Digest, Match, Partitioner, PortableOutput, Restore, TextField, conform,
    digests, field_id, parquet_writer,
};
pub use scan::LiveFile;
pub use settings::MERGE_COLUMNS;
pub use snapshot::Change;
pub use storage::Storage;
pub use table::Table;
