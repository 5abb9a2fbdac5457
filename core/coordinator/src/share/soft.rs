//! The share coordinator's state that ends with its leader term.

use std::collections::{BTreeMap, BTreeSet};

use ottla_machine::Offset;
use ottla_protocol::Uuid;

use super::key::SharePartitionKey;

/// The state epoch and the start offset of an initialization.
pub(super) type Initialization = (i32, Offset);

/// The records below `before` are redundant once those below `end` are committed.
#[derive(Clone, Copy, Debug)]
pub(super) struct Redundant {
    pub before: Offset,
    pub end: Offset,
}

/// The share coordinator's soft state.
#[derive(Clone, Debug, Default)]
pub struct ShareSoftState {
    /// The last initialization that this term has appended for each share partition.
    pub(super) initialized: BTreeMap<SharePartitionKey, Initialization>,
    /// The initialization of the previous decision, with the log end offset before it.
    pub(super) initializing: Option<(Offset, SharePartitionKey, Initialization)>,
    /// The topics with state that this term has seen in the metadata.
    pub(super) live_topics: BTreeSet<Uuid>,
    /// The deleted topics whose state remains to be deleted.
    pub(super) deleted_topics: BTreeSet<Uuid>,
    /// The log end offset at the last check for idle share partitions.
    pub(super) checked_end: Offset,
    /// Snapshots below this offset remain to be written again.
    pub(super) rewrite_before: Offset,
    /// The log end offset before the slice of upkeep that scheduled the next one.
    pub(super) slice_start: Offset,
    /// The result of the last check for redundant records.
    pub(super) redundant: Option<Redundant>,
    /// The result of the check before that one, until it is pruned.
    pub(super) prunable: Option<Redundant>,
}

impl ShareSoftState {
    /// Records the previous decision's initialization, unless the log has rejected it.
    pub(super) fn confirm_initialization(&mut self, end: Offset) {
        if let Some((before, key, initialization)) = self.initializing.take()
            && before < end
        {
            self.initialized.insert(key, initialization);
        }
    }
}
