//! The rows of a sink's next commit, in memory, as one unfinished file for each partition.

use std::collections::BTreeMap;

use bytes::Bytes;
use datafusion::arrow::array::{RecordBatch, UInt32Array};
use datafusion::arrow::compute::take_record_batch;
use datafusion::arrow::datatypes::SchemaRef;

use crate::error::Error;
use crate::writer::ParquetWriter;

/// A partition's rows stay unencoded up to this size. A writer allocates tens of kilobytes for each
/// column, which one batch with thousands of partitions would multiply.
const UNENCODED_BYTES: usize = 1 << 20;

/// Starts a file for rows with this schema.
type Open = dyn Fn(&SchemaRef) -> Result<ParquetWriter<Vec<u8>>, Error> + Send + Sync;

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
    fn encode(&mut self, open: &Open) -> Result<ParquetWriter<Vec<u8>>, Error> {
        let mut writer = match self.writer.take() {
            Some(writer) => writer,
            None => open(self.unencoded[0].schema_ref())?,
        };
        self.unencoded_bytes = 0;
        for batch in self.unencoded.drain(..) {
            writer.write(&batch)?;
        }
        Ok(writer)
    }
}

pub(crate) struct Buffer<P> {
    open: Box<Open>,
    files: BTreeMap<P, File>,
    size: usize,
}

impl<P: Ord> Buffer<P> {
    pub(crate) fn new(
        open: impl Fn(&SchemaRef) -> Result<ParquetWriter<Vec<u8>>, Error> + Send + Sync + 'static,
    ) -> Buffer<P> {
        Buffer {
            open: Box::new(open),
            files: BTreeMap::new(),
            size: 0,
        }
    }

    /// The memory in use, in bytes.
    pub(crate) fn size(&self) -> usize {
        self.size
    }

    pub(crate) fn files(&self) -> usize {
        self.files.len()
    }

    /// `partitions` has the ascending indexes of each partition's rows.
    pub(crate) fn write(
        &mut self,
        batch: &RecordBatch,
        partitions: BTreeMap<P, Vec<u32>>,
    ) -> Result<(), Error> {
        for (partition, rows) in partitions {
            let part = match rows.len() == batch.num_rows() {
                true => batch.clone(),
                false => take_record_batch(batch, &UInt32Array::from(rows))?,
            };
            let file = self.files.entry(partition).or_default();
            self.size -= file.size();
            file.unencoded_bytes += part.get_array_memory_size();
            file.unencoded.push(part);
            if UNENCODED_BYTES <= file.unencoded_bytes {
                file.writer = Some(file.encode(&self.open)?);
            }
            self.size += file.size();
        }
        Ok(())
    }

    /// Finishes the file of the first partition, and removes it.
    pub(crate) fn pop(&mut self) -> Result<Option<(P, Bytes)>, Error> {
        let Some((partition, mut file)) = self.files.pop_first() else {
            return Ok(None);
        };
        self.size -= file.size();
        Ok(Some((partition, file.encode(&self.open)?.finish()?.into())))
    }
}
