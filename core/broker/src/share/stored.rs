//! Converts between a share partition's state and the share coordinator's messages, whose ranges
//! are inclusive.

use ottla_coordinator::share::{self, Operation, Response, StateBatch};
use ottla_machine::{LeaderEpoch, Offset, Switch, Time};
use ottla_protocol::ErrorCode;
use ottla_share::{RecordState, Settings, SharePartition, StateRange, StateWrite};

use super::failure::Failure;

/// The operation that stores a write.
pub(super) fn write(write: StateWrite, state_epoch: i32, leader_epoch: LeaderEpoch) -> Operation {
    let batches = write.ranges.iter().map(|range| StateBatch {
        first_offset: range.offsets.start,
        last_offset: range.offsets.end.plus(-1),
        delivery_state: range.state as i8,
        delivery_count: range.delivery_count,
    });
    Operation::Write(share::StateWrite {
        state_epoch,
        leader_epoch,
        start_offset: write.start_offset,
        delivery_complete_count: write.delivery_complete_count,
        batches: batches.collect(),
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
    let ranges = batches.iter().map(|batch| {
        Some(StateRange {
            offsets: batch.first_offset..Offset(batch.last_offset.0.checked_add(1)?),
            state: RecordState::from_id(batch.delivery_state)?,
            delivery_count: batch.delivery_count,
        })
    });
    let ranges: Option<Vec<StateRange>> = ranges.collect();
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
