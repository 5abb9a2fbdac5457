//! Control records, which brokers write to a log and clients never expose to applications.
//!
//! The key is `version i16, kind i16`, and the value depends on the kind. A transaction marker is
//! the only record in its batch, whereas a Raft leader writes `LEADER_CHANGE`, `KRAFT_VERSION` and
//! `KRAFT_VOTERS` in one batch. This module encodes only the six-byte value of transaction markers;
//! the protocol crate defines the other values.

use bytes::Bytes;

use crate::builder::{Builder, BuilderSettings};
use crate::header::NO_SEQUENCE;
use crate::{Compression, Malformed};

/// Aborts the producer's open transaction.
pub const ABORT: i16 = 0;
/// Commits the producer's open transaction.
pub const COMMIT: i16 = 1;
/// Records the election of the leader of a Raft epoch.
pub const LEADER_CHANGE: i16 = 2;
/// Marks the start of a snapshot.
pub const SNAPSHOT_HEADER: i16 = 3;
/// Marks the end of a complete snapshot.
pub const SNAPSHOT_FOOTER: i16 = 4;
/// Sets the KRaft protocol version from this offset on.
pub const KRAFT_VERSION: i16 = 5;
/// Sets the voters from this offset on.
pub const KRAFT_VOTERS: i16 = 6;

/// Encodes the key of a control record.
pub fn control_key(kind: i16) -> [u8; 4] {
    let [high, low] = kind.to_be_bytes();
    [0, 0, high, low]
}

/// Decodes the kind from a control record's key. Later versions may use a longer key, and callers
/// should skip kinds that they do not know.
pub fn control_kind(key: Option<&[u8]>) -> Result<i16, Malformed> {
    match key.and_then(|key| key.first_chunk()) {
        Some(&[v0, v1, k0, k1]) if i16::from_be_bytes([v0, v1]) >= 0 => {
            Ok(i16::from_be_bytes([k0, k1]))
        }
        _ => Err(Malformed::Control),
    }
}

/// Encodes the value of an `ABORT` or `COMMIT` marker.
pub fn end_transaction_value(coordinator_epoch: i32) -> [u8; 6] {
    let mut value = [0; 6];
    value[2..].copy_from_slice(&coordinator_epoch.to_be_bytes());
    value
}

/// Decodes the coordinator epoch from the value of an `ABORT` or `COMMIT` marker.
pub fn end_transaction_epoch(value: Option<&[u8]>) -> Result<i32, Malformed> {
    match value.and_then(|value| value.first_chunk()) {
        Some(&[v0, v1, e0, e1, e2, e3]) if i16::from_be_bytes([v0, v1]) >= 0 => {
            Ok(i32::from_be_bytes([e0, e1, e2, e3]))
        }
        _ => Err(Malformed::Control),
    }
}

/// Builds a control batch from pairs of kind and value. The base offset, leader epoch and producer
/// come from `settings`.
pub fn control_batch(settings: BuilderSettings, timestamp: i64, records: &[(i16, &[u8])]) -> Bytes {
    let mut builder = Builder::new(BuilderSettings {
        control: true,
        compression: Compression::None,
        base_sequence: NO_SEQUENCE,
        ..settings
    });
    for (kind, value) in records {
        builder.append(timestamp, Some(&control_key(*kind)), Some(value), &[]);
    }
    builder.finish()
}
