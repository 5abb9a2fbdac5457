//! The hard state of one `__share_group_state` partition: the result of replaying its log.
//!
//! A share partition needs its last snapshot and the updates after it. The records below the
//! oldest such snapshot are therefore redundant.

use std::collections::BTreeMap;

use ottla_machine::Offset;
use ottla_protocol::Uuid;

use super::key::SharePartitionKey;
use super::record::Record;
use super::state::ShareState;

/// A share partition's state, and its place in the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Stored {
    pub state: ShareState,
    /// The offset of its last snapshot.
    pub snapshot_at: Offset,
    /// The number of updates since then.
    pub updates: usize,
    /// The start offset of that snapshot if it has no batches, like the one of an initialization.
    pub blank_start: Option<Offset>,
}

/// The share partitions of one `__share_group_state` partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ShareStates {
    by_topic: BTreeMap<Uuid, BTreeMap<SharePartitionKey, Stored>>,
    /// Each share partition by the offset of its last snapshot.
    snapshots: BTreeMap<Offset, SharePartitionKey>,
    end: Offset,
}

impl ShareStates {
    /// The state of an empty log.
    pub fn new() -> ShareStates {
        ShareStates::default()
    }

    /// The state of a share partition, if it is initialized.
    pub fn get(&self, key: &SharePartitionKey) -> Option<&ShareState> {
        self.stored(key).map(|it| &it.state)
    }

    /// All share partitions, ordered by topic id.
    pub fn all(&self) -> impl Iterator<Item = (&SharePartitionKey, &ShareState)> {
        let all = self.by_topic.values().flatten();
        all.map(|(key, stored)| (key, &stored.state))
    }

    /// The offset of the first record that a replay needs.
    pub fn first_needed(&self) -> Offset {
        self.snapshots.keys().next().copied().unwrap_or(self.end)
    }

    pub(super) fn stored(&self, key: &SharePartitionKey) -> Option<&Stored> {
        self.by_topic.get(&key.topic_id)?.get(key)
    }

    pub(super) fn snapshots(&self) -> &BTreeMap<Offset, SharePartitionKey> {
        &self.snapshots
    }

    pub(super) fn topics(&self) -> impl Iterator<Item = Uuid> {
        self.by_topic.keys().copied()
    }

    pub(super) fn keys_of(&self, topic_id: Uuid) -> impl Iterator<Item = &SharePartitionKey> {
        let topic = self.by_topic.get(&topic_id);
        topic.into_iter().flat_map(BTreeMap::keys)
    }

    /// The offset after the last record.
    pub(super) fn end(&self) -> Offset {
        self.end
    }

    pub(super) fn skip_to(&mut self, end: Offset) {
        self.end = end;
    }

    pub(super) fn apply(&mut self, offset: Offset, record: &Record) {
        self.end = offset.plus(1);
        match record {
            Record::Snapshot(key, state) => {
                let mut state = state.clone();
                // Kafka initializes a state with leader epoch 0, and keeps fencing older leaders.
                if let Some(old) = self.remove(key) {
                    state.leader_epoch = state.leader_epoch.max(old.state.leader_epoch);
                }
                self.insert(offset, key, state);
            }
            Record::Update(key, update) => {
                let topic = self.by_topic.get_mut(&key.topic_id);
                if let Some(stored) = topic.and_then(|it| it.get_mut(key)) {
                    stored.state = stored.state.updated(update);
                    stored.updates += 1;
                    return;
                }
                // The snapshot was pruned, so a newer one or a tombstone follows. If it was
                // corrupt instead, the updates still tell how far the group has come.
                let empty = ShareState {
                    snapshot_epoch: update.snapshot_epoch,
                    start_offset: Offset(-1),
                    ..ShareState::default()
                };
                self.insert(offset, key, empty.updated(update));
            }
            Record::Tombstone(key) => drop(self.remove(key)),
            Record::Unknown(..) => {}
        }
    }

    fn insert(&mut self, snapshot_at: Offset, key: &SharePartitionKey, state: ShareState) {
        let stored = Stored {
            blank_start: state.batches.is_empty().then_some(state.start_offset),
            state,
            snapshot_at,
            updates: 0,
        };
        let topic = self.by_topic.entry(key.topic_id).or_default();
        topic.insert(key.clone(), stored);
        self.snapshots.insert(snapshot_at, key.clone());
    }

    fn remove(&mut self, key: &SharePartitionKey) -> Option<Stored> {
        let topic = self.by_topic.get_mut(&key.topic_id)?;
        let stored = topic.remove(key)?;
        if topic.is_empty() {
            self.by_topic.remove(&key.topic_id);
        }
        self.snapshots.remove(&stored.snapshot_at);
        Some(stored)
    }
}
