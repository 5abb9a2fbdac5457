//! The rows of a sink's next commit, in memory, as one unfinished file for each day.

use std::collections::BTreeMap;

use bytes::Bytes;
use datafusion::arrow::array::{AsArray, RecordBatch, UInt32Array};
use datafusion::arrow::compute::take_record_batch;
use datafusion::arrow::datatypes::{Int64Type, Schema, SchemaRef};
use ottla_sql_dialect::{ROW_TIME, TOMBSTONE};

use crate::error::Error;
use crate::layout::Day;
use crate::writer::ParquetWriter;

/// A day's rows stay unencoded up to this size. A writer allocates tens of kilobytes for each
/// column, which one batch with thousands of days would multiply.
const UNENCODED_BYTES: usize = 1 << 20;

#[derive(Default)]
struct File {
    unencoded: Vec<RecordBatch>,
    unencoded_bytes: usize,
    writer: Option<ParquetWriter<Vec<u8>>>,
}

impl File {
    fn size(&self) -> usize {
        self.unencoded_bytes + self.writer.as_ref().map_or(0, ParquetWriter::size)
    }

    /// Takes the writer out, after giving it all rows.
    fn encode(&mut self, schema: &Schema) -> Result<ParquetWriter<Vec<u8>>, Error> {
        let mut writer = match self.writer.take() {
            Some(writer) => writer,
            None => ParquetWriter::new(Vec::new(), schema)?,
        };
        self.unencoded_bytes = 0;
        for batch in self.unencoded.drain(..) {
            writer.write(&batch)?;
        }
        Ok(writer)
    }
}

pub(crate) struct Buffer {
    /// The input's columns that files have.
    projection: Vec<usize>,
    schema: SchemaRef,
    files: BTreeMap<Day, File>,
    size: usize,
}

impl Buffer {
    pub(crate) fn new(input: &Schema) -> Result<Buffer, Error> {
        let mut projection: Vec<usize> = (0..input.fields().len()).collect();
        projection.retain(|it| input.field(*it).name() != TOMBSTONE);
        Ok(Buffer {
            schema: input.project(&projection)?.into(),
            projection,
            files: BTreeMap::new(),
            size: 0,
        })
    }

    /// The memory in use, in bytes.
    pub(crate) fn size(&self) -> usize {
        self.size
    }

    pub(crate) fn files(&self) -> usize {
        self.files.len()
    }

    pub(crate) fn write(&mut self, batch: &RecordBatch) -> Result<(), Error> {
        let times = batch.column_by_name(ROW_TIME);
        let times = times.and_then(|it| it.as_primitive_opt::<Int64Type>());
        let times = times.ok_or_else(|| Error::Fatal(format!("the rows have no {ROW_TIME}")))?;
        let mut rows: BTreeMap<Day, Vec<u32>> = BTreeMap::new();
        for (row, time_ms) in (0..).zip(times) {
            rows.entry(Day::of(time_ms)).or_default().push(row);
        }
        let batch = batch.project(&self.projection)?;
        for (day, rows) in rows {
            let part = match rows.len() == batch.num_rows() {
                true => batch.clone(),
                false => take_record_batch(&batch, &UInt32Array::from(rows))?,
            };
            let file = self.files.entry(day).or_default();
            self.size -= file.size();
            file.unencoded_bytes += part.get_array_memory_size();
            file.unencoded.push(part);
            if UNENCODED_BYTES <= file.unencoded_bytes {
                file.writer = Some(file.encode(&self.schema)?);
            }
            self.size += file.size();
        }
        Ok(())
    }

    /// Finishes the file of the earliest day, and removes it.
    pub(crate) fn pop(&mut self) -> Result<Option<(Day, Bytes)>, Error> {
        let Some((day, mut file)) = self.files.pop_first() else {
            return Ok(None);
        };
        self.size -= file.size();
        Ok(Some((day, file.encode(&self.schema)?.finish()?.into())))
    }
}
