//! The five kinds of record that consumer, share and streams groups have in common. Kafka calls
//! these groups *modern*.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::sync::Arc;

use ottla_machine::CollectBTree;
use ottla_protocol::Uuid;

/// Partitions by topic id. A topic without partitions has no entry.
pub type Partitions = BTreeMap<Uuid, BTreeSet<i32>>;

/// The record values of one group protocol.
pub trait Protocol: Clone + Debug + PartialEq {
    /// The group's epoch and what it was derived from.
    type Group: Clone + Debug + PartialEq;
    /// What a member has said about itself.
    type Member: Clone + Debug + PartialEq;
    /// What the assignor has given to a member.
    type Target: Clone + Debug + PartialEq;
    /// A member's epoch, and what it holds.
    type Current: Clone + Debug + PartialEq;
    /// The records that only this protocol has.
    type Extra: Clone + Debug + PartialEq;
}

/// A record of a modern group. `None` is a tombstone, and the strings are member ids.
#[derive(Clone, Debug, PartialEq)]
pub enum ModernRecord<P: Protocol> {
    /// The group epoch.
    Group(Option<P::Group>),
    /// A member's metadata.
    Member(Arc<str>, Option<Arc<P::Member>>),
    /// The group epoch for which the target assignment was computed.
    TargetEpoch(Option<TargetEpoch>),
    /// A member's target assignment.
    Target(Arc<str>, Option<Arc<P::Target>>),
    /// A member's current assignment.
    Current(Arc<str>, Option<Arc<P::Current>>),
    /// A record that only this protocol has.
    Extra(P::Extra),
}

/// The epoch of a consumer or share group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct GroupEpoch {
    /// Increases whenever the assignor's input changes.
    pub epoch: i32,
    /// The hash of the subscribed topics' metadata in this epoch.
    pub metadata_hash: i64,
}

/// When a target assignment was computed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TargetEpoch {
    /// The group epoch.
    pub epoch: i32,
    /// The wall time in milliseconds, or 0 if it is unknown.
    pub timestamp: i64,
}

/// A member's progress towards its target assignment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum MemberState {
    /// It holds its whole target.
    #[default]
    Stable,
    /// It must give up partitions or tasks before it gets the next epoch.
    Unrevoked,
    /// It waits for other members to give up a part of its target.
    Unreleased,
    /// A newer release wrote a state that this one does not know.
    Unknown,
}

impl MemberState {
    /// Decodes a state. `first` is the code of `Stable`, which differs between protocols.
    pub(super) fn decode(code: i8, first: i8) -> MemberState {
        match code.wrapping_sub(first) {
            0 => MemberState::Stable,
            1 => MemberState::Unrevoked,
            2 => MemberState::Unreleased,
            _ => MemberState::Unknown,
        }
    }

    pub(super) fn code(self, first: i8) -> i8 {
        match self {
            MemberState::Stable => first,
            MemberState::Unrevoked => first + 1,
            MemberState::Unreleased => first + 2,
            MemberState::Unknown => i8::MAX,
        }
    }
}

/// Collects lists of partitions, and drops the empty ones.
pub(super) fn partitions(topics: impl Iterator<Item = (Uuid, Vec<i32>)>) -> Partitions {
    let topics = topics.filter(|(_, partitions)| !partitions.is_empty());
    topics
        .map(|(topic, partitions)| (topic, partitions.into_iter().collect_btree()))
        .collect_btree()
}

pub(super) fn owned(text: impl AsRef<str>) -> Arc<str> {
    text.as_ref().into()
}

pub(super) fn borrowed(text: &Arc<str>) -> Cow<'_, str> {
    Cow::Borrowed(text)
}
