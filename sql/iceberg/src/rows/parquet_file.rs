//! Encodes data files and files of position deletes.

use std::iter::repeat_n;
use std::sync::Arc;

use bytes::Bytes;
use datafusion::arrow::array::{Int64Array, RecordBatch, StringArray};
use datafusion::arrow::datatypes::SchemaRef;
use parquet::arrow::arrow_writer::ArrowWriterOptions;
use parquet::arrow::{ArrowSchemaConverter, ArrowWriter};
use parquet::basic::Compression;
use parquet::file::properties::{WriterProperties, WriterPropertiesBuilder};

use super::column_order::PortableOutput;
use crate::error::{Error, Result};
use crate::format::{DataFile, Field, Primitive, Schema, Type};

/// A writer holds one row group in memory, and needs as much again to flush it.
const ROW_GROUP_BYTES: usize = 16 << 20;
const BATCH_ROWS: usize = 4096;

/// An unfinished file in memory.
pub type FileWriter = ArrowWriter<PortableOutput<Vec<u8>>>;

/// Starts a data file for rows that conform to a table's schema.
pub fn parquet_writer(schema: &SchemaRef, compression: Compression) -> Result<FileWriter> {
    writer_with(
        schema,
        WriterProperties::builder().set_compression(compression),
    )
}

fn writer_with(schema: &SchemaRef, properties: WriterPropertiesBuilder) -> Result<FileWriter> {
    let properties = properties.set_max_row_group_bytes(Some(ROW_GROUP_BYTES));
    let options = ArrowWriterOptions::new()
        .with_properties(properties.build())
        .with_skip_arrow_metadata(true);
    let columns = ArrowSchemaConverter::new().convert(schema)?.num_columns();
    let output = PortableOutput::new(Vec::new(), columns);
    Ok(ArrowWriter::try_new_with_options(
        output,
        schema.clone(),
        options,
    )?)
}

pub(crate) fn finish_file(writer: FileWriter) -> Result<Bytes> {
    let bytes = writer.into_inner()?.finish();
    Ok(bytes
        .map_err(|why| Error::Invalid(format!("cannot write Parquet: {why}")))?
        .into())
}

pub(crate) fn deletes_schema() -> SchemaRef {
    let fields = vec![
        Field::new(
            DataFile::PATH_ID,
            "file_path",
            true,
            Type::Primitive(Primitive::String),
        ),
        Field::new(
            DataFile::PATH_ID - 1,
            "pos",
            true,
            Type::Primitive(Primitive::Long),
        ),
    ];
    Schema {
        fields,
        ..Schema::default()
    }
    .to_arrow()
}

/// A file that deletes rows of the data file at `location`.
pub(crate) fn encode_deletes(
    location: &str,
    positions: &[i64],
    compression: Compression,
) -> Result<Bytes> {
    assert!(positions.is_sorted(), "readers merge the positions");
    let schema = deletes_schema();
    // With complete bounds, readers know the only data file to which this one applies.
    let properties = WriterProperties::builder()
        .set_compression(compression)
        .set_statistics_truncate_length(None)
        .set_column_dictionary_enabled("pos".into(), false);
    let mut writer = writer_with(&schema, properties)?;
    for positions in positions.chunks(BATCH_ROWS) {
        let paths = StringArray::from_iter_values(repeat_n(location, positions.len()));
        let positions = Int64Array::from(positions.to_vec());
        writer.write(&RecordBatch::try_new(
            schema.clone(),
            vec![Arc::new(paths), Arc::new(positions)],
        )?)?;
    }
    finish_file(writer)
}
