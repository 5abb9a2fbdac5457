//! Offset and group expiration (KIP-211). After `offsets.retention.minutes`, these expire:
//!
//! - the offsets of a group that has been empty for that long;
//! - a stable consumer group's offsets for topics that it does not subscribe to;
//! - offsets of that age in a group that does not use membership.
//!
//! The group itself is removed last. Offsets of a deleted topic are removed immediately, regardless
//! of membership. Each pass scans all offsets in bounded slices.
//!
//! - X1: nothing in a group expires during a rebalance, and an offset that an open transaction has
//!   committed again is not removed.

use std::ops::Bound;
use std::sync::Arc;

use ottla_machine::{Emit, plant, sometimes};

use super::fetch::is_current;
use crate::group::classic::{ClassicGroups, Reads};
use crate::group::limits;
use crate::group::messages::ClassicGroupState;
use crate::group::record::{CONSUMER, CommittedOffset, Record};
use crate::group::status::{reads, state};
use crate::group::stored::StoredGroup;
use crate::group::turn::Turn;
use crate::group::view::Timer;

/// A position in the scan over all committed offsets.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(in crate::group) struct ScanCursor {
    /// The group to continue with; `None` starts at the first.
    group: Option<Arc<str>>,
    /// The last topic and partition that was checked in that group.
    after: Option<(Arc<str>, i32)>,
}

/// What a walk is after.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Quest {
    /// Whatever has expired, groups too.
    Expired,
    /// The commits of topics that are no more, whoever is in the group.
    Deleted,
}

/// Goes on with the walk; at its end the next one is due after `offsets.retention.check.interval.ms`.
pub(in crate::group) fn expire<E: Emit>(
    classic: &mut ClassicGroups,
    cursor: &mut ScanCursor,
    turn: &mut Turn<'_, E>,
) {
    let place = std::mem::take(cursor);
    match walk(classic, turn, place, Quest::Expired) {
        Some(place) => {
            *cursor = place;
            turn.go_on(Timer::Expiry);
        }
        None => {
            let check = turn.view.settings.offsets_retention_check_interval_ms;
            plant!(turn.fx, "expired-offsets-looked-for-once" => return);
            turn.set(Timer::Expiry, check);
        }
    }
}

/// Goes on with the walk that the deletion of a topic has begun.
pub(in crate::group) fn forget_deleted<E: Emit>(
    classic: &mut ClassicGroups,
    cursor: &mut ScanCursor,
    turn: &mut Turn<'_, E>,
) {
    let place = std::mem::take(cursor);
    if let Some(place) = walk(classic, turn, place, Quest::Deleted) {
        *cursor = place;
        turn.go_on(Timer::Deletion);
    }
}

/// Goes on from a place for as long as it may; where the next one goes on, if this was not all.
fn walk<E: Emit>(
    classic: &mut ClassicGroups,
    turn: &mut Turn<'_, E>,
    mut place: ScanCursor,
    quest: Quest,
) -> Option<ScanCursor> {
    turn.decision.atomic = false;
    let mut left = limits::EXPIRY_COMMITS.of(turn.view.switch);
    let mut groups = limits::EXPIRY_GROUPS.of(turn.view.switch);
    let first = place.group.clone();
    let first = first.as_deref().map_or(Bound::Unbounded, Bound::Included);
    for (group, stored) in turn
        .hard
        .groups()
        .range::<str, _>((first, Bound::Unbounded))
    {
        if place.group.as_ref() != Some(group) {
            place = ScanCursor {
                group: Some(Arc::clone(group)),
                after: None,
            };
        }
        if left == 0 || groups == 0 {
            return Some(place);
        }
        groups -= 1;
        let Some(state) = state(Some(stored), classic.by_id.get(group)) else {
            continue;
        };
        let here = Here {
            group,
            stored,
            state,
            quest,
            reads: match quest {
                Quest::Expired => reads(classic.by_id.get(group), Some(stored)),
                Quest::Deleted => Reads::Nothing,
            },
        };
        let holds = here.forget_commits(turn, &mut place.after, &mut left);
        if place.after.is_some() {
            return Some(place);
        }
        if quest == Quest::Expired {
            forget_group(classic, turn, group, stored, state, holds);
        }
    }
    None
}

/// One group on the way.
struct Here<'a> {
    group: &'a Arc<str>,
    stored: &'a StoredGroup,
    state: ClassicGroupState,
    quest: Quest,
    reads: Reads,
}

impl Here<'_> {
    /// Goes on in the group behind a commit, which is set where it had to stop. Whether something is there that stays.
    fn forget_commits<E: Emit>(
        &self,
        turn: &mut Turn<'_, E>,
        place: &mut Option<(Arc<str>, i32)>,
        left: &mut usize,
    ) -> bool {
        let after = place.take();
        let from = after.as_ref().map(|(topic, _)| &**topic);
        let from = from.map_or(Bound::Unbounded, Bound::Included);
        // What is there still where the walk has been, has stayed or is new.
        let mut holds = after.as_ref().is_some_and(|after| self.has_before(after));
        for (topic, partitions) in self.stored.topics.range::<str, _>((from, Bound::Unbounded)) {
            let read = self.reads.has(topic);
            let behind = after.as_ref().filter(|(of, _)| of == topic);
            let behind = behind.map_or(Bound::Unbounded, |(_, partition)| {
                Bound::Excluded(*partition)
            });
            for (partition, commit) in partitions.range((behind, Bound::Unbounded)) {
                if *left == 0 {
                    // The one before was the last.
                    return holds;
                }
                *left -= 1;
                *place = Some((Arc::clone(topic), *partition));
                let goes = self.goes(turn, topic, commit, read)
                    && !turn.hard.has_pending(self.group, topic, *partition);
                holds |= !goes;
                if goes {
                    turn.append(Record::Commit {
                        group: Arc::clone(self.group),
                        topic: Arc::clone(topic),
                        partition: *partition,
                        commit: None,
                    });
                }
            }
        }
        *place = None;
        holds
    }

    fn has_before(&self, after: &(Arc<str>, i32)) -> bool {
        let first = self.stored.topics.first_key_value();
        let first = first.and_then(|(topic, partitions)| Some((topic, partitions.keys().next()?)));
        first.is_some_and(|(topic, partition)| (topic, partition) <= (&after.0, &after.1))
    }

    fn goes<E: Emit>(
        &self,
        turn: &mut Turn<'_, E>,
        topic: &str,
        commit: &CommittedOffset,
        read: bool,
    ) -> bool {
        if !is_current(turn.view, topic, commit) {
            return true;
        }
        self.quest == Quest::Expired && !read && has_expired(turn, self.state, self.stored, commit)
    }
}

/// The group itself goes when nobody is there and nothing is left.
fn forget_group<E: Emit>(
    classic: &mut ClassicGroups,
    turn: &mut Turn<'_, E>,
    group: &Arc<str>,
    stored: &StoredGroup,
    state: ClassicGroupState,
    holds: bool,
) {
    classic.drop_if_idle(turn, group);
    let here = classic.by_id.get(group);
    let expects = here.is_some_and(|it| it.expects_members());
    let open = turn.hard.has_open_transaction(group);
    let keeps = holds || expects || open || stored.kept.is_some();
    // A group that had commits alone goes by a record, too, as when it is deleted.
    if state == ClassicGroupState::Empty && !keeps {
        sometimes!(turn.fx, "a group expired");
        classic.by_id.remove(group);
        turn.append(Record::Group {
            group: Arc::clone(group),
            metadata: None,
        });
    }
}

fn has_expired<E: Emit>(
    turn: &Turn<'_, E>,
    state: ClassicGroupState,
    stored: &StoredGroup,
    commit: &CommittedOffset,
) -> bool {
    let metadata = stored.metadata.as_deref();
    let speaks = metadata.filter(|it| !it.protocol_type.is_empty());
    let since = match (speaks, state) {
        // Since nobody is there, or since somebody has committed all the same: unlike Apache Kafka, which takes what was committed just now. An
        // old record does not say since when.
        (Some(metadata), ClassicGroupState::Empty) if metadata.since >= 0 => {
            metadata.since.max(commit.commit_timestamp)
        }
        (Some(_), ClassicGroupState::Empty) | (None, _) => commit.commit_timestamp,
        (Some(metadata), ClassicGroupState::Stable) if &*metadata.protocol_type == CONSUMER => {
            commit.commit_timestamp
        }
        (Some(_), _) => return false, // X1
    };
    let now = turn.wall();
    match commit.expire_timestamp {
        -1 => {
            let retention_ms = turn.view.settings.offsets_retention_ms;
            plant!(turn.fx, "offsets-expire-early" => let retention_ms = retention_ms / 4);
            now.saturating_sub(since) >= retention_ms
        }
        at => now >= at,
    }
}
