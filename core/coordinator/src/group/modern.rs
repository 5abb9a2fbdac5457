//! Operations shared by consumer, share and streams groups, which Kafka calls modern groups. Their
//! records are retained unparsed, so the only write is a tombstone.

use std::sync::Arc;

use super::record::{Record, RecordSubject};
use super::stored::StoredGroup;
use super::turn::Turn;

/// Deletes the group's records whose subject is `selected`, in the order that Kafka's replay
/// requires. Committed offsets remain.
pub(super) fn write_tombstones<E>(
    turn: &mut Turn<'_, E>,
    group: &Arc<str>,
    stored: &StoredGroup,
    selected: impl Fn(RecordSubject) -> bool,
) {
    let keys = stored.modern.iter().flat_map(|it| it.records.keys().rev());
    for (subject, key) in keys.filter(|(subject, _)| selected(*subject)) {
        turn.append(Record::Modern {
            group: Arc::clone(group),
            kind: stored.kind(),
            subject: *subject,
            key: key.clone(),
            value: None,
        });
    }
}
