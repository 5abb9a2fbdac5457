//! Records on their way into a decision, and the image as it will be with them.
//!
//! F1: every record was applied to the draft's image before it is handed out (C2).

use bytes::Bytes;
use ottla_machine::{LeaderEpoch, Offset};
use ottla_metadata::levels::{self, METADATA_VERSION};
use ottla_metadata::{Image, ImageBuilder};
use ottla_protocol::messages::{BeginTransactionRecord, EndTransactionRecord, MetadataRecord};

/// What is about to be decided.
pub(crate) struct Draft {
    fold: ImageBuilder,
    first: Offset,
    records: Vec<Bytes>,
}

impl Draft {
    /// Nothing yet; the first record will be appended at `first`.
    pub(crate) fn new(fold: &ImageBuilder, first: Offset) -> Draft {
        Draft {
            fold: fold.clone(),
            first,
            records: Vec::new(),
        }
    }

    /// The image with everything that is in the draft.
    pub(crate) fn image(&self) -> &Image {
        self.fold.image()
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
        let applied = self.fold.apply(offset, LeaderEpoch::NONE, &value);
        assert!(applied.is_ok(), "F1: {applied:?}");
        self.records.push(value);
    }

    pub(crate) fn into_records(self) -> Vec<Bytes> {
        self.records
    }

    /// C1: the records, and whether they must be one batch. More than `most` bytes are a transaction instead, if the cluster's level knows of any.
    pub(crate) fn into_append(self, most: usize) -> (Vec<Bytes>, bool) {
        let level = self.image().feature(METADATA_VERSION);
        let size: usize = self.records.iter().map(Bytes::len).sum();
        if size <= most || self.records.len() < 2 || level < levels::TRANSACTIONS {
            return (self.records, true);
        }
        let begin = BeginTransactionRecord {
            name: Some("more than a batch".into()),
        };
        let begin = levels::value(MetadataRecord::BeginTransaction(begin), level);
        let end = MetadataRecord::EndTransaction(EndTransactionRecord {});
        let records = begin.into_iter().chain(self.records);
        let records = records.chain(levels::value(end, level));
        (records.collect(), false)
    }
}
