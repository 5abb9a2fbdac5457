//! Encodes record batches as one Parquet file, in types that both DuckDB and Spark can read.

use std::io::Write;
use std::sync::Arc;

use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::compute::{CastOptions, cast_with_options};
use datafusion::arrow::datatypes::{DataType, FieldRef, Fields, Schema, SchemaRef, TimeUnit};
use parquet::arrow::ArrowWriter;
use parquet::arrow::arrow_writer::ArrowWriterOptions;
use parquet::basic::Compression;
use parquet::file::properties::WriterProperties;

use crate::error::Error;

/// The writer holds one row group in memory, and needs as much again to flush it.
const ROW_GROUP_BYTES: usize = 32 << 20;

/// The type in which a file stores values of `data_type`.
fn portable(data_type: &DataType) -> DataType {
    match data_type {
        // Without a zone, readers would take these for local times. Spark rejects nanoseconds.
        DataType::Timestamp(..) => {
            DataType::Timestamp(TimeUnit::Microsecond, Some("+00:00".into()))
        }
        // Spark rejects a file that has one of these types.
        DataType::Time32(_)
        | DataType::Time64(_)
        | DataType::Duration(_)
        | DataType::Interval(_)
        | DataType::Null => DataType::Utf8,
        DataType::Dictionary(_, values) => portable(values),
        DataType::List(element) => DataType::List(portable_field(element)),
        DataType::LargeList(element) => DataType::LargeList(portable_field(element)),
        DataType::Map(entries, is_sorted) => DataType::Map(portable_field(entries), *is_sorted),
        DataType::Struct(fields) => DataType::Struct(fields.iter().map(portable_field).collect()),
        other => other.clone(),
    }
}

fn portable_field(field: &FieldRef) -> FieldRef {
    let data_type = portable(field.data_type());
    Arc::new(field.as_ref().clone().with_data_type(data_type))
}

/// Writes one Parquet file with Snappy compression. The output need not be seekable.
pub struct ParquetWriter<W: Write + Send> {
    schema: SchemaRef,
    inner: ArrowWriter<W>,
}

impl<W: Write + Send> ParquetWriter<W> {
    /// Starts a file for batches with the columns of `schema`.
    pub fn new(output: W, schema: &Schema) -> Result<ParquetWriter<W>, Error> {
        let fields: Fields = schema.fields().iter().map(portable_field).collect();
        let schema = Arc::new(Schema::new(fields));
        let properties = WriterProperties::builder()
            .set_compression(Compression::SNAPPY)
            .set_max_row_group_bytes(Some(ROW_GROUP_BYTES));
        let options = ArrowWriterOptions::new()
            .with_properties(properties.build())
            .with_skip_arrow_metadata(true);
        let inner = ArrowWriter::try_new_with_options(output, schema.clone(), options)?;
        Ok(ParquetWriter { schema, inner })
    }

    /// Appends rows.
    pub fn write(&mut self, batch: &RecordBatch) -> Result<(), Error> {
        // A value that does not convert must fail, and not become null.
        let options = CastOptions {
            safe: false,
            ..CastOptions::default()
        };
        let columns = batch.columns().iter().zip(self.schema.fields());
        let columns = columns.map(|(it, field)| cast_with_options(it, field.data_type(), &options));
        let batch = RecordBatch::try_new(self.schema.clone(), columns.collect::<Result<_, _>>()?)?;
        Ok(self.inner.write(&batch)?)
    }

    /// Writes the footer, without which the file is unreadable, and flushes the output.
    pub fn finish(self) -> Result<W, Error> {
        let mut output = self.inner.into_inner()?;
        let failed = |error| Error::Fatal(format!("cannot write Parquet: {error}"));
        output.flush().map_err(failed)?;
        Ok(output)
    }

    /// The bytes in the output and in the writer's buffers.
    pub(crate) fn size(&self) -> usize {
        self.inner.bytes_written() + self.inner.memory_size()
    }
}
