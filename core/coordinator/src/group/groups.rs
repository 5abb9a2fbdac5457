//! The groups of one `__consumer_offsets` partition as replicated state: log replay and request
//! dispatch.
//!
//! - G1: hard state comes only from records. A transactional commit takes effect at its marker.
//! - G2: of two commits for one partition, the one written later wins, transactional or not.
//! - G3: a commit creates a classic group, even in an open transaction. The group remains, without
//!   members, after its last commit is removed.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::sync::Arc;

use ottla_machine::{
    Cause, Deadlines, Decision, Emit, Entry, NoJob, Now, Offset, ProducerId, Replicated, Ticket,
};

use super::messages::{Request, Response};
use super::record::Record;
use super::soft::{GroupSoftState, Place};
use super::stored::{self, StoredGroup, Topics};
use super::turn::Turn;
use super::view::{GroupView, Timer};
use super::{classic, consumers, delete, describe, list, offsets};

/// The groups of one partition of `__consumer_offsets`.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Groups {
    groups: BTreeMap<Arc<str>, StoredGroup>,
    /// What open transactions have committed, by producer and group.
    pending: BTreeMap<ProducerId, BTreeMap<Arc<str>, Topics>>,
    /// Where the last record is that left nothing of its group.
    gone: Option<Offset>,
}

impl Groups {
    /// The groups of an empty log.
    pub fn new() -> Groups {
        Groups::default()
    }

    /// All groups, by name.
    pub fn groups(&self) -> &BTreeMap<Arc<str>, StoredGroup> {
        &self.groups
    }

    /// One group.
    pub fn group(&self, group: &str) -> Option<&StoredGroup> {
        self.groups.get(group)
    }

    /// Whether an open transaction has committed an offset of this partition.
    pub fn has_pending(&self, group: &str, topic: &str, partition: i32) -> bool {
        let of_group = self.pending.values().filter_map(|groups| groups.get(group));
        of_group
            .filter_map(|topics| topics.get(topic))
            .any(|partitions| partitions.contains_key(&partition))
    }

    /// Of which partitions it has commits, those of open transactions included.
    pub(super) fn committed_of(&self, group: &str) -> BTreeSet<(Arc<str>, i32)> {
        let stored = self.group(group).map(|stored| &stored.topics);
        let pending = self.pending.values().filter_map(|groups| groups.get(group));
        let topics = stored.into_iter().chain(pending).flatten();
        let places = topics.flat_map(|(topic, partitions)| {
            let partitions = partitions.keys();
            partitions.map(|partition| (Arc::clone(topic), *partition))
        });
        places.collect()
    }

    /// Whether an open transaction has committed an offset of this group.
    pub(super) fn has_open_transaction(&self, group: &str) -> bool {
        self.pending
            .values()
            .any(|groups| groups.contains_key(group))
    }

    pub(super) fn last_gone(&self) -> Option<Offset> {
        self.gone
    }

    fn entry(&mut self, group: &Arc<str>, offset: Offset) -> &mut StoredGroup {
        let stored = self.groups.entry(Arc::clone(group));
        let stored = stored.or_insert_with(|| StoredGroup::new(offset));
        stored.changed = offset;
        stored
    }

    /// G3.
    fn committing(&mut self, group: &Arc<str>, offset: Offset) -> &mut StoredGroup {
        let stored = self.groups.entry(Arc::clone(group));
        stored.or_insert_with(|| StoredGroup {
            is_classic: true,
            ..StoredGroup::new(offset)
        })
    }

    fn apply(&mut self, offset: Offset, producer: Option<ProducerId>, record: &Record) {
        let Some(group) = record.group() else {
            return;
        };
        match record {
            Record::Commit {
                topic,
                partition,
                commit: Some(commit),
                ..
            } => {
                let mut commit = commit.clone();
                commit.at = offset;
                let stored = self.committing(group, offset);
                let Some(producer) = producer else {
                    stored.changed = offset;
                    return stored.put(topic, *partition, commit);
                };
                let groups = self.pending.entry(producer).or_default();
                let topics = groups.entry(Arc::clone(group)).or_default();
                return stored::put(topics, topic, *partition, commit);
            }
            Record::Commit {
                topic, partition, ..
            } => {
                if let Some(stored) = self.groups.get_mut(group) {
                    stored.changed = offset;
                    stored.remove(topic, *partition);
                }
                self.pending.retain(|_, groups| {
                    if let Some(topics) = groups.get_mut(group) {
                        stored::remove(topics, topic, *partition);
                    }
                    groups.retain(|_, topics| !topics.is_empty());
                    !groups.is_empty()
                });
            }
            Record::Group {
                metadata: Some(metadata),
                ..
            } => {
                let stored = self.entry(group, offset);
                stored.is_classic = true;
                stored.metadata = Some(Arc::clone(metadata));
            }
            Record::Group { .. } => {
                if let Some(stored) = self.groups.get_mut(group) {
                    stored.changed = offset;
                    stored.is_classic = false;
                    stored.metadata = None;
                }
            }
            Record::Kept {
                kind,
                about,
                key,
                value,
                ..
            } => {
                if value.is_some() || self.groups.contains_key(group) {
                    let stored = self.entry(group, offset);
                    stored.keep(*kind, *about, key, value.as_ref());
                }
            }
            Record::Unknown => {}
        }
        self.drop_if_gone(group, offset);
    }

    fn drop_if_gone(&mut self, group: &str, offset: Offset) {
        if self.groups.get(group).is_some_and(StoredGroup::is_gone) {
            self.groups.remove(group);
            self.gone = Some(offset);
        }
    }

    fn end_transaction(&mut self, offset: Offset, producer: ProducerId, commit: bool) {
        let groups = self.pending.remove(&producer).unwrap_or_default();
        if !commit {
            return;
        }
        for (group, topics) in groups {
            let stored = self.committing(&group, offset);
            for (topic, partitions) in topics {
                for (partition, commit) in partitions {
                    stored.changed = offset;
                    let newer = stored.commit(&topic, partition).map(|it| it.at);
                    if newer.is_none_or(|at| at < commit.at) {
                        stored.put(&topic, partition, commit);
                    }
                }
            }
        }
    }

    fn on_request<E: Emit>(
        soft: &mut GroupSoftState,
        turn: &mut Turn<'_, E>,
        ticket: Ticket,
        request: Request,
    ) {
        match request {
            Request::Join(join) => classic::join(soft, turn, ticket, *join),
            Request::Sync(sync) => classic::sync(soft, turn, ticket, *sync),
            Request::Heartbeat(identity) => classic::heartbeat(soft, turn, ticket, &identity),
            Request::Leave { group, members } => {
                classic::leave(soft, turn, ticket, &group, &members);
            }
            Request::Commit(commit) => offsets::commit(soft, turn, ticket, *commit),
            Request::FetchOffsets {
                group,
                topics,
                require_stable,
            } => offsets::fetch(turn, ticket, &group, topics, require_stable),
            Request::DeleteOffsets { group, topics } => {
                offsets::delete(soft, turn, ticket, &group, &topics);
            }
            Request::Describe(group) => describe::describe(soft, turn, ticket, &group),
            Request::DescribeConsumers(group) => consumers::describe(turn, ticket, &group),
            Request::List { states, kinds } => list::list(soft, turn, ticket, states, kinds),
            Request::Delete(group) => delete::delete(soft, turn, ticket, &group),
        }
    }
}

impl Replicated for Groups {
    type Request = Request;
    type Response = Response;
    type Record = Record;
    type View = GroupView;
    type Soft = GroupSoftState;
    type Call = Infallible;
    type Timer = Timer;
    type Job = NoJob;

    fn begin(&self, now: Now, view: &GroupView) -> (GroupSoftState, Deadlines<Groups>) {
        let check = view.settings.offsets_retention_check_interval_ms;
        let deadlines = vec![
            (Timer::Revival, Some(now.mono)),
            (Timer::Expiry, Some(now.mono.after_ms(check))),
        ];
        (GroupSoftState::new(view.rng.clone()), deadlines)
    }

    fn decide(
        &self,
        soft: &mut GroupSoftState,
        now: Now,
        view: &GroupView,
        cause: Cause<Groups>,
        fx: &mut impl Emit,
    ) -> Decision<Groups> {
        let mut turn = Turn::new(now, view, self, fx);
        match cause {
            Cause::Request(ticket, request) => Groups::on_request(soft, &mut turn, ticket, request),
            Cause::Expired(Timer::Member(group, member)) => {
                classic::member_expired(soft, &mut turn, &group, &member);
            }
            Cause::Expired(Timer::Join(group)) => classic::join_expired(soft, &mut turn, &group),
            Cause::Expired(Timer::Sync(group)) => classic::sync_expired(soft, &mut turn, &group),
            Cause::Expired(Timer::Expiry) => offsets::expire(soft, &mut turn),
            Cause::Expired(Timer::Deletion) => offsets::forget_deleted(soft, &mut turn),
            Cause::Expired(Timer::Revival) => classic::revive(soft, &mut turn),
            Cause::Expired(Timer::Absent(group)) => delete::forget_members(&mut turn, &group),
            Cause::Expired(Timer::List(ticket)) => list::list_on(soft, &mut turn, ticket),
            // A topic is gone: so are its commits.
            Cause::ViewChanged => {
                soft.forgetting = Place::default();
                turn.go_on(Timer::Deletion);
            }
            Cause::Returned(never) => match never {},
            Cause::Computed(never) => match never {},
        }
        turn.decision
    }

    fn replay(&mut self, offset: Offset, entry: Entry<&Record>) {
        match entry {
            Entry::Record { producer, record } => {
                self.apply(offset, producer.map(|(id, _)| id), record);
            }
            Entry::Marker { producer, commit } => {
                self.end_transaction(offset, producer.0, commit);
            }
        }
    }

    fn committed(&self, _: &mut GroupSoftState, _: Offset, _: &mut Vec<Infallible>) {}

    fn waiting(soft: &GroupSoftState) -> Vec<Ticket> {
        soft.waiting()
    }
}

/// Why a request finds no answer with a group of another kind.
pub(super) fn is_foreign(stored: Option<&StoredGroup>) -> bool {
    stored.is_some_and(|stored| stored.kept.is_some())
}
