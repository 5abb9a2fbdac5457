//! The one record type that Kafka does not have. Kafka and earlier releases skip it when they load
//! the log.
//!
//! | Part | Fields |
//! |---|---|
//! | Key | type (int16), group (string), topic (string) |
//! | Value | version (int16), topic id (uuid), partition count (int32) |

use std::ops::Range;

use bytes::Bytes;
use ottla_metadata::Topic;
use ottla_protocol::{DecodeError, EncodeError, Reader, Uuid, data};

use super::Record;

/// Far above Kafka's types, which count up from 0.
pub(super) const TYPE: i16 = 10_000;
const VERSION: i16 = 0;

/// A topic as its group last saw it. Any other partition of that name is new to the group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KnownTopic {
    /// The topic id.
    pub id: Uuid,
    /// The number of partitions.
    pub partitions: i32,
}

impl KnownTopic {
    pub(in crate::group) fn of(topic: &Topic) -> KnownTopic {
        KnownTopic {
            id: topic.id,
            partitions: i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX),
        }
    }

    /// The partitions that the topic of this name has gained: all of them if it was recreated.
    pub(in crate::group) fn new_partitions(self, topic: &Topic) -> Range<i32> {
        let first = if self.id == topic.id {
            self.partitions
        } else {
            0
        };
        first..KnownTopic::of(topic).partitions
    }
}

pub(super) fn decode(key: &[u8], value: Option<&[u8]>) -> Result<Record, DecodeError> {
    let mut key = Reader::new(key);
    key.i16()?;
    let group = key.string(false)?.into();
    let topic = key.string(false)?.into();
    let mut known = None;
    if let Some(value) = value {
        let mut value = Reader::new(value);
        // Every version starts with the fields of version 0.
        value.i16()?;
        known = Some(KnownTopic {
            id: value.uuid()?,
            partitions: value.i32()?,
        });
    }
    Ok(Record::KnownTopic {
        group,
        topic,
        known,
    })
}

pub(super) fn encode(
    group: &str,
    topic: &str,
    known: Option<KnownTopic>,
) -> Result<(Bytes, Option<Bytes>), EncodeError> {
    let key = data(|w| {
        w.i16(TYPE);
        w.string(group, false)?;
        w.string(topic, false)
    })?;
    let value = known.map(|known| {
        data(|w| {
            w.i16(VERSION);
            w.uuid(known.id);
            w.i32(known.partitions);
            Ok(())
        })
    });
    Ok((key, value.transpose()?))
}
