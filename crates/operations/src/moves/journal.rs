//! The file that lets a later run clean up after an interrupted one.
//!
//! It holds only what the cluster cannot tell: the throttles from before the first run, and the
//! partitions whose throttles and leaders need attention. There is one file per cluster.
//!
//! Invariants:
//! - A value is on disk before the config that it describes is changed.
//! - One process at a time has the journal, through a lock that ends with the process.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File, TryLockError};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use ottla_client::{Error, ErrorKind, TopicPartition};
use ottla_machine::CollectBTree;
use serde::{Deserialize, Serialize};

use super::layout::{Layout, Move};

/// Leaves space for an extension in a file name of 255 bytes.
const MAX_NAME_BYTES: usize = 240;

/// The leader's and the follower's value of a throttle config. `None` is not set.
pub(super) type Pair = [Option<String>; 2];

#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Entries {
    /// The earlier throttled rates.
    pub brokers: BTreeMap<i32, Pair>,
    /// The earlier lists of throttled replicas.
    pub topics: BTreeMap<String, Pair>,
    /// The partitions of the plans so far.
    pub partitions: BTreeSet<TopicPartition>,
    /// The earlier replicas of the partitions whose moves can be cancelled.
    #[serde(default)]
    pub orders: Vec<(TopicPartition, Vec<i32>)>,
}

impl Entries {
    pub fn remember_orders(&mut self, moves: &[Move]) {
        let ids: BTreeSet<&TopicPartition> = moves.iter().map(|it| &it.id).collect_btree();
        self.orders.retain(|(id, _)| !ids.contains(id));
        let is_cancellable = |it: &&Move| it.added().chain(it.removed()).next().is_some();
        let moves = moves.iter().filter(is_cancellable);
        self.orders
            .extend(moves.map(|it| (it.id.clone(), it.from.clone())));
    }
}

/// The locked state file of one cluster.
pub struct Journal {
    path: PathBuf,
    _lock: File,
    pub(super) entries: Entries,
}

impl Journal {
    /// Opens the cluster's journal in `directory`. Returns `None` if another process has it.
    pub fn open(directory: &Path, cluster_id: &str) -> Result<Option<Journal>, Error> {
        let path = path(directory, cluster_id);
        let lock = fs::create_dir_all(directory)
            .and_then(|()| File::create(path.with_extension("lock")))
            .map_err(|why| unwritable(&path, why))?;
        match lock.try_lock() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => return Ok(None),
            Err(TryLockError::Error(why)) => return Err(unwritable(&path, why)),
        }
        let entries = match fs::read(&path) {
            Err(why) if why.kind() == io::ErrorKind::NotFound => Ok(Entries::default()),
            result => result.and_then(|bytes| Ok(serde_json::from_slice(&bytes)?)),
        };
        let entries = entries.map_err(|why| {
            let message = format!(
                "cannot read {}: {why}; delete it, and run `ottla cluster moves clear-throttles`",
                path.display()
            );
            Error::new(ErrorKind::Broken, message)
        })?;
        Ok(Some(Journal {
            path,
            _lock: lock,
            entries,
        }))
    }

    /// Whether a run has started on this cluster and has not cleaned up yet.
    pub fn exists(directory: &Path, cluster_id: &str) -> bool {
        path(directory, cluster_id).exists()
    }

    /// Whether there is nothing to clean up.
    pub fn is_empty(&self) -> bool {
        self.entries == Entries::default()
    }

    /// Whether it has throttles that can be restored while `layout`'s brokers run.
    pub fn has_throttles(&self, layout: &Layout) -> bool {
        let mut running = layout.running();
        !self.entries.topics.is_empty() || running.any(|id| self.entries.brokers.contains_key(&id))
    }

    /// Replaces the file atomically, or deletes it if there is nothing to clean up.
    pub(super) fn save(&self) -> Result<(), Error> {
        let write = || -> io::Result<()> {
            if !self.is_empty() {
                let temporary = self.path.with_extension("new");
                let mut file = File::create(&temporary)?;
                file.write_all(&serde_json::to_vec(&self.entries)?)?;
                file.sync_all()?;
                fs::rename(temporary, &self.path)?;
            } else if self.path.exists() {
                fs::remove_file(&self.path)?;
            }
            let directory = self.path.parent();
            directory.map_or(Ok(()), |it| File::open(it)?.sync_all())
        };
        write().map_err(|why| unwritable(&self.path, why))
    }
}

fn path(directory: &Path, cluster_id: &str) -> PathBuf {
    let escape = |byte: u8| match byte.is_ascii_alphanumeric() || b"-_".contains(&byte) {
        true => char::from(byte).to_string(),
        false => format!("%{byte:02X}"),
    };
    let mut name = "moves-".to_owned() + &cluster_id.bytes().map(escape).collect::<String>();
    name.truncate(MAX_NAME_BYTES);
    directory.join(name + ".json")
}

fn unwritable(path: &Path, why: io::Error) -> Error {
    let message = format!(
        "cannot write {}: {why}; set XDG_STATE_HOME to a writable directory",
        path.display()
    );
    Error::new(ErrorKind::Broken, message)
}
