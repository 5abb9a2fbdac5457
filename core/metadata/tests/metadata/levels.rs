//! The record versions for each `metadata.version`, as Kafka 4.3.1 defines them.

use ottla_metadata::levels::value;
use ottla_protocol::Uuid;
use ottla_protocol::messages::{
    BrokerRegistrationChangeRecord, MetadataRecord, PartitionChangeRecord, PartitionRecord,
    RegisterBrokerRecord, RegisterControllerRecord, TopicRecord,
};
use ottla_protocol::record_frame;

const DIR: Uuid = Uuid([5; 16]);

/// The version in which the record is written, if it is. Also checks that it decodes.
fn version(record: MetadataRecord<'_>, level: i16) -> Option<i16> {
    let value = value(record, level)?;
    MetadataRecord::decode(&value).expect("a record");
    let (_, version, _) = record_frame::decode(&value).expect("a frame");
    Some(version)
}

#[test]
fn records_omit_fields_above_the_metadata_version() {
    // The range of levels, then the versions of RegisterBroker, Partition, PartitionChange and
    // RegisterController.
    let table = [
        (7, 7, 1, 0, 0, None),
        (8, 14, 2, 0, 0, None),
        (15, 16, 2, 0, 0, Some(0)),
        (17, 22, 3, 1, 1, Some(0)),
        (23, 29, 3, 2, 2, Some(0)),
        (30, 30, 4, 2, 2, Some(0)),
    ];
    for (from, to, broker, partition, change, controller) in table {
        for level in from..=to {
            let registered = RegisterBrokerRecord {
                log_dirs: vec![DIR],
                cordoned_log_dirs: Some(vec![DIR]),
                ..RegisterBrokerRecord::default()
            };
            let written = version(MetadataRecord::RegisterBroker(registered), level);
            assert_eq!(written, Some(broker), "{level}");
            let placed = PartitionRecord {
                directories: vec![DIR],
                eligible_leader_replicas: Some(vec![1]),
                last_known_elr: Some(vec![1]),
                ..PartitionRecord::default()
            };
            let written = version(MetadataRecord::Partition(placed), level);
            assert_eq!(written, Some(partition), "{level}");
            let changed = PartitionChangeRecord {
                leader: 1,
                directories: Some(vec![DIR]),
                eligible_leader_replicas: Some(vec![1]),
                ..PartitionChangeRecord::default()
            };
            let written = version(MetadataRecord::PartitionChange(changed), level);
            assert_eq!(written, Some(change), "{level}");
            let registered = RegisterControllerRecord::default();
            let written = version(MetadataRecord::RegisterController(registered), level);
            assert_eq!(written, controller, "{level}");
            let topic = MetadataRecord::Topic(TopicRecord::default());
            assert_eq!(version(topic, level), Some(0));
        }
    }
}

#[test]
fn records_unknown_to_the_metadata_version_are_dropped() {
    let moved = || {
        MetadataRecord::PartitionChange(PartitionChangeRecord {
            partition_id: 3,
            topic_id: DIR,
            directories: Some(vec![DIR]),
            ..PartitionChangeRecord::default()
        })
    };
    assert_eq!(version(moved(), 16), None);
    assert_eq!(version(moved(), 17), Some(1));
    let cordoned = || {
        MetadataRecord::BrokerRegistrationChange(BrokerRegistrationChangeRecord {
            broker_id: 1,
            broker_epoch: 9,
            cordoned_log_dirs: Some(vec![]),
            ..BrokerRegistrationChangeRecord::default()
        })
    };
    assert_eq!(version(cordoned(), 29), None);
    assert_eq!(version(cordoned(), 30), Some(3));
    assert_eq!(version(cordoned(), 0), Some(3), "a fresh cluster");
}
