//! The hash of a group's topics, which shows when the group needs a new assignment. It equals
//! Kafka's, so a group does not rebalance when its coordinator moves between Kafka and Ottla.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_machine::Offset;
use ottla_metadata::{Image, Topic};
use twox_hash::XxHash3_64;

/// Caches the hashes of topics and groups.
#[derive(Clone, Debug, Default)]
pub(in crate::group) struct MetadataHashes {
    /// Each topic's hash, with the version of the topic that was hashed.
    topics: BTreeMap<Arc<str>, (Arc<Topic>, i64)>,
    /// The epoch and the hash of each group, in the image at `offset`.
    groups: BTreeMap<Arc<str>, (i32, i64)>,
    offset: Option<Offset>,
}

impl MetadataHashes {
    /// Hashes distinct topics, which must be sorted by name. Missing topics are skipped.
    pub fn of_topics<'n>(&mut self, image: &Image, names: impl Iterator<Item = &'n str>) -> i64 {
        let topics = names.filter_map(|name| image.topic_named(name));
        let hashes = topics.flat_map(|topic| self.of_topic(image, topic).to_le_bytes());
        match &*hashes.collect::<Vec<u8>>() {
            [] => 0,
            bytes => hash(bytes),
        }
    }

    /// Like `of_topics`, for the stored subscriptions of a group in its stored epoch. It calls
    /// `names` only if the image or the epoch has changed.
    pub fn of_group<'n, I: Iterator<Item = &'n str>>(
        &mut self,
        image: &Image,
        group: &Arc<str>,
        epoch: i32,
        names: impl FnOnce() -> I,
    ) -> i64 {
        if self.offset.replace(image.offset) != Some(image.offset) {
            self.groups.clear();
        }
        if let Some((_, hash)) = self.groups.get(group).filter(|it| it.0 == epoch) {
            return *hash;
        }
        let hash = self.of_topics(image, names());
        self.groups.insert(Arc::clone(group), (epoch, hash));
        hash
    }

    /// Forgets a group, because another one with its name would count the same epochs.
    pub fn forget(&mut self, group: &str) {
        self.groups.remove(group);
    }

    fn of_topic(&mut self, image: &Image, topic: &Arc<Topic>) -> i64 {
        let cached = self.topics.get(&topic.name);
        if let Some((_, hash)) = cached.filter(|it| Arc::ptr_eq(&it.0, topic)) {
            return *hash;
        }
        let hash = hash(&serialize(image, topic));
        let entry = (Arc::clone(topic), hash);
        self.topics.insert(Arc::clone(&topic.name), entry);
        hash
    }
}

fn hash(bytes: &[u8]) -> i64 {
    XxHash3_64::oneshot(bytes).cast_signed()
}

/// The bytes that Kafka's `Utils.computeTopicHash` passes to hash4j, which is little-endian.
fn serialize(image: &Image, topic: &Topic) -> Vec<u8> {
    const VERSION: u8 = 0;
    let mut bytes = vec![VERSION];
    for half in topic.id.0.chunks(8) {
        bytes.extend(half.iter().rev());
    }
    put_string(&mut bytes, &topic.name);
    put_int(&mut bytes, topic.partitions.len());
    for (index, partition) in topic.partitions.iter().enumerate() {
        put_int(&mut bytes, index);
        let brokers = partition.replicas.iter().filter_map(|it| image.broker(*it));
        let mut racks: Vec<&str> = brokers.filter_map(|it| it.rack.as_deref()).collect();
        racks.sort_by(|a, b| a.encode_utf16().cmp(b.encode_utf16()));
        for rack in racks {
            put_int(&mut bytes, rack.encode_utf16().count());
            put_string(&mut bytes, rack);
        }
    }
    bytes
}

fn put_int(bytes: &mut Vec<u8>, value: usize) {
    bytes.extend(u32::try_from(value).unwrap_or(u32::MAX).to_le_bytes());
}

/// UTF-16 code units, followed by their count.
fn put_string(bytes: &mut Vec<u8>, text: &str) {
    bytes.extend(text.encode_utf16().flat_map(u16::to_le_bytes));
    put_int(bytes, text.encode_utf16().count());
}

#[cfg(test)]
mod tests {
    use ottla_machine::LeaderEpoch;
    use ottla_metadata::ImageBuilder;
    use ottla_protocol::Uuid;
    use ottla_protocol::messages::{
        MetadataRecord, PartitionRecord, RegisterBrokerRecord, TopicRecord,
    };

    use super::*;

    #[test]
    fn the_hash_equals_that_of_hash4j() {
        let topic_id = Uuid([1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16]);
        let brokers = [(1, Some("zone-é")), (2, Some("a")), (3, None)].map(|(broker_id, rack)| {
            MetadataRecord::RegisterBroker(RegisterBrokerRecord {
                broker_id,
                rack: rack.map(Into::into),
                ..RegisterBrokerRecord::default()
            })
        });
        let name = "orders".into();
        let topic = [MetadataRecord::Topic(TopicRecord { name, topic_id })];
        let partitions = [0, 1].map(|partition_id| {
            MetadataRecord::Partition(PartitionRecord {
                partition_id,
                topic_id,
                replicas: vec![1, 2, 3],
                isr: vec![1],
                ..PartitionRecord::default()
            })
        });
        let mut builder = ImageBuilder::new();
        for (offset, record) in (0..).zip(brokers.into_iter().chain(topic).chain(partitions)) {
            let bytes = record.encode(record.write_version()).unwrap();
            builder
                .apply(Offset(offset), LeaderEpoch(0), &bytes)
                .unwrap();
        }
        let image = builder.image();
        let mut hashes = MetadataHashes::default();
        let hash = hashes.of_topics(image, ["missing", "orders"].into_iter());
        assert_eq!(hash, -1_704_257_517_954_339_834);
        assert_eq!(hashes.of_topics(image, ["missing"].into_iter()), 0);
    }
}
