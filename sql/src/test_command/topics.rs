//! The topics of a test, in memory.

use std::collections::BTreeMap;
use std::ops::Range;

use ottla_client::RecordHeader;
use ottla_sql_formats::{Decoded, Decoder, Encoded, Headers, Record, Sampler};

use super::failure::Outcome;

/// A record without its position.
#[derive(Clone, Debug, Default)]
pub(super) struct Message {
    pub(super) timestamp: i64,
    pub(super) key: Option<Vec<u8>>,
    pub(super) value: Option<Vec<u8>>,
    pub(super) headers: Vec<(String, Option<Vec<u8>>)>,
}

/// The partitions of each topic. A topic without an entry has one empty partition.
#[derive(Default)]
pub(super) struct Topics(BTreeMap<String, Vec<Vec<Message>>>);

impl Topics {
    /// A partition, which is created with those before it.
    pub(super) fn partition(&mut self, topic: &str, index: usize) -> &mut Vec<Message> {
        let partitions = self.0.entry(topic.to_owned()).or_default();
        partitions.resize(partitions.len().max(index + 1), Vec::new());
        &mut partitions[index]
    }

    /// The number of records in each partition.
    pub(super) fn ends(&self, topic: &str) -> Vec<usize> {
        let partitions = self.0.get(topic);
        partitions.map_or(vec![0], |it| it.iter().map(Vec::len).collect())
    }

    /// Appends to the first partition.
    pub(super) fn append(&mut self, topic: &str, encoded: &Encoded, now_ms: i64) {
        let messages = encoded.records(now_ms).map(|it| Message {
            timestamp: it.timestamp,
            key: it.key.map(Vec::from),
            value: it.value.map(Vec::from),
            headers: Vec::new(),
        });
        self.partition(topic, 0).extend(messages);
    }

    pub(super) fn delete(&mut self, topic: &str) {
        self.0.remove(topic);
    }

    /// All records of a topic.
    pub(super) fn sample(&self, topic: &str) -> Sampler {
        let mut sampler = Sampler::default();
        for message in self.0.get(topic).into_iter().flatten().flatten() {
            sampler.add(&Record {
                key: message.key.as_deref(),
                value: message.value.as_deref(),
                headers: Headers::Listed(&message.headers()),
                ..Record::default()
            });
        }
        sampler
    }

    pub(super) fn decode(
        &self,
        topic: &str,
        partition: usize,
        offsets: Range<usize>,
        decoder: &mut Decoder,
    ) -> Outcome<Decoded> {
        let messages = self
            .0
            .get(topic)
            .map_or(&[][..], |it| &it[partition][offsets.clone()]);
        let headers: Vec<Vec<_>> = messages.iter().map(Message::headers).collect();
        let records = offsets.zip(messages).zip(&headers);
        Ok(
            decoder.decode(records.map(|((offset, message), headers)| Record {
                partition: partition as i32,
                offset: offset as i64,
                timestamp: message.timestamp,
                key: message.key.as_deref(),
                value: message.value.as_deref(),
                headers: Headers::Listed(headers),
            }))?,
        )
    }
}

impl Message {
    fn headers(&self) -> Vec<RecordHeader<'_>> {
        let headers = self.headers.iter().map(|(name, value)| RecordHeader {
            key: name.as_bytes(),
            value: value.as_deref(),
        });
        headers.collect()
    }
}
