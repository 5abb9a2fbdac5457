//! Converts between a share partition's state and the share coordinator's messages, whose ranges
//! are inclusive.
//!
//! Kafka 4.3 cannot load the state Archiving. A record that waits for its dead letter is therefore
//! stored as Available, with [`GIVEN_UP`] added to its delivery count. A leader that does not know
//! this delivers the record once more.

use ottla_coordinator::share::{self, Operation, Response, StateBatch};
use ottla_machine::{LeaderEpoch, Offset, Switch, Time};
use ottla_protocol::ErrorCode;
use ottla_share::{RecordState, Settings, SharePartition, StateRange, StateWrite};

use super::failure::Failure;

/// Exceeds every delivery limit.
const GIVEN_UP: i16 = 1_000;

fn encode(range: &StateRange) -> StateBatch {
    let (state, added) = match range.state {
        RecordState::Archiving => (RecordState::Available, GIVEN_UP),
        // It may have been Archiving, and the share coordinator keeps the higher count.
        RecordState::Archived if 0 < range.delivery_count => (RecordState::Archived, GIVEN_UP),
        other => (other, 0),
    };
    StateBatch {
        first_offset: range.offsets.start,
        last_offset: range.offsets.end.plus(-1),
        delivery_state: state as i8,
        delivery_count: range.delivery_count.saturating_add(added),
    }
}

fn decode(batch: &StateBatch) -> Option<StateRange> {
    let is_given_up = GIVEN_UP <= batch.delivery_count;
    Some(StateRange {
        offsets: batch.first_offset..Offset(batch.last_offset.0.checked_add(1)?),
        state: match RecordState::from_id(batch.delivery_state)? {
            RecordState::Available if is_given_up => RecordState::Archiving,
            other => other,
        },
        delivery_count: batch.delivery_count - if is_given_up { GIVEN_UP } else { 0 },
    })
}

/// The operation that stores a write.
pub(super) fn write(write: StateWrite, state_epoch: i32, leader_epoch: LeaderEpoch) -> Operation {
    Operation::Write(share::StateWrite {
        state_epoch,
        leader_epoch,
        start_offset: write.start_offset,
        delivery_complete_count: write.delivery_complete_count,
        batches: write.ranges.iter().map(encode).collect(),
    })
}

/// The state epoch in the response to a read. If the state has a start offset, also that offset
/// and the share partition.
pub(super) fn read(
    now: Time,
    response: Response,
    settings: &Settings,
    switch: Switch,
) -> Result<(i32, Option<(Offset, SharePartition)>), Failure> {
    let invalid = || {
        let message = "The stored state is invalid. Reset the group's offsets for this partition.";
        Failure::new(ErrorCode::UnknownServerError, message)
    };
    let Response::State {
        state_epoch,
        start_offset,
        batches,
    } = response
    else {
        return Err(failure(response).unwrap_or_else(invalid));
    };
    if start_offset == Offset(-1) {
        return Ok((state_epoch, None));
    }
    let ranges: Option<Vec<StateRange>> = batches.iter().map(decode).collect();
    let loaded =
        ranges.and_then(|it| SharePartition::load(now, start_offset, &it, settings, switch));
    Ok((
        state_epoch,
        Some((start_offset, loaded.ok_or_else(invalid)?)),
    ))
}

/// The error that clients get for a failed call, as in Kafka.
pub(super) fn failure(response: Response) -> Option<Failure> {
    let Response::Refused(error, message) = response else {
        return None;
    };
    let code = match error {
        ErrorCode::NotCoordinator
        | ErrorCode::CoordinatorNotAvailable
        | ErrorCode::CoordinatorLoadInProgress
        | ErrorCode::NetworkException
        | ErrorCode::RequestTimedOut => ErrorCode::CoordinatorNotAvailable,
        ErrorCode::FencedLeaderEpoch | ErrorCode::FencedStateEpoch => {
            ErrorCode::NotLeaderOrFollower
        }
        ErrorCode::GroupIdNotFound | ErrorCode::UnknownTopicOrPartition => error,
        _ => ErrorCode::UnknownServerError,
    };
    let message = message.unwrap_or_else(|| format!("The share coordinator returned {error}."));
    Some(Failure::new(code, message))
}
