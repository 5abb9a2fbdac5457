//! Replays the metadata log into an [`Image`]. The inputs are record values and batch ends, in
//! order.
//!
//! | state | BeginTransaction | EndTransaction | AbortTransaction | any other record |
//! |---|---|---|---|---|
//! | closed | → open | error | error | changes the image |
//! | open | error | → closed, its changes are applied | → closed, its changes are discarded | is held back |
//!
//! - The image never contains part of a transaction.
//! - Offsets only increase.
//! - An inconsistent record leaves the builder unchanged.

use ottla_machine::{LeaderEpoch, Offset};
use ottla_protocol::messages::MetadataRecord;

use crate::{Image, ReplayError};

/// Builds an [`Image`] by applying records in log order.
#[derive(Clone, Debug, Default)]
pub struct ImageBuilder {
    image: Image,
    /// The image including the changes of the open transaction.
    open: Option<Image>,
}

impl ImageBuilder {
    /// A builder for an empty log.
    pub fn new() -> ImageBuilder {
        ImageBuilder::default()
    }

    /// Starts from a snapshot's record values, and the offset and epoch of the last entry it
    /// covers.
    pub fn snapshot<V: AsRef<[u8]>>(
        values: impl IntoIterator<Item = V>,
        last: Offset,
        epoch: LeaderEpoch,
    ) -> Result<ImageBuilder, ReplayError> {
        let mut builder = ImageBuilder::new();
        for (index, value) in values.into_iter().enumerate() {
            builder.apply(Offset(index as i64), epoch, value.as_ref())?;
        }
        builder.finish_snapshot(last, epoch)?;
        Ok(builder)
    }

    /// Ends a snapshot, whose records count from 0, and moves to the last entry it covers.
    pub fn finish_snapshot(&mut self, last: Offset, epoch: LeaderEpoch) -> Result<(), ReplayError> {
        if self.open.is_some() {
            let why = "the snapshot ends inside a metadata transaction".to_owned();
            return Err(ReplayError { offset: last, why });
        }
        self.image.offset = last;
        self.image.epoch = epoch;
        Ok(())
    }

    /// The current image, without any open transaction.
    pub fn image(&self) -> &Image {
        &self.image
    }

    /// Whether a transaction is open.
    pub fn in_transaction(&self) -> bool {
        self.open.is_some()
    }

    /// Applies one encoded record.
    pub fn apply(
        &mut self,
        offset: Offset,
        epoch: LeaderEpoch,
        value: &[u8],
    ) -> Result<(), ReplayError> {
        let invalid = |why: String| ReplayError { offset, why };
        let record = MetadataRecord::decode(value).map_err(|error| invalid(error.to_string()))?;
        let last = self.open.as_ref().unwrap_or(&self.image).offset;
        if offset <= last {
            return Err(invalid(format!(
                "its offset is not above the previous offset, {last}"
            )));
        }
        match record {
            MetadataRecord::BeginTransaction(_) if self.open.is_some() => {
                return Err(invalid(
                    "BeginTransactionRecord inside an open transaction".to_owned(),
                ));
            }
            MetadataRecord::BeginTransaction(_) => self.open = Some(self.image.clone()),
            MetadataRecord::EndTransaction(_) => match self.open.take() {
                Some(image) => self.image = image,
                None => {
                    return Err(invalid(
                        "EndTransactionRecord without an open transaction".to_owned(),
                    ));
                }
            },
            MetadataRecord::AbortTransaction(_) => {
                if self.open.take().is_none() {
                    return Err(invalid(
                        "AbortTransactionRecord without an open transaction".to_owned(),
                    ));
                }
            }
            record => self.current().apply(&record, value).map_err(invalid)?,
        }
        self.advance_to(offset, epoch);
        Ok(())
    }

    /// Advances to `offset` without changing the metadata, as for a control batch.
    pub fn advance_to(&mut self, offset: Offset, epoch: LeaderEpoch) {
        let current = self.current();
        assert!(
            offset >= current.offset,
            "offset {offset} is below the image's offset"
        );
        current.offset = offset;
        current.epoch = epoch;
    }

    fn current(&mut self) -> &mut Image {
        self.open.as_mut().unwrap_or(&mut self.image)
    }
}
