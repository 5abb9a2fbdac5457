//! Formats a new directory like `kafka-storage format --standalone` of Kafka 4.3.1: the features in
//! `bootstrap.checkpoint`, the single voter in the 0-0 snapshot, and `meta.properties` last.

use bytes::Bytes;
use ottla_machine::{DirEntry, LeaderEpoch};
use ottla_protocol::Uuid;
use ottla_quorum::{QuorumState, Snapshot, SnapshotId, Voter, VoterEndpoint, VoterSet};

use super::meta_properties::MetaProperties;

/// A file that formatting writes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FreshFile {
    /// Whether it belongs in the metadata log's directory instead of the log directory itself.
    pub in_metadata_dir: bool,
    /// Its name.
    pub name: String,
    /// Its bytes.
    pub bytes: Bytes,
}

/// The files of a fresh directory, in the order in which they must become durable. `records` are
/// the values of the bootstrap records; `now` is wall time in milliseconds. With
/// `catching_up` the node starts without the right to vote.
pub fn fresh_files(
    meta: &MetaProperties,
    endpoint: Option<VoterEndpoint>,
    catching_up: bool,
    records: Vec<Bytes>,
    now: i64,
) -> Vec<FreshFile> {
    let top = |name: &str, bytes: Bytes| FreshFile {
        in_metadata_dir: false,
        name: name.to_owned(),
        bytes,
    };
    let bootstrap = Snapshot {
        voters: VoterSet::default(),
        values: records,
    };
    let zero = endpoint.map(|endpoint| FreshFile {
        in_metadata_dir: true,
        name: SnapshotId::BOOTSTRAP.file_name(),
        bytes: only_voter(meta, endpoint).print(LeaderEpoch(0), now, now),
    });
    let state = catching_up.then(|| FreshFile {
        in_metadata_dir: true,
        name: QuorumState::FILE.to_owned(),
        bytes: QuorumState::of_empty_disk().print().into(),
    });
    let first = top(super::BOOTSTRAP, bootstrap.print(LeaderEpoch(0), now, 0));
    let last = top("meta.properties", Bytes::from(meta.print()));
    std::iter::once(first)
        .chain(zero)
        .chain(state)
        .chain([last])
        .collect()
}

/// Whether an interrupted format may have left this entry in the metadata log's directory.
pub fn is_leftover(entry: &DirEntry) -> bool {
    let name = entry.name.as_str();
    match name.strip_prefix(QuorumState::FILE) {
        Some("") => entry.len == QuorumState::of_empty_disk().print().len() as u64,
        Some(suffix) => suffix == ".tmp",
        None => name.starts_with(&SnapshotId::BOOTSTRAP.file_name()),
    }
}

fn only_voter(meta: &MetaProperties, endpoint: VoterEndpoint) -> Snapshot {
    let voter = Voter {
        id: meta.node_id,
        directory_id: meta.directory_id,
        endpoints: vec![endpoint],
    };
    Snapshot {
        voters: VoterSet {
            voters: vec![voter],
            kraft_version: ottla_quorum::KRAFT_VERSION,
        },
        values: Vec::new(),
    }
}

/// Checks a configured cluster id. Kafka accepts any text, so ids need not be UUIDs, but they have
/// to survive in `meta.properties` without escaping.
pub fn check_cluster_id(id: &str) -> Result<(), String> {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "-_.+/=".contains(c);
    if id.len() <= 255 && id.chars().all(is_plain) {
        return Ok(());
    }
    Err(format!(
        "cluster.id (or CLUSTER_ID) is {id:?}, which is not a valid cluster id: use up to 255 \
         letters, digits and -_.+/=, or unset it to get a random id"
    ))
}

/// A random id as Kafka makes them: never reserved, never starting with `-`.
pub fn random_id(rng: &mut ottla_machine::Rng) -> Uuid {
    Uuid::from_random(rng.next_16())
}
