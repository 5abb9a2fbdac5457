//! Collects what a node's other files record about its metadata log, as the quorum does at startup.

use std::fs;
use std::path::Path;

use ottla_broker::{MetaProperties, clean_shutdown};
use ottla_log::checkpoint::RECOVERY_POINTS;
use ottla_machine::{LeaderEpoch, Offset};
use ottla_metadata::METADATA_TOPIC;
use ottla_quorum::{EpochOrder, PROMISE_FILE, Promised, QuorumState, SnapshotId};

use crate::data_directory::{METADATA_DIR, newest_snapshot, read_offsets};

/// The facts about a metadata log that come from outside its batches.
#[derive(Clone, Debug)]
pub struct Evidence {
    /// `quorum-state` if it exists, or an error message if it is corrupt.
    pub state: Result<Option<QuorumState>, String>,
    /// Whether that file belongs to a quorum whose voters are configured, not stored in the log.
    pub is_static: bool,
    /// The promise of a controller.
    pub promise: Option<Promised>,
    /// Whether the node was stopped cleanly, so that the entire log was durable.
    pub is_clean: bool,
    /// Whether such a stop has recorded the log end offset, so that it is exactly `durable`.
    pub has_exact_end: bool,
    /// The highest end offset in a snapshot's name.
    pub claimed: Offset,
    /// The offset below which the log was durable.
    pub durable: Offset,
}

impl Evidence {
    /// Reads the log directory `root`. `files` are the names in the metadata log's directory.
    pub fn read(root: &Path, meta: Option<&MetaProperties>, files: &[String]) -> Evidence {
        let state = fs::read(root.join(METADATA_DIR).join(QuorumState::FILE)).ok();
        let state_bytes = state.as_deref().unwrap_or_default();
        let promise = fs::read(root.join(PROMISE_FILE)).ok().zip(meta);
        let promise = promise.and_then(|(bytes, meta)| {
            Promised::parse(bytes.into(), meta.directory_id, state_bytes)
        });
        let is_clean = root.join(clean_shutdown::FILE).exists();
        let key = (METADATA_TOPIC.to_owned(), 0);
        let end = match is_clean {
            true => newest_snapshot(files),
            false => read_offsets(root, RECOVERY_POINTS).get(&key).copied(),
        };
        let snapshots = files.iter().filter_map(|name| SnapshotId::parse(name));
        let mut evidence = Evidence {
            state: state.as_deref().map(QuorumState::parse).transpose(),
            is_static: String::from_utf8_lossy(state_bytes).contains("currentVoters"),
            promise,
            is_clean,
            has_exact_end: is_clean && end.is_some(),
            claimed: snapshots.map(|id| id.end).max().unwrap_or_default(),
            durable: Offset(end.unwrap_or(0)),
        };
        let promised = promise.map_or(Offset(0), |it| it.tail.1);
        let others = promised.max(evidence.claimed).max(evidence.committed());
        evidence.durable = evidence.durable.max(others);
        evidence
    }

    /// A lower bound of the high watermark.
    pub fn committed(&self) -> Offset {
        self.intact_state().map_or(Offset(0), |it| it.committed)
    }

    /// The latest epoch that the node has recorded.
    pub fn latest_epoch(&self) -> Option<LeaderEpoch> {
        let promised = self.promise.map(|it| it.epoch);
        promised.max(self.intact_state().map(|it| it.epoch))
    }

    /// The rule for the epochs of the log's batches.
    pub fn epoch_order(&self) -> EpochOrder {
        // Without a promise, `quorum-state` may be outdated or new.
        let latest = self
            .promise
            .and(self.intact_state())
            .and(self.latest_epoch());
        let tail = self.promise.map(|it| it.tail);
        EpochOrder::new(latest.unwrap_or(LeaderEpoch(i32::MAX)), tail)
    }

    fn intact_state(&self) -> Option<QuorumState> {
        *self.state.as_ref().ok()?
    }
}
