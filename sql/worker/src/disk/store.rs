//! The store of one run of a query. It has no files until its first write.

use std::sync::{Mutex, MutexGuard, PoisonError};

use ottla_sql_engine::{Error, Put, Result, Store, Visit};

use super::directory::{Claim, FULL, StateDirectory};
use super::tree::Tree;
use crate::log;

pub(crate) struct DiskStore {
    directory: StateDirectory,
    state_topic: String,
    files: Mutex<Files>,
}

#[derive(Default)]
struct Files {
    tree: Option<Tree>,
    claim: Option<Claim>,
    cache_bytes: usize,
    /// Whether dropping the store deletes its files.
    is_invalid: bool,
    is_closing: bool,
}

impl DiskStore {
    pub fn new(directory: &StateDirectory, state_topic: String) -> DiskStore {
        DiskStore {
            directory: directory.clone(),
            state_topic,
            files: Mutex::default(),
        }
    }

    /// Takes the files of an earlier run, if there are any.
    pub fn open(&self) -> Result<()> {
        let files = &mut *self.files();
        let claim = self.directory.find(&self.state_topic);
        files.claim = claim.map_err(|why| self.error(why))?;
        if let Some(claim) = &files.claim {
            let opened = claim.touch().map_err(Into::into);
            let opened = opened.and_then(|()| Tree::open(claim.data(), files.cache_bytes));
            files.tree = Some(opened.map_err(|why| self.failed(files, why))?);
        }
        Ok(())
    }

    /// Marks the files for deletion.
    pub fn invalidate(&self) {
        self.files().is_invalid = true;
    }

    pub fn is_invalid(&self) -> bool {
        self.files().is_invalid
    }

    /// Keeps further writes from starting a compaction, which would delay the end of the run.
    pub fn begin_close(&self) {
        self.files().is_closing = true;
    }

    pub fn disk_bytes(&self) -> u64 {
        self.files().tree.as_ref().map_or(0, Tree::disk_bytes)
    }

    fn files(&self) -> MutexGuard<'_, Files> {
        self.files.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn error(&self, why: impl std::fmt::Display) -> Error {
        let path = self.directory.path().display();
        Error::Store(format!("cannot use the state cache in {path}: {why}"))
    }

    /// A full disk leaves the files as they were. After any other error they cannot be trusted.
    fn failed(&self, files: &mut Files, why: lsm_tree::Error) -> Error {
        match why {
            lsm_tree::Error::Io(why) if FULL.contains(&why.kind()) => self.error(format_args!(
                "{why}; free some space, or choose another --state-dir"
            )),
            lsm_tree::Error::Io(why) => {
                files.is_invalid = true;
                self.error(why)
            }
            why => {
                files.is_invalid = true;
                self.error(format_args!("it is corrupt ({why:?})"))
            }
        }
    }

    /// The outer error is the tree's, and the inner one that of `fill`.
    fn try_write(
        &self,
        files: &mut Files,
        fill: &mut dyn FnMut(&mut Put) -> Result<()>,
    ) -> lsm_tree::Result<Result<()>> {
        let claim = match &mut files.claim {
            Some(claim) => claim,
            none => none.insert(self.directory.create(&self.state_topic)?),
        };
        claim.touch()?;
        let tree = match &mut files.tree {
            Some(tree) => tree,
            none => none.insert(Tree::open(claim.data(), files.cache_bytes)?),
        };
        let mut run = tree.write()?;
        let mut written = Ok(());
        let filled = fill(&mut |key, value| {
            written = run.put(key, value);
            written.as_ref().map_err(|why| self.error(why)).copied()
        });
        written?;
        if filled.is_ok() {
            run.finish()?;
        } else {
            drop(run);
        }
        if !files.is_closing {
            tree.start_compaction()?;
        }
        Ok(filled)
    }

    fn close(&self, files: &mut Files) {
        if let Some(Err(why)) = files.tree.take().map(|mut it| it.await_compaction()) {
            log::warn(self.failed(files, why));
        }
        let closed = match files.claim.take() {
            Some(claim) if files.is_invalid => claim.delete(),
            Some(claim) => claim.touch(),
            None => Ok(()),
        };
        if let Err(why) = closed {
            log::warn(self.error(why));
        }
    }
}

impl Store for DiskStore {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>> {
        let files = &mut *self.files();
        let found = files.tree.as_ref().map_or(Ok(None), |it| it.get(key));
        found.map_err(|why| self.failed(files, why))
    }

    fn scan(&self, prefix: &[u8], start: &[u8], visit: &mut Visit) -> Result<()> {
        let files = &mut *self.files();
        let mut visited = Ok(true);
        if let Some(tree) = &files.tree {
            let scanned = tree.scan(prefix, start, |key, value| {
                visited = visit(key, value);
                matches!(visited, Ok(true))
            });
            scanned.map_err(|why| self.failed(files, why))?;
        }
        visited.map(drop)
    }

    fn write(&self, fill: &mut dyn FnMut(&mut Put) -> Result<()>) -> Result<()> {
        let files = &mut *self.files();
        let is_first = files.tree.is_none();
        self.try_write(files, fill).unwrap_or_else(|why| {
            let error = self.failed(files, why);
            // The dataflow relies on nothing yet, and the files would only fill the disk.
            if is_first {
                files.is_invalid = true;
                self.close(files);
                files.is_invalid = false;
            }
            Err(error)
        })
    }

    fn set_memory(&self, bytes: usize) -> Result<()> {
        let files = &mut *self.files();
        files.cache_bytes = bytes;
        let reopened = files.tree.as_mut().map_or(Ok(()), |it| it.reopen(bytes));
        reopened.map_err(|why| self.failed(files, why))
    }
}

impl Drop for DiskStore {
    fn drop(&mut self) {
        self.close(&mut self.files());
    }
}
