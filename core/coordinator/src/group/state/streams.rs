//! The hard state of a streams group.

use std::sync::Arc;

use super::membership::{Membership, ModernGroup};
use crate::group::record::{ModernRecord, Streams, StreamsRecord, Topology};

/// A streams group.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct StreamsGroup {
    /// Its members, epochs and assignments.
    pub membership: Membership<Streams>,
    /// The application's topology.
    pub topology: Option<Arc<Topology>>,
}

impl ModernGroup for StreamsGroup {
    type Protocol = Streams;

    fn apply(&mut self, record: &StreamsRecord) {
        if let ModernRecord::Extra(topology) = record {
            self.topology.clone_from(topology);
        }
        self.membership.apply(record);
    }

    fn has_no_records(&self) -> bool {
        self.membership.is_empty() && self.topology.is_none()
    }

    fn tombstones(&self) -> Vec<StreamsRecord> {
        let mut records = self.membership.member_tombstones();
        records.extend([ModernRecord::Group(None), ModernRecord::Extra(None)]);
        records
    }

    fn state_name(&self) -> &'static str {
        match self.membership.members.is_empty() {
            true => "Empty",
            false => "Stable",
        }
    }

    fn is_subscribed(&self, _: &str) -> bool {
        !self.membership.members.is_empty()
    }
}
