//! Encodes records for the cluster's `metadata.version`. Kafka does not start on a log with records
//! that are too new for that version.

use std::ops::RangeInclusive;

use bytes::Bytes;
use ottla_protocol::messages::{
    BrokerRegistrationChangeRecord, MetadataRecord, PartitionChangeRecord, RegisterBrokerRecord,
};

/// The feature that selects the record formats.
pub const METADATA_VERSION: &str = "metadata.version";
/// The feature for the transaction protocol: 1 has flexible records, 2 an epoch per transaction
/// (KIP-890).
pub const TRANSACTION_VERSION: &str = "transaction.version";
/// The feature that enables consumer groups (KIP-848).
pub const GROUP_VERSION: &str = "group.version";
/// The feature for share groups: 1 enables them (KIP-932). Only Kafka needs 2 for dead letters.
pub const SHARE_VERSION: &str = "share.version";
/// The feature that enables streams groups (KIP-1071).
pub const STREAMS_VERSION: &str = "streams.version";

/// The levels whose records are parsed or retained: 3.3-IV3 to 4.4-IV2.
pub const READABLE: RangeInclusive<i16> = 7..=33;

/// 3.4-IV0: brokers may come from ZooKeeper.
const MIGRATION: i16 = 8;
/// 3.5-IV2: SCRAM credentials.
pub const SCRAM: i16 = 11;
/// 3.6-IV1: records may be a transaction.
pub const TRANSACTIONS: i16 = 13;
/// 3.6-IV2: delegation tokens.
pub const DELEGATION_TOKENS: i16 = 14;
/// 3.7-IV0: controllers register.
const CONTROLLERS: i16 = 15;
/// 3.7-IV2: replicas are in known directories.
const DIRECTORIES: i16 = 17;
/// 4.0-IV1: partitions have eligible leader replicas.
const ELIGIBLE: i16 = 23;
/// 4.3-IV0: directories may be cordoned.
const CORDONED: i16 = 30;
/// 4.4-IV1: the host of an ACL may be a CIDR range.
pub const CIDR_ACLS: i16 = 32;

/// Encodes a record at this `metadata.version`, without newer fields. Level 0 means none is
/// finalized yet. Returns `None` if nothing remains.
pub fn value(record: MetadataRecord<'_>, level: i16) -> Option<Bytes> {
    let level = if level == 0 { i16::MAX } else { level };
    let partition = match level {
        ELIGIBLE.. => 2,
        DIRECTORIES.. => 1,
        _ => 0,
    };
    let (record, version) = match record {
        MetadataRecord::RegisterBroker(record) => register_broker(record, level),
        MetadataRecord::BrokerRegistrationChange(record) => {
            let record = registration_change(record, level)?;
            let version = record.write_version();
            (record, version)
        }
        MetadataRecord::RegisterController(_) if level < CONTROLLERS => return None,
        MetadataRecord::Partition(mut record) => {
            if level < DIRECTORIES {
                record.directories.clear();
            }
            if level < ELIGIBLE {
                record.eligible_leader_replicas = None;
                record.last_known_elr = None;
            }
            (MetadataRecord::Partition(record), partition)
        }
        MetadataRecord::PartitionChange(record) => {
            let record = partition_change(record, level)?;
            (MetadataRecord::PartitionChange(record), partition)
        }
        record => {
            let version = record.write_version();
            (record, version)
        }
    };
    let value = record.encode(version);
    Some(value.expect("fields that this version lacks were cleared"))
}

fn register_broker(mut record: RegisterBrokerRecord<'_>, level: i16) -> (MetadataRecord<'_>, i16) {
    if level < DIRECTORIES {
        record.log_dirs.clear();
    }
    if level < CORDONED {
        record.cordoned_log_dirs = None;
    }
    let version = match level {
        CORDONED.. => 4,
        DIRECTORIES.. => 3,
        MIGRATION.. => 2,
        _ => 1,
    };
    (MetadataRecord::RegisterBroker(record), version)
}

fn registration_change(
    mut record: BrokerRegistrationChangeRecord,
    level: i16,
) -> Option<MetadataRecord<'static>> {
    if level < DIRECTORIES {
        record.log_dirs.clear();
    }
    if level < CORDONED {
        record.cordoned_log_dirs = None;
    }
    let nothing = BrokerRegistrationChangeRecord {
        broker_id: record.broker_id,
        broker_epoch: record.broker_epoch,
        ..BrokerRegistrationChangeRecord::default()
    };
    (record != nothing).then_some(MetadataRecord::BrokerRegistrationChange(record))
}

fn partition_change(
    mut record: PartitionChangeRecord,
    level: i16,
) -> Option<PartitionChangeRecord> {
    if level < DIRECTORIES {
        record.directories = None;
    }
    if level < ELIGIBLE {
        record.eligible_leader_replicas = None;
        record.last_known_elr = None;
    }
    let nothing = PartitionChangeRecord {
        partition_id: record.partition_id,
        topic_id: record.topic_id,
        ..PartitionChangeRecord::default()
    };
    (record != nothing).then_some(record)
}
