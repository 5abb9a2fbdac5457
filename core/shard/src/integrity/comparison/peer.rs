//! What a comparison knows about another replica, and when it asks again.

use ottla_machine::{NodeId, Offset, Time};
use ottla_metadata::Partition as Metadata;
use ottla_protocol::ErrorCode;
use ottla_replica::succession::{PeerLog, PeerState, Supply};

use super::ComparisonView;
use crate::partition::placement::assigned_dir;
use crate::{Fetched, limits};

/// One other replica.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct ProbedPeer {
    /// Its last response.
    pub response: Response,
    /// Whether a request is in flight.
    pub is_busy: bool,
    /// The earliest time of the next probe.
    pub probe_at: Time,
}

/// The meaning of a response to a probe.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Response {
    /// There was none, or one of the two nodes has older metadata.
    #[default]
    None,
    /// It has no open log.
    Unavailable,
    /// Its node has no DescribeLogEnds, like those of Kafka.
    Unsupported,
    /// Such a node has rejected a fetch beyond its end, so it leads with an open log.
    Leads,
    Log(PeerLog),
}

impl Response {
    pub fn of(part: Option<&Fetched>) -> Response {
        let Some(part) = part else {
            return Response::None;
        };
        match (part.error, part.diverging) {
            (None, Some((epoch, end))) => Response::Log(PeerLog {
                start: part.log_start,
                end,
                epoch,
                high_watermark: part.high_watermark,
                unconfirmed_end: part.unconfirmed_end,
                partners: part.partners,
                diverges_at: None,
                supply: Supply::Possible,
            }),
            (Some(ErrorCode::UnknownLeaderEpoch | ErrorCode::FencedLeaderEpoch), _) => {
                Response::None
            }
            (Some(ErrorCode::OffsetOutOfRange), _) => Response::Leads,
            (Some(ErrorCode::UnsupportedVersion), _) => Response::Unsupported,
            _ => Response::Unavailable,
        }
    }
}

impl ProbedPeer {
    /// The state of the replica on `node`, in a comparison that has started at `since`.
    pub fn state(&self, node: NodeId, since: Time, view: &ComparisonView<'_>) -> PeerState {
        let partition = &*view.partition;
        let Some(broker) = view.image.broker(node) else {
            return PeerState::Absent;
        };
        let is_lost = assigned_dir(&partition.metadata, node) == Some(Metadata::LOST);
        let grace_ms = match broker.fenced {
            true if view.dirs.was_clean() => 0,
            true => limits::FENCED_REPLICA_WAIT_MS,
            false => limits::REPLICA_WAIT_MS,
        };
        match self.response {
            Response::Log(mut log) => {
                let is_voided = log.epoch < partition.metadata.unclean_epoch;
                if is_voided || partition.settings.allows_unclean_elections {
                    log.high_watermark = Offset(0);
                }
                PeerState::Log(log)
            }
            Response::None if view.now.mono < since.after_ms(grace_ms) => PeerState::Expected,
            Response::Unsupported => PeerState::Absent,
            _ if is_lost => PeerState::Absent,
            _ => PeerState::Silent,
        }
    }

    /// Lets the replica be tried again, because the candidate's end has moved.
    pub fn unblock(&mut self) {
        if matches!(self.response, Response::Log(it) if it.supply != Supply::Diverged) {
            self.set_supply(Supply::Possible);
        }
    }

    pub fn set_supply(&mut self, supply: Supply) {
        if let Response::Log(log) = &mut self.response {
            log.supply = supply;
        }
    }
}
