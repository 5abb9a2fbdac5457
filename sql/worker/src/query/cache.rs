//! Decides when a run saves its state to the local cache, and whether it can trust a saved one.
//!
//! A save follows a commit, so the cache never has uncommitted state. Its stamp names that commit,
//! and the offset of the commit's progress record. A later run restores from that offset, and keeps
//! the result only if the last progress record:
//!
//! - lists the commit. Otherwise the topic was truncated, created again, or is another cluster's.
//! - has the same number of entries. Otherwise compaction removed tombstones that the cache needs.
//! - has skipped no gap since. The entries do not include the offsets, whose tombstones only that
//!   writes, for the partitions of a topic that was created again.

use std::fmt::Display;
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;
use std::time::{Duration, Instant};

use ottla_sql_engine::Dataflow;
use ottla_sql_sink::Commit;
use serde::{Deserialize, Serialize};

use super::progress::{CommitId, Progress};
use super::task::Task;
use crate::disk::DiskStore;
use crate::failure::{Failure, Result};
use crate::log;

/// The least time between two saves that memory does not require.
const SAVE_INTERVAL: Duration = Duration::from_secs(10);
/// A busy query waits this long for each entry that it would save, which takes about a microsecond.
const WAIT_PER_ENTRY: Duration = Duration::from_micros(50);
/// A query that has committed nothing for this long has time for a save.
const IDLE: Duration = Duration::from_secs(1);
/// A larger save would delay the handover of the query for too long.
const MOST_ENTRIES_AT_STOP: usize = 4_000_000;

/// The commit whose state a cache has.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Stamp {
    commit: CommitId,
    /// The generation of the types in the entries.
    generation: usize,
    /// The commit's `Progress::skip_request`.
    #[serde(default)]
    skip_request: Option<i64>,
    /// The offset of the commit's progress record.
    pub offset: i64,
    /// A sink's latest commit, whose record may be before that offset.
    pub files: Option<Vec<u8>>,
}

pub(super) struct Cache {
    store: Arc<DiskStore>,
    query: String,
    generation: usize,
    /// The stamp that the run has started from.
    restored: Option<Stamp>,
    /// The last commit of this run.
    commit: CommitId,
    committed_at: Instant,
    skip_request: Option<i64>,
    files: Option<Vec<u8>>,
    /// The records of the state topic that the cache does not have.
    unsaved: usize,
    /// `None` while the files have no stamp.
    saved_at: Option<Instant>,
    /// After a failed save, only a new run knows what the files have.
    failure: Option<Failure>,
}

impl Cache {
    /// Returns `None` if the query has no state, or the worker has no directory.
    pub fn new(task: &Task, dataflow: &mut Dataflow) -> Option<Cache> {
        let directory = task.worker.state_directory.as_ref()?;
        dataflow.is_stateful().then(|| Cache {
            store: Arc::new(DiskStore::new(directory, task.state_topic())),
            query: task.query.name.clone(),
            generation: task.query.narrower.len(),
            restored: None,
            commit: CommitId {
                run: RandomState::new().hash_one(task.state_topic()),
                number: 0,
            },
            committed_at: Instant::now(),
            skip_request: None,
            files: None,
            unsaved: 0,
            saved_at: Some(Instant::now()),
            failure: None,
        })
    }

    /// Starts a dataflow from the saved state, if there is any, and returns its stamp.
    pub fn attach(&mut self, dataflow: &mut Dataflow, marker: i64) -> Result<Option<Stamp>> {
        self.store.open()?;
        let attached = dataflow.attach(self.store.clone());
        let attached = attached.map_err(|why| match why {
            // That error advises a reset, which a cache never needs.
            ottla_sql_engine::Error::State(detail) => self.reject(detail),
            why => self.reject(why),
        });
        let Some(stamp) = attached? else {
            return Ok(None);
        };
        let stamp = serde_json::from_slice::<Stamp>(&stamp);
        let stamp = stamp.map_err(|_| self.reject("an unfinished restoration wrote it"))?;
        if marker <= stamp.offset {
            return Err(self.reject("it is ahead of the state topic"));
        }
        if stamp.generation != self.generation {
            return Err(self.reject("the query's types have changed"));
        }
        self.restored = Some(stamp.clone());
        Ok(Some(stamp))
    }

    fn reject(&self, why: impl Display) -> Failure {
        self.store.invalidate();
        Failure::transient(why)
    }

    /// Whether the files are of no use. Dropping the cache and its dataflow then deletes them.
    pub fn is_invalid(&self) -> bool {
        self.store.is_invalid()
    }

    /// Follows each restored record of the dataflow.
    pub fn on_restored(&mut self, dataflow: &mut Dataflow) -> Result {
        self.unsaved += 1;
        if dataflow.must_save() {
            self.saved_at = None;
            dataflow.save(&[])?;
        }
        Ok(())
    }

    /// Ends the restoration, and checks its result against the last progress record.
    pub fn verify(
        &mut self,
        dataflow: &Dataflow,
        progress: Option<&mut Progress>,
        files: Option<Vec<u8>>,
    ) -> Result {
        self.files = files;
        let Some(stamp) = &self.restored else {
            return Ok(());
        };
        let commit = stamp.commit;
        let Some(progress) = progress.filter(|it| it.includes(commit)) else {
            return Err(self.reject("the state topic does not list its commit"));
        };
        if progress.entries != Some(dataflow.status().state_entries) {
            return Err(self.reject("compaction has removed tombstones that it needs"));
        }
        if progress.skip_request != stamp.skip_request {
            return Err(self.reject("the query has skipped a gap since it was saved"));
        }
        progress.keep(commit);
        Ok(())
    }

    /// Adds the next commit to the progress record that it writes.
    pub fn on_commit(&mut self, progress: &mut Progress, records: usize, files: Option<&Commit>) {
        self.commit.number += 1;
        self.committed_at = Instant::now();
        self.skip_request = progress.skip_request;
        self.unsaved += records;
        if let Some(files) = files {
            self.files = Some(files.encode());
        }
        progress.keep(self.commit);
    }

    /// Whether a save should follow the last checkpoint.
    pub fn is_due(&self, dataflow: &Dataflow, is_stopping: bool) -> bool {
        if self.commit.number == 0 {
            return false;
        }
        if dataflow.must_save() {
            return true;
        }
        if self.unsaved == 0 || self.failure.is_some() {
            return false;
        }
        let entries = self.unsaved.min(dataflow.status().state_entries);
        if is_stopping {
            return entries <= MOST_ENTRIES_AT_STOP;
        }
        let waited = self.saved_at.map_or(Duration::MAX, |it| it.elapsed());
        let is_idle = IDLE <= self.committed_at.elapsed();
        SAVE_INTERVAL <= waited && (is_idle || WAIT_PER_ENTRY.mul_f64(entries as f64) <= waited)
    }

    /// Saves the state of the last commit, whose progress record is at an offset.
    pub fn save(&mut self, dataflow: &mut Dataflow, offset: i64, is_stopping: bool) -> Result {
        if let Some(failure) = &self.failure {
            return Err(failure.clone());
        }
        if is_stopping {
            self.store.begin_close();
        }
        let stamp = Stamp {
            commit: self.commit,
            generation: self.generation,
            skip_request: self.skip_request,
            offset,
            files: self.files.clone(),
        };
        let stamp = serde_json::to_vec(&stamp).expect("a stamp has no maps");
        let is_required = dataflow.must_save();
        match dataflow.save(&stamp) {
            Err(why) if !is_stopping && (is_required || self.is_invalid()) => Err(why.into()),
            Err(why) => {
                let query = &self.query;
                log::warn(format_args!("query {query} will restart slowly: {why}"));
                self.failure = Some(why.into());
                Ok(())
            }
            Ok(()) => {
                self.unsaved = 0;
                self.saved_at = Some(Instant::now());
                Ok(())
            }
        }
    }

    pub fn disk_bytes(&self) -> u64 {
        self.store.disk_bytes()
    }
}
