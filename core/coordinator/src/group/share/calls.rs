//! Each share group's call to the share coordinators, and the admin requests that wait for it.
//!
//! | State of a group | Event | Next |
//! |---|---|---|
//! | idle | a decision writes its intent and stages a call | staged |
//! | staged | the log has rejected the intent | idle, after a backoff |
//! | staged | the intent is committed | sent |
//! | sent | the call returns | idle, after a backoff if a part has failed |
//!
//! - Intent first: a call leaves only after the record that announces it is committed, so the next
//!   coordinator resumes whatever this one has started.
//! - One call per group: an initialization and a deletion never overtake each other.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use ottla_machine::{Emit, Level, Offset, Ticket, Time, quoted};
use ottla_protocol::{ErrorCode, Uuid};

use crate::group::groups::Groups;
use crate::group::limits;
use crate::group::messages::{Response, ShareGroupError};
use crate::group::record::{ModernRecord, Share, StatePartitions};
use crate::group::turn::Turn;
use crate::group::view::{ShareTimer, Timer};
use crate::share::{Request, StateCall};

/// An admin request that changes the state of share partitions.
#[derive(Clone, Debug)]
pub(super) enum Admin {
    AlterOffsets(BTreeMap<(Uuid, i32), Offset>),
    DeleteOffsets(BTreeSet<Uuid>),
    DeleteGroup,
}

/// The reason for a call.
#[derive(Clone, Debug)]
pub(super) enum Purpose {
    /// No request waits for the call.
    Background,
    AlterOffsets(Ticket),
    /// With the topics that failed before the call.
    DeleteOffsets(Ticket, BTreeMap<Uuid, ShareGroupError>),
    DeleteGroup(Ticket),
}

impl Purpose {
    fn ticket(&self) -> Option<Ticket> {
        match self {
            Purpose::Background => None,
            Purpose::AlterOffsets(ticket)
            | Purpose::DeleteOffsets(ticket, _)
            | Purpose::DeleteGroup(ticket) => Some(*ticket),
        }
    }
}

/// The unfinished work of one group.
#[derive(Clone, Debug, Default)]
pub(super) struct Work {
    /// The purpose of the call that is staged or sent.
    pub call: Option<Purpose>,
    /// The admin requests that wait for the call, each with its deadline.
    pub queue: VecDeque<(Ticket, Admin, Time)>,
    /// The end of the backoff.
    pub retry_at: Time,
    /// Whether a share coordinator has rejected the last state epoch.
    pub is_fenced: bool,
    /// The failures since the last success.
    pub failures: u32,
    /// The last record that was written for the group, until it is known to be in the log.
    pub written: Option<Arc<StatePartitions>>,
}

impl Work {
    /// Delays the next background call. Admin requests do not wait for that.
    pub fn back_off<E>(&mut self, turn: &Turn<'_, E>) {
        let statics = &turn.view.settings.statics;
        let max_ms = statics.integer("group.share.initialize.retry.interval.ms");
        let delay_ms = limits::RETRY_MS << self.failures.min(16);
        self.retry_at = turn.now.mono.after_ms(delay_ms.min(max_ms));
        self.failures = self.failures.saturating_add(1);
    }

    /// Whether the log has accepted the last record. Replay keeps the record's own allocation.
    fn is_written(&self, hard: &Groups, group: &str) -> bool {
        let stored = hard.group(group).and_then(|it| it.share.as_ref());
        let stored = stored.and_then(|it| it.partitions.as_ref());
        let is_stored = |written| stored.is_some_and(|it| Arc::ptr_eq(it, written));
        self.written.as_ref().is_none_or(is_stored)
    }
}

/// The work of all share groups. An idle group has no entry.
#[derive(Clone, Debug, Default)]
pub(super) struct StateCalls {
    groups: BTreeMap<Arc<str>, Work>,
    /// The calls that wait for a commit, and the offset that they wait for once it is known.
    staged: BTreeMap<Arc<str>, (Vec<Request>, Option<Offset>)>,
}

pub(super) fn timer(group: &Arc<str>) -> Timer {
    Timer::Share(ShareTimer::State(Arc::clone(group)))
}

impl StateCalls {
    pub fn work(&mut self, group: &Arc<str>) -> &mut Work {
        self.groups.entry(Arc::clone(group)).or_default()
    }

    /// Checks a group for work in the next turn, when this decision's records have been replayed.
    pub fn wake<E>(&mut self, turn: &mut Turn<'_, E>, group: &Arc<str>) {
        self.work(group);
        turn.continue_next_turn(timer(group));
    }

    /// Forgets a group that has nothing left to do.
    pub fn finish(&mut self, group: &str) {
        self.groups.remove(group);
    }

    /// Whether the group has work, none of which has failed.
    pub fn is_making_progress(&self, group: &str) -> bool {
        self.groups.get(group).is_some_and(|it| it.failures == 0)
    }

    /// Writes the group's partitions.
    pub fn write<E>(&mut self, turn: &mut Turn<'_, E>, group: &Arc<str>, state: StatePartitions) {
        let state = Arc::new(state);
        self.work(group).written = Some(Arc::clone(&state));
        turn.write::<Share>(group, ModernRecord::Extra(Some(state)));
        self.wake(turn, group);
    }

    /// Makes a call once the partitions that this decision has written are committed.
    pub fn stage(&mut self, group: &Arc<str>, requests: Vec<Request>, purpose: Purpose) {
        assert!(!requests.is_empty(), "a call's requests identify its group");
        let earlier = self.work(group).call.replace(purpose);
        assert!(earlier.is_none(), "a share group has one call at a time");
        self.staged.insert(Arc::clone(group), (requests, None));
    }

    /// Abandons the group's staged call if the log has rejected its intent.
    pub fn confirm_write<E: Emit>(&mut self, turn: &mut Turn<'_, E>, group: &Arc<str>) {
        let work = self.work(group);
        let is_written = work.is_written(turn.hard, group);
        work.written = None;
        if is_written {
            return;
        }
        work.back_off(turn);
        let text = format!(
            "share group {}: cannot record its partitions: __consumer_offsets has too few in-sync \
             replicas, or the record exceeds its max.message.bytes",
            quoted(group)
        );
        turn.fx.note(Level::Warn, text);
        if let Some(ticket) = work.call.take().and_then(|it| it.ticket()) {
            let error = ErrorCode::CoordinatorNotAvailable;
            turn.respond(ticket, Response::Refused(error));
        }
        self.staged.remove(group);
    }

    /// Releases the calls whose intents are committed, now that `offset` is.
    pub fn committed(&mut self, hard: &Groups, offset: Offset, calls: &mut Vec<StateCall>) {
        self.staged.retain(|group, (requests, after)| {
            let work = self.groups.get(group);
            let stored = hard.group(group);
            let stored = stored.filter(|_| work.is_some_and(|it| it.is_written(hard, group)));
            let is_due = stored.is_some_and(|it| *after.get_or_insert(it.changed) <= offset);
            if is_due {
                calls.push(StateCall::new(std::mem::take(requests)));
            }
            !is_due
        });
    }

    /// The admin requests that wait for a call.
    pub fn tickets(&self) -> impl Iterator<Item = Ticket> {
        self.groups.values().flat_map(|work| {
            let queued = work.queue.iter().map(|it| it.0);
            queued.chain(work.call.as_ref().and_then(Purpose::ticket))
        })
    }
}
