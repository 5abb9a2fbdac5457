//! Encodes record batches as one Parquet file, in types that both DuckDB and Spark can read.

use std::io::Write;
use std::sync::Arc;

use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::compute::{CastOptions, cast_with_options};
use datafusion::arrow::datatypes::{DataType, FieldRef, Fields, Schema, SchemaRef, TimeUnit};
use ottla_sql_iceberg::PortableOutput;
use parquet::arrow::arrow_writer::ArrowWriterOptions;
use parquet::arrow::{ArrowSchemaConverter, ArrowWriter};
use parquet::basic::Compression;
use parquet::file::properties::WriterProperties;

use crate::error::Error;

/// The writer holds one row group in memory, and needs as much again to flush it.
const ROW_GROUP_BYTES: usize = 32 << 20;

/// The field in which a file stores the values of `field`, with timestamps in `zone`.
fn portable(field: &FieldRef, zone: Option<&str>) -> FieldRef {
    let inner = |field| portable(field, zone);
    let data_type = match field.data_type() {
        // Spark rejects nanoseconds.
        DataType::Timestamp(..) => DataType::Timestamp(TimeUnit::Microsecond, zone.map(Arc::from)),
        // Spark rejects a file that has one of these types.
        DataType::Time32(_)
        | DataType::Time64(_)
        | DataType::Duration(_)
        | DataType::Interval(_)
        | DataType::Null => DataType::Utf8,
        DataType::List(element) => DataType::List(inner(element)),
        DataType::LargeList(element) => DataType::LargeList(inner(element)),
        DataType::Map(entries, is_sorted) => DataType::Map(inner(entries), *is_sorted),
        DataType::Struct(fields) => DataType::Struct(fields.iter().map(inner).collect()),
        other => other.clone(),
    };
    Arc::new(field.as_ref().clone().with_data_type(data_type))
}

/// Writes one Parquet file with Snappy compression. The output need not be seekable.
pub struct ParquetWriter<W: Write + Send> {
    schema: SchemaRef,
    inner: ArrowWriter<PortableOutput<W>>,
}

impl ParquetWriter<Vec<u8>> {
    /// Starts a file of an Iceberg table, which has its own types and compression.
    pub(crate) fn for_table(schema: &SchemaRef, compression: Compression) -> Result<Self, Error> {
        let inner = ottla_sql_iceberg::parquet_writer(schema, compression)?;
        Ok(ParquetWriter {
            schema: schema.clone(),
            inner,
        })
    }
}

impl<W: Write + Send> ParquetWriter<W> {
    /// Starts a file for batches with the columns of `schema`.
    pub fn new(output: W, schema: &Schema) -> Result<ParquetWriter<W>, Error> {
        let with_zone = |zone| {
            let fields = schema.fields().iter().map(|it| portable(it, zone));
            Schema::new(Fields::from_iter(fields))
        };
        // Without a zone, readers would take timestamps for local times. Only the footer gets it,
        // because a cast to a zone fails on extreme values, which databases use for infinity.
        let footer = ArrowSchemaConverter::new().convert(&with_zone(Some("UTC")))?;
        let output = PortableOutput::new(output, footer.num_columns());
        let schema = Arc::new(with_zone(None));
        let properties = WriterProperties::builder()
            .set_compression(Compression::SNAPPY)
            .set_max_row_group_bytes(Some(ROW_GROUP_BYTES));
        let options = ArrowWriterOptions::new()
            .with_properties(properties.build())
            .with_parquet_schema(footer)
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
        let failed = |error| Error::Fatal(format!("cannot write Parquet: {error}"));
        self.inner.into_inner()?.finish().map_err(failed)
    }

    /// The bytes in the output and in the writer's buffers.
    pub(crate) fn size(&self) -> usize {
        self.inner.bytes_written() + self.inner.memory_size()
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use datafusion::arrow::array::{
        ArrayRef, AsArray, Float64Array, ListArray, NullArray, Time64MicrosecondArray,
        TimestampMicrosecondArray, TimestampSecondArray,
    };
    use datafusion::arrow::datatypes::TimestampNanosecondType;
    use datafusion::arrow::util::display::array_value_to_string;
    use parquet::arrow::arrow_reader::ParquetRecordBatchReader;
    use parquet::basic::ColumnOrder::TYPE_DEFINED_ORDER;
    use parquet::file::metadata::ParquetMetaDataReader;

    use super::*;

    fn round_trip(column: ArrayRef) -> Result<ArrayRef, Error> {
        let batch = RecordBatch::try_from_iter_with_nullable([("a", column, true)])?;
        let mut writer = ParquetWriter::new(Vec::new(), &batch.schema())?;
        writer.write(&batch)?;
        let mut reader = ParquetRecordBatchReader::try_new(Bytes::from(writer.finish()?), 9)?;
        Ok(reader.next().unwrap()?.column(0).clone())
    }

    #[test]
    fn times_become_strings_and_nested_timestamps_become_utc_microseconds() {
        let time = round_trip(Arc::new(Time64MicrosecondArray::from(vec![61_000_001]))).unwrap();
        assert_eq!(time.data_type(), &DataType::Utf8);
        assert_eq!(array_value_to_string(&time, 0).unwrap(), "00:01:01.000001");
        let list = [Some([Some(1_000_002_003)])];
        let list = ListArray::from_iter_primitive::<TimestampNanosecondType, _, _>(list);
        let list = round_trip(Arc::new(list)).unwrap();
        let expected = TimestampMicrosecondArray::from(vec![1_000_002]).with_timezone("UTC");
        assert_eq!(list.as_list::<i32>().values().to_data(), expected.into());
        assert!(round_trip(Arc::new(NullArray::new(1))).unwrap().is_null(0));
    }

    #[test]
    fn doubles_have_the_column_order_that_all_readers_know() {
        let doubles: ArrayRef = Arc::new(Float64Array::from(vec![1.5, f64::NAN]));
        let batch = RecordBatch::try_from_iter([("a", doubles.clone()), ("b", doubles)]).unwrap();
        let mut writer = ParquetWriter::new(Vec::new(), &batch.schema()).unwrap();
        writer.write(&batch).unwrap();
        let file = Bytes::from(writer.finish().unwrap());
        let footer = ParquetMetaDataReader::new()
            .parse_and_finish(&file)
            .unwrap();
        let orders = footer.file_metadata().column_orders().unwrap();
        assert!(
            matches!(orders[..], [TYPE_DEFINED_ORDER(_), TYPE_DEFINED_ORDER(_)]),
            "{orders:?}"
        );
    }

    #[test]
    fn only_a_timestamp_beyond_64_bits_of_microseconds_is_an_error() {
        let infinity = TimestampMicrosecondArray::from(vec![i64::MAX]);
        let read = round_trip(Arc::new(infinity.clone())).unwrap();
        assert_eq!(read.to_data(), infinity.with_timezone("UTC").into());
        assert!(round_trip(Arc::new(TimestampSecondArray::from(vec![i64::MAX]))).is_err());
    }
}
