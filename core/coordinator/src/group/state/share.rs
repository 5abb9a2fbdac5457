//! The hard state of a share group.

use std::sync::Arc;

use super::index::MemberIndex;
use super::membership::{Membership, ModernGroup};
use crate::group::record::{ModernRecord, Share, ShareGroupRecord, StatePartitions};

/// A share group.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ShareGroup {
    /// Its members, epochs and assignments.
    pub membership: Membership<Share>,
    /// The partitions for which it has state in the share coordinators.
    pub partitions: Option<Arc<StatePartitions>>,
    /// Members by the topics that they subscribe to.
    pub subscribers: MemberIndex<Arc<str>>,
}

impl ShareGroup {
    /// The topics to which members subscribe, sorted by name.
    pub fn topics(&self) -> impl Iterator<Item = &str> {
        self.subscribers.iter().map(|(topic, _)| &**topic)
    }
}

impl ModernGroup for ShareGroup {
    type Protocol = Share;

    fn apply(&mut self, record: &ShareGroupRecord) {
        match record {
            ModernRecord::Member(id, new) => {
                let [old, new] = [self.membership.members.get(id), new.as_ref()]
                    .map(|it| it.into_iter().flat_map(|it| it.topics.iter().cloned()));
                self.subscribers.replace(id, old, new);
            }
            ModernRecord::Extra(partitions) => self.partitions.clone_from(partitions),
            _ => {}
        }
        self.membership.apply(record);
    }

    fn has_no_records(&self) -> bool {
        self.membership.is_empty() && self.partitions.is_none()
    }

    fn tombstones(&self) -> Vec<ShareGroupRecord> {
        let mut records = self.membership.member_tombstones();
        records.extend([ModernRecord::Extra(None), ModernRecord::Group(None)]);
        records
    }

    fn state_name(&self) -> &'static str {
        match self.membership.members.is_empty() {
            true => "Empty",
            false => "Stable",
        }
    }

    fn is_subscribed(&self, topic: &str) -> bool {
        self.subscribers.contains(topic)
    }
}
