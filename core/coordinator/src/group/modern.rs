//! Operations shared by consumer, share and streams groups, which Kafka calls modern groups. Their
//! records are retained unparsed, so the only write is a tombstone.

use std::sync::Arc;

use super::record::{About, Record};
use super::stored::StoredGroup;
use super::turn::Turn;

/// Deletes the group's records whose subject is `selected`, in the order that Kafka's replay
/// requires. Committed offsets remain.
pub(super) fn write_tombstones<E>(
    turn: &mut Turn<'_, E>,
    group: &Arc<str>,
    stored: &StoredGroup,
    selected: impl Fn(About) -> bool,
) {
    let keys = stored.kept.iter().flat_map(|it| it.records.keys().rev());
    for (about, key) in keys.filter(|(about, _)| selected(*about)) {
        turn.append(Record::Kept {
            group: Arc::clone(group),
            kind: stored.kind(),
            about: *about,
            key: key.clone(),
            value: None,
        });
    }
}
