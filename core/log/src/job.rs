//! A log's CPU-bound work that would take too long inside a step: validating records, reading the
//! timestamps of compressed records, extracting records, and processing chunks for compaction.

use std::sync::Arc;

use bytes::Bytes;
use ottla_machine::{Job, WallMs};
use ottla_record::{Batch, Compression, Header, Malformed};

use crate::compaction::filter::{Filtered, Filtering, Mapped, Mapping};
use crate::read::extract::{Extracted, Selection, extract};
use crate::read::time_lookup::times;
use crate::remote::{RemoteJob, RemoteProduct};
use crate::{AppendRejection, LogConfig, Origin, Ready, Verification};

/// Decompressing a byte takes about as long as copying this many.
const DECOMPRESSION_COST: usize = 16;

/// A CPU-bound job that owns its inputs.
#[derive(Clone, Debug)]
pub enum LogJob {
    /// Validates the records of a batch. Produces [`LogProduct::Validated`].
    Validate {
        /// The topic's configuration.
        config: Arc<LogConfig>,
        /// The time at which the batch arrived.
        now: WallMs,
        /// The batch.
        records: Bytes,
        /// The source of the batch.
        origin: Origin,
    },
    /// Extracts the record timestamps from the compressed batch at the start of these bytes.
    /// Produces [`LogProduct::Times`].
    Times(Bytes),
    /// Copies the selected records out of these batches. Produces [`LogProduct::Extracted`].
    Extract(Bytes, Selection),
    /// Collects the keys of a chunk for compaction. Produces [`LogProduct::Mapped`].
    Map(Box<Mapping>),
    /// Removes from a chunk the records that compaction discards. Produces
    /// [`LogProduct::Filtered`].
    Filter(Box<Filtering>),
    /// Verifies the result of [`crate::Verifier::next_read`]. Produces [`LogProduct::Verified`].
    Verify(Box<Verification>, Bytes),
    /// Builds or verifies objects of tiered storage. Produces [`LogProduct::Remote`].
    Remote(RemoteJob),
}

/// The result of a [`LogJob`].
#[derive(Clone, Debug)]
pub enum LogProduct {
    /// The result of `Validate`. Pass a valid batch to [`crate::Log::append_ready`].
    Validated(Result<Ready, AppendRejection>),
    /// The result of `Times`. Store it in [`crate::Blocks`].
    Times(Result<Bytes, Malformed>),
    /// The result of `Extract`.
    Extracted(Extracted),
    /// The result of `Map`. Pass it to [`crate::Log::on_product`].
    Mapped(Result<Mapped, String>),
    /// The result of `Filter`. Pass it to [`crate::Log::on_product`].
    Filtered(Result<Filtered, String>),
    /// The result of `Verify`.
    Verified(Box<Verification>),
    /// The result of `Remote`.
    Remote(Result<RemoteProduct, String>),
}

impl Job for LogJob {
    type Product = LogProduct;

    fn cost(&self) -> usize {
        let records = match self {
            LogJob::Validate { records, .. } => records,
            LogJob::Verify(_, bytes) => return bytes.len(),
            _ => return usize::MAX,
        };
        match Header::parse(records).and_then(|header| header.compression()) {
            Ok(Compression::None) => records.len(),
            _ => records.len().saturating_mul(DECOMPRESSION_COST),
        }
    }

    fn run(self) -> LogProduct {
        match self {
            LogJob::Validate {
                config,
                now,
                records,
                origin,
            } => LogProduct::Validated(crate::append::validation::validate(
                &config, now, records, origin,
            )),
            LogJob::Extract(batches, selection) => {
                LogProduct::Extracted(extract(&batches, &selection))
            }
            LogJob::Times(batch) => LogProduct::Times(Batch::parse(&batch).and_then(times)),
            LogJob::Verify(mut verifier, bytes) => {
                verifier.on_read(&bytes);
                LogProduct::Verified(verifier)
            }
            LogJob::Remote(job) => LogProduct::Remote(job.run()),
            LogJob::Map(mapping) => LogProduct::Mapped(mapping.run()),
            LogJob::Filter(filtering) => LogProduct::Filtered(filtering.run()),
        }
    }
}
