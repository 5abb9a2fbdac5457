//! The state of another replica's log, as far as a comparison knows it.

use ottla_machine::{LeaderEpoch, Offset};
use ottla_protocol::ErrorCode;

use crate::Fetched;

/// The knowledge about one other replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PeerLog {
    /// It has to be probed.
    Unknown,
    /// A probe is in flight.
    Probing,
    /// It has reported this end.
    Ends(LogEnd),
    /// A fetch of its records is in flight.
    Reading(LogEnd),
    /// It has shown no open log. A follower that does not support comparisons never does.
    Unavailable,
    /// It has a log that has diverged, or is a leader that does not support comparisons.
    Useless,
}

/// The result of a probe.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct LogEnd {
    /// The leader epoch of the last record, or `NONE`.
    pub epoch: LeaderEpoch,
    pub offset: Offset,
    pub high_watermark: Offset,
    /// The broker epoch of the process that was probed.
    pub broker_epoch: i64,
}

impl PeerLog {
    /// Interprets the response to a probe, or `None` if there was none.
    pub fn of(part: Option<&Fetched>, broker_epoch: i64) -> PeerLog {
        let Some(part) = part else {
            return PeerLog::Unknown;
        };
        match (part.error, part.diverging) {
            (None, Some((epoch, offset))) => PeerLog::Ends(LogEnd {
                epoch,
                offset,
                high_watermark: part.high_watermark,
                broker_epoch,
            }),
            (error, _) => PeerLog::after(error),
        }
    }

    /// The state after a response without a result.
    pub fn after(error: Option<ErrorCode>) -> PeerLog {
        match error {
            // One of the two nodes has older metadata.
            Some(ErrorCode::UnknownLeaderEpoch | ErrorCode::FencedLeaderEpoch) => PeerLog::Unknown,
            // Only a replica with an open log can compare an offset with it.
            None | Some(ErrorCode::OffsetOutOfRange | ErrorCode::OffsetMovedToTieredStorage) => {
                PeerLog::Useless
            }
            Some(_) => PeerLog::Unavailable,
        }
    }
}
