//! What a node believes about a log is true of the files, for partitions and for the metadata log.
//!
//! - Every batch below the flushed offset would survive a power loss, in its segment or in the
//!   journal. One that only the journal protects stays protected until its segment is synced.
//! - The name of a segment with such a batch would survive too. Only a run's first segments are
//!   checked, because that takes a copy of the disk.
//! - The leader epoch cache has the epoch of every batch, and a producer's state its latest batch.
//! - A voter's promise is durable when the voter relies on it.
//!
//! A log is checked from its start whenever it has been opened or repaired. The rules pause while it
//! has a damaged segment, because a corrupt header may describe any bytes.

use std::collections::{BTreeMap, VecDeque};

use ottla_log::Log;
use ottla_machine::{NodeId, Offset, Owner};
use ottla_media::Node;

use crate::history::{Partition, Seen};
use crate::oracle::{Oracle, Scene, Verdict, fired, require};
use crate::readers::journal::JournalCursor;
use crate::readers::observer::{LogCursor, ReplicaState, StoredBatch};
use crate::readers::on_disk::{self, METADATA_DIR};
use crate::script::topology::{MAX_NODES, index};

const NAME: &str = "flushes";
/// The turns of a node between two checks of the batches that only the journal protects.
const JOURNAL_EVERY: u64 = 16;
/// The number of segment names that a run checks.
const NAMES: usize = 8;
/// The file with a voter's promise.
const PROMISE: &str = "ottla-quorum-promise";
const PROMISE_SLOTS_APART: u64 = 4096;

/// See the module documentation.
#[derive(Default)]
pub struct Flushes {
    nodes: [NodeLogs; MAX_NODES],
    checked_names: usize,
}

/// The open logs of one process. The metadata log has no partition.
#[derive(Default)]
struct NodeLogs {
    logs: BTreeMap<Option<Partition>, CheckedLog>,
    turns: u64,
    /// The version of the promise that was seen last.
    promise: Option<u64>,
}

/// How far one opening of a log has been checked.
struct CheckedLog {
    owner: Owner,
    dir: String,
    cursor: LogCursor,
    journal: JournalCursor,
    /// The flushed batches that their segments do not protect yet, oldest first.
    journaled: VecDeque<StoredBatch>,
    /// The segment of the last batch.
    file: Option<Node>,
}

impl Oracle for Flushes {
    fn see(&mut self, scene: &Scene<'_>, seen: &Seen<'_>) -> Verdict {
        if matches!(
            seen,
            Seen::Started { .. } | Seen::Died { .. } | Seen::DiskLost | Seen::MetadataCorrupted
        ) {
            self.nodes[index(scene.node)] = NodeLogs::default();
        }
        Ok(())
    }

    fn settled(&mut self, scene: &Scene<'_>, replicas: &[ReplicaState]) -> Verdict {
        let Some(broker) = scene.broker else {
            return Ok(());
        };
        for state in replicas {
            if let Some(view) = broker.replica(state.partition.id())
                && let Some(replica) = view.replica()
            {
                let dir = || on_disk::dir_name(&view);
                self.check_log(scene, Some(state.partition), replica.log(), dir)?;
            }
        }
        if let Some(quorum) = broker.raft()
            && let Some(log) = quorum.member_log()
        {
            self.check_log(scene, None, log, || METADATA_DIR.to_owned())?;
            self.nodes[index(scene.node)].check_promise(scene, quorum.synced_promise())?;
        }
        let node = &mut self.nodes[index(scene.node)];
        node.turns += 1;
        if node.turns.is_multiple_of(JOURNAL_EVERY) {
            node.check_journaled(scene)?;
        }
        Ok(())
    }
}

impl Flushes {
    /// Checks the batches that a log has flushed since its last check.
    fn check_log(
        &mut self,
        scene: &Scene<'_>,
        key: Option<Partition>,
        log: &Log,
        dir: impl FnOnce() -> String,
    ) -> Verdict {
        let logs = &mut self.nodes[index(scene.node)].logs;
        if logs.get(&key).is_some_and(|it| it.owner != log.owner()) {
            logs.remove(&key);
        }
        let checked = logs.entry(key).or_insert_with(|| CheckedLog {
            owner: log.owner(),
            dir: dir(),
            cursor: LogCursor::default(),
            journal: JournalCursor::default(),
            journaled: VecDeque::new(),
            file: None,
        });
        if scene.observer.awaits_repair(scene.node, &checked.dir) {
            return Ok(());
        }
        let flushed = log.flushed().0;
        checked.cursor.offset = checked.cursor.offset.max(log.local_start().0);
        if flushed <= checked.cursor.offset {
            return Ok(());
        }
        let mut batches = checked.cursor.read(scene.media, &checked.dir, flushed);
        // Recovery keeps a torn batch as a hole until another replica has responded.
        let is_in_hole = |offset| log.holes().any(|it| it.contains(&Offset(offset)));
        batches.retain(|it| !is_in_hole(it.header.base_offset) || it.is_intact(scene.media));
        checked.cursor.offset = checked.cursor.offset.max(flushed);
        check_producers(scene.node, &checked.dir, log, &batches)?;
        let truth = key.and_then(|it| scene.truth(it));
        let deleted_below = truth.map_or(0, |it| it.highest_start);
        for batch in batches {
            let previous = checked.file.replace(batch.file());
            let has_rolled = previous.is_some_and(|it| it != batch.file());
            if has_rolled && self.checked_names < NAMES {
                self.checked_names += 1;
                check_name(scene, &checked.dir, log, &batch)?;
            }
            // Deleted records reappear without their epochs if the inventory is lost.
            let last = batch.header.last_offset();
            if deleted_below <= last || 0 <= log.epoch_at(Offset(last)).0 {
                checked.check_epoch(scene, log, &batch)?;
            }
            checked.check_batch(scene, log, batch)?;
        }
        Ok(())
    }
}

impl NodeLogs {
    fn check_promise(&mut self, scene: &Scene<'_>, version: Option<u64>) -> Verdict {
        let Some(version) = version else {
            return Ok(());
        };
        // An earlier process may have written the first version, and died before its sync.
        if self.promise.replace(version).is_none_or(|it| it == version) {
            return Ok(());
        }
        // A later update of the other slot may have failed.
        let slot = version % 2 * PROMISE_SLOTS_APART;
        let file = scene.media.raw.status(PROMISE);
        require!(
            file.is_ok_and(|it| scene.media.durable(it.node, slot, slot + 1) == Ok(true)),
            "node {} relies on version {version} of its promise, which is not synced",
            scene.node
        )
    }

    /// Checks that the journal has not retired a generation before its segments were synced.
    fn check_journaled(&mut self, scene: &Scene<'_>) -> Verdict {
        for (partition, checked) in &mut self.logs {
            let is_synced = |it: &mut StoredBatch| it.is_synced(scene.media);
            while checked.journaled.pop_front_if(is_synced).is_some() {}
            let Some(batch) = checked.journaled.front() else {
                continue;
            };
            let view = partition.and_then(|it| scene.broker?.replica(it.id()));
            let log = view
                .filter(|it| it.is_open())
                .and_then(|it| it.replica())
                .map(|it| it.log());
            let offset = batch.header.base_offset;
            if !log.is_some_and(|it| it.owner() == checked.owner && it.local_start().0 <= offset) {
                checked.journaled.clear();
            } else if !batch.is_durable(scene.media, &checked.dir, &mut checked.journal) {
                // Compaction replaces a segment with a synced one.
                let current = LogCursor::at(offset).read(scene.media, &checked.dir, offset + 1);
                if current.iter().any(|it| it.file() == batch.file()) {
                    return fired!(
                        "{} on node {}: the flushed batch at offset {offset} has left the journal, but its segment is not synced",
                        checked.dir,
                        scene.node
                    );
                }
                checked.journaled.pop_front();
            }
        }
        Ok(())
    }
}

impl CheckedLog {
    fn check_epoch(&self, scene: &Scene<'_>, log: &Log, batch: &StoredBatch) -> Verdict {
        let dir = &self.dir;
        let node = scene.node;
        let offset = batch.header.last_offset();
        let epoch = batch.header.partition_leader_epoch;
        let cached = log.epoch_at(Offset(offset));
        if cached.0 != epoch {
            return fired!(
                "{dir} on node {node}: offset {offset} has leader epoch {epoch}, but the cache has {cached}"
            );
        }
        Ok(())
    }

    fn check_batch(&mut self, scene: &Scene<'_>, log: &Log, batch: StoredBatch) -> Verdict {
        let dir = &self.dir;
        let node = scene.node;
        let offset = batch.header.last_offset();
        if batch.is_synced(scene.media) {
            return Ok(());
        }
        if !batch.is_durable(scene.media, dir, &mut self.journal) {
            return fired!(
                "{dir} on node {node}: the log is flushed up to offset {}, but a power loss could lose offset {offset}",
                log.flushed()
            );
        }
        self.journaled.push_back(batch);
        Ok(())
    }
}

fn check_name(scene: &Scene<'_>, dir: &str, log: &Log, batch: &StoredBatch) -> Verdict {
    let offset = batch.header.last_offset();
    let Some(base) = log.segment_base(Offset(offset)) else {
        return Ok(());
    };
    require!(
        on_disk::segments(&scene.media.durable_image(), dir).contains_key(&base.0),
        "{dir} on node {}: offset {offset} is flushed, but a power loss could lose the name of segment {base}",
        scene.node
    )
}

/// Compares the state of each producer that has not expired with its latest one of these batches.
fn check_producers(node: NodeId, dir: &str, log: &Log, batches: &[StoredBatch]) -> Verdict {
    let headers = batches.iter().map(|it| &it.header);
    let sequenced = headers.filter(|it| it.has_producer_id() && 0 <= it.base_sequence);
    let latest: BTreeMap<_, _> = sequenced.map(|it| (it.producer_id, it)).collect();
    if latest.is_empty() {
        return Ok(());
    }
    for state in log.producer_entries() {
        let Some(batch) = latest.get(&state.id) else {
            continue;
        };
        let is_later = batch.last_offset() < state.last_offset;
        // A marker of a new epoch clears the batches, and so does expiration before a marker.
        let is_cleared = state.last_offset < 0 && 0 <= state.coordinator_epoch;
        let is_same = state.last_offset == batch.last_offset()
            && state.last_sequence == batch.last_sequence()
            && state.epoch == batch.producer_epoch;
        if !(is_later || is_cleared || is_same) {
            return fired!("{dir} on node {node}: {state:?} lacks the batch {batch:?}");
        }
    }
    Ok(())
}
