//! Appends a coordinator's decisions to its partition as record batches. All records of a decision
//! are appended, or none.

use std::sync::Arc;

use ottla_machine::{Now, Offset, ProducerId};
use ottla_metadata::Image;
use ottla_protocol::ErrorCode;
use ottla_record::{Builder, BuilderSettings, Compression};
use ottla_replica::{Acks, Replica};
use ottla_replicated::{AppendRejection, Tail};

use super::kind::LogRecord;
use crate::limits::COMPRESSED_DECISION_BYTES;

/// The end of one coordinator's log, with the inputs of a decision.
pub(crate) struct CoordinatorLog<'a> {
    pub replica: &'a mut Replica,
    pub now: Now,
    /// The maximum batch size, in bytes.
    pub max_bytes: usize,
    pub compression: Compression,
    /// The newest metadata.
    pub image: Arc<Image>,
}

impl CoordinatorLog<'_> {
    fn builder(
        base: i64,
        compression: Compression,
        producer: Option<(ProducerId, i16)>,
    ) -> Builder {
        let settings = BuilderSettings {
            base_offset: base,
            compression,
            ..BuilderSettings::default()
        };
        Builder::new(match producer {
            Some((id, epoch)) => BuilderSettings {
                producer_id: id.0,
                producer_epoch: epoch,
                transactional: true,
                ..settings
            },
            None => settings,
        })
    }

    fn write(&mut self, batch: Builder) -> Result<(), AppendRejection> {
        let appended = self.replica.append_own(self.now, batch.finish());
        appended.map(drop).map_err(|_| AppendRejection::Full)
    }
}

impl<R: LogRecord> Tail<R> for CoordinatorLog<'_> {
    fn append(
        &mut self,
        records: &[R],
        atomic: bool,
        producer: Option<(ProducerId, i16)>,
    ) -> Result<Offset, AppendRejection> {
        let allowed = self.replica.validate_append(Acks::All);
        allowed.map_err(|error| match error {
            ErrorCode::NotEnoughReplicas => AppendRejection::Full,
            _ => AppendRejection::NotLeader,
        })?;
        let base = self.replica.log().assigned();
        let mut encoded = Vec::with_capacity(records.len());
        for record in records {
            // Encoding fails only if a field exceeds its maximum length.
            let (key, value) = record.encode().map_err(|_| AppendRejection::TooLarge)?;
            let len = key.len() + value.as_ref().map_or(0, |value| value.len()) + RECORD_FRAME;
            encoded.push((key, value, len));
        }
        let total: usize = encoded.iter().map(|(_, _, len)| len).sum();
        let compression = match total <= COMPRESSED_DECISION_BYTES {
            true => self.compression,
            false => Compression::None,
        };
        let mut batches = Vec::with_capacity(1);
        let mut batch = Self::builder(base.0, compression, producer);
        for (key, value, len) in &encoded {
            if batch.count() > 0 && batch.size() + len > self.max_bytes {
                if atomic {
                    return Err(AppendRejection::TooLarge);
                }
                let next = Self::builder(batch.next_offset(), compression, producer);
                batches.push(std::mem::replace(&mut batch, next));
            }
            if batch.size() + len > self.max_bytes {
                return Err(AppendRejection::TooLarge);
            }
            batch.append(self.now.timestamp(), Some(key), value.as_deref(), &[]);
        }
        batches.push(batch);
        for (nth, batch) in batches.into_iter().enumerate() {
            let written = self.write(batch);
            assert!(
                nth == 0 || written.is_ok(),
                "a log that accepted a decision's first batch accepts the rest"
            );
            written?;
        }
        Ok(base)
    }
}

/// An upper bound of a record's framing (lengths and deltas), without headers.
const RECORD_FRAME: usize = 32;
