//! Records on their way into a decision, and the image as it will be with them.
//!
//! Every record was applied to the draft's image before it is handed out.

use bytes::Bytes;
use ottla_machine::{LeaderEpoch, Offset};
use ottla_metadata::levels::{self, METADATA_VERSION};
use ottla_metadata::{Image, ImageBuilder};
use ottla_protocol::messages::{BeginTransactionRecord, EndTransactionRecord, MetadataRecord};

/// What is about to be decided.
pub(crate) struct Draft {
    builder: ImageBuilder,
    first: Offset,
    records: Vec<Bytes>,
}

impl Draft {
    /// Nothing yet; the first record will be appended at `first`.
    pub(crate) fn new(builder: &ImageBuilder, first: Offset) -> Draft {
        Draft {
            builder: builder.clone(),
            first,
            records: Vec::new(),
        }
    }

    /// The image with everything that is in the draft.
    pub(crate) fn image(&self) -> &Image {
        self.builder.image()
    }

    /// Where the first record of this decision will be.
    pub(crate) fn first_offset(&self) -> Offset {
        self.first
    }

    /// Adds a record, if it says anything at the cluster's level.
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

    /// C1: the records, and whether they must be one batch. More than `most` bytes are a transaction instead, if the cluster's level knows of any.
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
