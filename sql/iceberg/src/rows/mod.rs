//! Operations on the rows of a table. Nothing here does I/O.

mod backfill;
mod column_order;
mod conversion;
mod digest;
mod metrics;
mod name_mapping;
mod parquet_file;
mod parquet_reader;
mod partitioner;

pub(crate) use self::backfill::Conversion;
pub use self::backfill::{Backfill, Cast, Restore, TextField};
pub use self::column_order::PortableOutput;
pub use self::conversion::{Match, conform, field_id};
pub use self::digest::{Digest, digests};
pub(crate) use self::metrics::{MetricsMode, measure};
pub(crate) use self::name_mapping::NameMapping;
pub use self::parquet_file::parquet_writer;
pub(crate) use self::parquet_file::{FileWriter, deletes_schema, encode_deletes, finish_file};
pub(crate) use self::parquet_reader::ParquetReader;
pub use self::partitioner::Partitioner;
