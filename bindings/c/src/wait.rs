//! Waits for what clients do.

use std::time::Duration;

use ottla::{RecordState, Wait};

use crate::broker::{OttlaBroker, with};
use crate::error::OttlaError;
use crate::pointers::Text;

/// Waits until a topic exists and has at least `count` records in the given state. Read them with
/// `ottla_records`.
///
/// `state`: `committed`, `aborted`, `ongoing` or `any`. NULL means `committed`, which includes
/// records written outside a transaction.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_wait_for_records(
    broker: Option<&OttlaBroker>,
    topic: Text,
    count: usize,
    state: Text,
    timeout_ms: u64,
) -> Option<Box<OttlaError>> {
    with(broker, |broker| {
        let state = match state.read_optional("the state")? {
            None => Some(RecordState::Committed),
            Some("any") => None,
            Some(name) => Some(name.parse()?),
        };
        let timeout = Duration::from_millis(timeout_ms);
        let wait = Wait::records(topic.read("the topic")?, count, state, timeout);
        Ok(broker.wait(wait)?)
    })
}

/// Waits until a group is stable with at least `members` members and every partition of its topics
/// is assigned. It then waits up to 2 more seconds for the members to fetch, so that a consumer that
/// starts at the latest offset receives what is produced next.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_wait_for_assignment(
    broker: Option<&OttlaBroker>,
    group: Text,
    members: usize,
    timeout_ms: u64,
) -> Option<Box<OttlaError>> {
    with(broker, |broker| {
        let timeout = Duration::from_millis(timeout_ms);
        Ok(broker.wait_for_assignment(group.read("the group")?, members, timeout)?)
    })
}

/// Waits until a group has committed offsets past every record of the topics it consumes.
/// Transaction markers and aborted records do not count.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_wait_until_caught_up(
    broker: Option<&OttlaBroker>,
    group: Text,
    timeout_ms: u64,
) -> Option<Box<OttlaError>> {
    with(broker, |broker| {
        let timeout = Duration::from_millis(timeout_ms);
        Ok(broker.wait_until_caught_up(group.read("the group")?, timeout)?)
    })
}
