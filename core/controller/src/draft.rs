//! Collects the records of a decision, and the image that results from them.
//!
//! Every record was applied to the draft's image before it is handed out.

use bytes::Bytes;
use ottla_machine::{LeaderEpoch, Offset};
use ottla_metadata::levels::{self, METADATA_VERSION};
use ottla_metadata::{Image, ImageBuilder};
use ottla_protocol::messages::{BeginTransactionRecord, EndTransactionRecord, MetadataRecord};

/// The records of a decision in progress.
pub(crate) struct Draft {
    builder: ImageBuilder,
    first: Offset,
    records: Vec<Bytes>,
}

impl Draft {
    /// An empty draft whose first record will be appended at `first`.
    pub(crate) fn new(builder: &ImageBuilder, first: Offset) -> Draft {
        Draft {
            builder: builder.clone(),
            first,
            records: Vec::new(),
        }
    }

    /// The image with the draft's records applied. While a clone of it exists, `push` copies the
    /// partition list of the topic that it changes, so do not clone it once per partition.
    pub(crate) fn image(&self) -> &Image {
        self.builder.image()
    }

    /// The offset of the decision's first record.
    pub(crate) fn first_offset(&self) -> Offset {
        self.first
    }

    /// Adds a record, unless the cluster's `metadata.version` can express none of it.
    pub(crate) fn push(&mut self, record: MetadataRecord<'_>) {
        let level = self.image().feature(METADATA_VERSION);
        let Some(value) = levels::value(record, level) else {
            return;
        };
        let offset = self.first.plus(self.records.len() as i64);
        let applied = self.builder.apply(offset, LeaderEpoch::NONE, &value);
        assert!(
            applied.is_ok(),
            "the controller generated an inconsistent record: {applied:?}"
        );
        self.records.push(value);
    }

    pub(crate) fn into_records(self) -> Vec<Bytes> {
        self.records
    }

    /// Returns the records, and whether they must be one batch. More than `max` bytes become a
    /// metadata transaction instead, if `metadata.version` supports that.
    pub(crate) fn into_append(self, max: usize) -> (Vec<Bytes>, bool) {
        let level = self.image().feature(METADATA_VERSION);
        let size: usize = self.records.iter().map(Bytes::len).sum();
        if size <= max || self.records.len() < 2 || level < levels::TRANSACTIONS {
            return (self.records, true);
        }
        let begin = BeginTransactionRecord {
            name: Some("Oversized metadata change".into()),
        };
        let begin = levels::value(MetadataRecord::BeginTransaction(begin), level);
        let end = MetadataRecord::EndTransaction(EndTransactionRecord {});
        let records = begin.into_iter().chain(self.records);
        let records = records.chain(levels::value(end, level));
        (records.collect(), false)
    }
}
