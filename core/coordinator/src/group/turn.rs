//! The context of one group decision: its inputs and its output so far.

use std::sync::Arc;

use ottla_machine::{Decision, Now, Release, Ticket, Time};

use super::groups::Groups;
use super::messages::{JoinGroupResult, Response, SyncGroupResult};
use super::record::{ClassicGroupMetadata, Logged, ModernRecord, Record};
use super::state::ConsumerGroup;
use super::stored::StoredGroup;
use super::view::{GroupView, Timer};

/// The context of one decision.
pub(super) struct Turn<'a, E> {
    /// The current time.
    pub now: Now,
    /// The external inputs.
    pub view: &'a GroupView,
    /// The hard state before this decision.
    pub hard: &'a Groups,
    /// The output so far.
    pub decision: Decision<Groups>,
    /// The effect sink.
    pub fx: &'a mut E,
}

impl<'a, E> Turn<'a, E> {
    pub fn new(now: Now, view: &'a GroupView, hard: &'a Groups, fx: &'a mut E) -> Turn<'a, E> {
        Turn {
            now,
            view,
            hard,
            decision: Decision::default(),
            fx,
        }
    }

    /// A group's stored state.
    pub fn stored(&self, group: &str) -> Option<&'a StoredGroup> {
        self.hard.group(group)
    }

    /// A consumer group's stored state.
    pub fn consumer_group(&self, group: &str) -> Option<&'a ConsumerGroup> {
        self.stored(group)?.consumer.as_deref()
    }

    /// A classic group's stored metadata.
    pub fn metadata(&self, group: &str) -> Option<&'a ClassicGroupMetadata> {
        self.stored(group)?.metadata.as_deref()
    }

    pub fn append(&mut self, record: Record) {
        self.decision.records.push(record);
    }

    /// Appends a record of a modern group.
    pub fn write<P: Logged>(&mut self, group: &Arc<str>, record: ModernRecord<P>) {
        self.append(P::record(Arc::clone(group), record));
    }

    /// Appends a classic group's metadata.
    pub fn store(&mut self, group: &Arc<str>, metadata: ClassicGroupMetadata) {
        self.append(Record::Group {
            group: Arc::clone(group),
            metadata: Some(Arc::new(metadata)),
        });
    }

    /// Sets a deadline `after_ms` milliseconds from now.
    pub fn schedule(&mut self, timer: Timer, after_ms: i64) {
        self.schedule_at(timer, self.now.mono.after_ms(after_ms));
    }

    /// Continues the work in the next turn. A deadline that is already due would fire in this one.
    pub fn continue_next_turn(&mut self, timer: Timer) {
        self.schedule_at(timer, Time(self.now.mono.0 + 1));
    }

    pub fn schedule_at(&mut self, timer: Timer, at: Time) {
        self.decision.timers.push((timer, Some(at)));
    }

    pub fn cancel(&mut self, timer: Timer) {
        self.decision.timers.push((timer, None));
    }

    /// Responds immediately. The response must not expose uncommitted state.
    pub fn respond(&mut self, ticket: Ticket, response: Response) {
        self.decision.replies.push((ticket, response, Release::Now));
    }

    /// Responds once this decision's records are committed, or all earlier records if it has none.
    pub fn respond_with_records(&mut self, ticket: Ticket, response: Response) {
        self.decision
            .replies
            .push((ticket, response, Release::WithRecords));
    }

    /// Responds once this decision's records are committed, or immediately if it has none.
    pub fn respond_with_own_records(&mut self, ticket: Ticket, response: Response) {
        if self.decision.records.is_empty() {
            self.respond(ticket, response);
        } else {
            self.respond_with_records(ticket, response);
        }
    }

    /// Responds once this decision's records are committed, or the group's last record if it has
    /// none. No response then exposes an epoch or a deletion that a failover could take back.
    pub fn respond_when_committed(&mut self, group: &str, ticket: Ticket, response: Response) {
        if self.decision.records.is_empty() {
            self.respond_after_group(group, ticket, response);
        } else {
            self.respond_with_records(ticket, response);
        }
    }

    /// Responds with a group's stored state once that is committed.
    pub fn respond_after_group(&mut self, group: &str, ticket: Ticket, response: Response) {
        let last = self
            .stored(group)
            .map_or(self.hard.last_removal(), |stored| Some(stored.changed));
        let release = last.map_or(Release::Now, Release::After);
        self.decision.replies.push((ticket, response, release));
    }

    pub fn joined(&mut self, ticket: Ticket, joined: JoinGroupResult) {
        self.respond(ticket, Response::Joined(Box::new(joined)));
    }

    pub fn synced(
        &mut self,
        ticket: Ticket,
        synced: Result<SyncGroupResult, ottla_protocol::ErrorCode>,
    ) {
        self.respond(ticket, Response::Synced(synced));
    }

    /// The wall time to store in a record, in milliseconds.
    pub fn wall(&self) -> i64 {
        self.now.timestamp()
    }
}
