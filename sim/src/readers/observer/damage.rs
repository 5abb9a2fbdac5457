//! What faults have done to the disks. An oracle may excuse only the files that are listed here,
//! and only until their node has repaired or replaced them.

use bytes::Bytes;
use ottla_machine::NodeId;
use ottla_media::Node;

use crate::environment::storage::{self, Storage};
use crate::ids::Partition;
use crate::readers::on_disk::METADATA_DIR;

/// How much a run still guarantees.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Guarantee {
    /// The faults are within what the nodes tolerate: nothing committed may be lost.
    Full,
    /// Too many disks are lost. The nodes may stop, but must not destroy what is left.
    Preservation,
    /// This action may lose data according to the manual, so the observer has stopped.
    None(&'static str),
}

/// A node whose disk may lack data that it had acknowledged.
#[derive(Clone, Copy, Debug, Default)]
pub struct Loss {
    /// The last process before the loss.
    pub life: u32,
    /// Whether data is really missing. Otherwise the cluster only has to assume so.
    pub of_data: bool,
    /// Whether the controller may elect the node all the same, because its disk claims to have
    /// everything or no other replica is eligible.
    pub is_silent: bool,
    /// If the metadata log is affected, the offset up to which the node must catch up.
    pub of_metadata: Option<i64>,
    /// A replica that is corrupt. The node has to find that out before it leads the partition.
    pub of_replica: Option<Partition>,
    /// Whether only the other replicas can reveal that, because the inventory lags.
    pub is_unlisted: bool,
    /// Whether the replica moreover looks complete, so that it need not wait for the others.
    pub is_traceless: bool,
}

/// A file that a fault has changed or removed.
#[derive(Clone, Debug)]
pub struct DamagedFile {
    /// Its node.
    pub node: NodeId,
    /// Its path in its log directory. The empty path stands for a whole disk.
    pub path: String,
    /// Whether its node has not caught up since the fault.
    pub is_pending: bool,
    /// The file that the fault has left at that path.
    pub inode: Option<Node>,
    /// For a segment or its indexes: the position and value of the first wrong byte.
    wrong_byte: Option<(u64, u8)>,
}

impl DamagedFile {
    /// A disk that was replaced.
    pub fn disk(node: NodeId) -> DamagedFile {
        DamagedFile {
            node,
            path: String::new(),
            is_pending: true,
            inode: None,
            wrong_byte: None,
        }
    }

    /// The files in which a node's disk differs after a fault.
    pub fn between(node: NodeId, before: &Storage, after: &Storage) -> Vec<DamagedFile> {
        let mut paths = before.paths();
        paths.extend(after.paths());
        let changed = paths
            .iter()
            .filter(|(raw, status)| !status.is_dir && content(before, raw) != content(after, raw));
        let files = changed.map(|(raw, _)| DamagedFile {
            node,
            path: storage::split(raw).1.to_owned(),
            is_pending: true,
            inode: after.raw.status(raw).ok().map(|it| it.node),
            wrong_byte: wrong_byte(before, after, raw),
        });
        files.collect()
    }

    /// The directory of its log, or an empty string for a file that concerns all logs.
    pub fn dir(&self) -> &str {
        self.path.split_once('/').map_or("", |(dir, _)| dir)
    }

    /// Whether its node's disk may still have the damage.
    pub fn remains(&self, media: &Storage) -> bool {
        if self.is_pending {
            return true;
        }
        let inode = media.status(&self.path).ok().map(|it| it.node);
        // A node may not have read it yet, or may have written a loaded index again.
        if let Some((inode, (at, wrong))) = inode.zip(self.wrong_byte)
            && media.read(inode, at, 1).is_ok_and(|it| it[..] == [wrong])
        {
            return true;
        }
        if self.path.ends_with(".log") && self.dir() != METADATA_DIR {
            // No repair removes bad bytes below the log start offset.
            return inode.is_some_and(|it| media.flaws.affects(it));
        }
        // A node need not read an old index or snapshot. It writes the shared files again.
        inode == self.inode && (inode.is_some() || !self.dir().is_empty())
    }
}

/// The first byte that a fault has changed in a segment or its indexes, with its position.
fn wrong_byte(before: &Storage, after: &Storage, raw: &str) -> Option<(u64, u8)> {
    let suffixes = [".log", ".index", ".timeindex"];
    suffixes.iter().find(|it| raw.ends_with(*it))?;
    let (right, _) = content(before, raw)?;
    let (wrong, _) = content(after, raw)?;
    let at = (right.iter().zip(&wrong)).position(|(one, other)| one != other)?;
    Some((at as u64, wrong[at]))
}

/// The bytes of a file, and whether its node reads other ones.
fn content(media: &Storage, raw: &str) -> Option<(Bytes, bool)> {
    let file = media.raw.status(raw).ok()?;
    let bytes = media.read(file.node, 0, file.len as usize).ok()?;
    let is_flawed = media.flaws.distort(file.node, 0, bytes.clone()).as_ref() != Some(&bytes);
    Some((bytes, is_flawed))
}
