//! Owned records of `__share_group_state`, converted from and to Kafka's keys and values.

use bytes::Bytes;
use ottla_machine::{LeaderEpoch, Offset};
use ottla_protocol::messages::{
    ShareRecord, ShareSnapshotKey, ShareSnapshotValue, ShareUpdateKey, ShareUpdateValue,
    share_snapshot_value, share_update_value,
};
use ottla_protocol::{DecodeError, EncodeError};

use super::batches::StateBatch;
use super::key::SharePartitionKey;
use super::state::{ShareState, StateUpdate};

/// The only version of both values.
const VERSION: i16 = 0;

/// A record of the share coordinator's log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Record {
    /// Replaces the state of a share partition.
    Snapshot(SharePartitionKey, ShareState),
    /// Changes it.
    Update(SharePartitionKey, StateUpdate),
    /// Deletes it.
    Tombstone(SharePartitionKey),
    /// The key and value of a record without effect, such as one of an unknown type.
    Unknown(Bytes, Option<Bytes>),
}

/// Converts between types that have the same fields, and only differ in their names.
macro_rules! convert {
    (key $from:expr => $to:ident { $group:ident: $id:expr }) => {
        $to {
            $group: $id.into(),
            topic_id: $from.topic_id,
            partition: $from.partition,
        }
    };
    (batches $from:expr => $to:path, $offset:expr) => {{
        use $to as To;
        let batches = $from.iter().map(|it| To {
            first_offset: $offset(it.first_offset),
            last_offset: $offset(it.last_offset),
            delivery_state: it.delivery_state,
            delivery_count: it.delivery_count,
        });
        batches.collect()
    }};
}

impl Record {
    /// Decodes a record.
    pub fn decode(key: &[u8], value: Option<&[u8]>) -> Result<Record, DecodeError> {
        Ok(match ShareRecord::decode(key, value)? {
            ShareRecord::ShareSnapshot(key, value) => {
                let key = convert!(key key => SharePartitionKey { group: &*key.group_id });
                match value {
                    Some(value) => Record::Snapshot(key, read_snapshot(&value)),
                    None => Record::Tombstone(key),
                }
            }
            ShareRecord::ShareUpdate(key, Some(value)) => Record::Update(
                convert!(key key => SharePartitionKey { group: &*key.group_id }),
                read_update(&value),
            ),
            ShareRecord::ShareUpdate(_, None) | ShareRecord::Unknown(..) => Record::Unknown(
                Bytes::copy_from_slice(key),
                value.map(Bytes::copy_from_slice),
            ),
        })
    }

    /// Encodes the key and the value.
    pub fn encode(&self) -> Result<(Bytes, Option<Bytes>), EncodeError> {
        let record = match self {
            Record::Snapshot(key, state) => ShareRecord::ShareSnapshot(
                convert!(key key => ShareSnapshotKey { group_id: &*key.group }),
                Some(snapshot_value(state)),
            ),
            Record::Update(key, update) => ShareRecord::ShareUpdate(
                convert!(key key => ShareUpdateKey { group_id: &*key.group }),
                Some(update_value(update)),
            ),
            Record::Tombstone(key) => ShareRecord::ShareSnapshot(
                convert!(key key => ShareSnapshotKey { group_id: &*key.group }),
                None,
            ),
            Record::Unknown(key, value) => return Ok((key.clone(), value.clone())),
        };
        record.encode(VERSION)
    }
}

fn number(offset: Offset) -> i64 {
    offset.0
}

fn read_snapshot(value: &ShareSnapshotValue) -> ShareState {
    ShareState {
        snapshot_epoch: value.snapshot_epoch,
        state_epoch: value.state_epoch,
        leader_epoch: LeaderEpoch(value.leader_epoch),
        start_offset: Offset(value.start_offset),
        delivery_complete_count: value.delivery_complete_count,
        created_ms: value.create_timestamp,
        written_ms: value.write_timestamp,
        batches: convert!(batches value.state_batches => StateBatch, Offset),
    }
}

fn snapshot_value(state: &ShareState) -> ShareSnapshotValue {
    ShareSnapshotValue {
        snapshot_epoch: state.snapshot_epoch,
        state_epoch: state.state_epoch,
        leader_epoch: state.leader_epoch.0,
        start_offset: state.start_offset.0,
        delivery_complete_count: state.delivery_complete_count,
        create_timestamp: state.created_ms,
        write_timestamp: state.written_ms,
        state_batches: convert!(batches state.batches => share_snapshot_value::StateBatch, number),
    }
}

fn read_update(value: &ShareUpdateValue) -> StateUpdate {
    StateUpdate {
        snapshot_epoch: value.snapshot_epoch,
        leader_epoch: LeaderEpoch(value.leader_epoch),
        start_offset: Offset(value.start_offset),
        delivery_complete_count: value.delivery_complete_count,
        batches: convert!(batches value.state_batches => StateBatch, Offset),
    }
}

fn update_value(update: &StateUpdate) -> ShareUpdateValue {
    ShareUpdateValue {
        snapshot_epoch: update.snapshot_epoch,
        leader_epoch: update.leader_epoch.0,
        start_offset: update.start_offset.0,
        delivery_complete_count: update.delivery_complete_count,
        state_batches: convert!(batches update.batches => share_update_value::StateBatch, number),
    }
}
