//! The content of the object store, and the history that the `tiered` oracle needs.

use std::collections::BTreeSet;

use ottla_log::remote::{Manifest, RemoteSegment};
use ottla_machine::{Bucket, StoreOp, StoreResult};

/// The object store of a run.
#[derive(Clone, Debug, Default)]
pub struct StoreTruth {
    /// The objects.
    pub bucket: Bucket,
    /// The directory of the partition that each write of a manifest, or deletion, has concerned.
    pub changes: Vec<String>,
    /// The segment directories that no leader can know of: an object has arrived late, or from a
    /// deposed leader, after the last listing.
    pub unlisted: BTreeSet<String>,
    /// The objects that brokers have written while the store was not mounted.
    pub mount_point: Bucket,
}

/// The first `count` components of a key.
fn ancestor(key: &str, count: usize) -> &str {
    key.match_indices('/')
        .nth(count - 1)
        .map_or(key, |(end, _)| &key[..end])
}

/// Whether a key is that of the store's id.
fn is_id(key: &str) -> bool {
    key.ends_with("/store-id")
}

impl StoreTruth {
    /// Performs an operation. It `is_late` if its caller was told that it has failed.
    pub fn apply(&mut self, op: StoreOp, is_late: bool) -> StoreResult {
        let (partition, segment) = (ancestor(op.key(), 3), ancestor(op.key(), 4));
        match &op {
            _ if is_id(op.key()) => {}
            StoreOp::Put(key, ..) if key != segment => {
                let epoch =
                    RemoteSegment::parse_name(&segment[partition.len() + 1..]).map(|it| it.0);
                if is_late || epoch < self.manifest(partition).map(|it| it.owner) {
                    self.unlisted.insert(segment.to_owned());
                }
            }
            StoreOp::Put(..) | StoreOp::Delete(_) => self.changes.push(partition.to_owned()),
            StoreOp::List(_) => self.unlisted.retain(|it| ancestor(it, 3) != partition),
            StoreOp::Get(_) => {}
        }
        self.bucket.apply(op)
    }

    /// A manifest or segment that was written while the store was not mounted. A broker whose
    /// metadata lags may write an id there, which the controller rejects.
    pub fn misplaced_object(&self) -> Option<&String> {
        self.mount_point.objects.keys().find(|it| !is_id(it))
    }

    /// The manifest in a partition's directory.
    pub fn manifest(&self, dir: &str) -> Option<Manifest> {
        let object = self.bucket.objects.get(&format!("{dir}/manifest"))?;
        Some(Manifest::parse(object).expect("a broker writes valid manifests"))
    }
}
