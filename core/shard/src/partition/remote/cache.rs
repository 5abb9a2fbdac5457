//! The downloaded chunks and indexes of remote segments, and the downloads in progress.
//!
//! | entry | event | next |
//! |---|---|---|
//! | (none) | a reader needs it | Queued |
//! | (none) | a read-ahead, and nothing is queued | Loading |
//! | Queued | there is memory and a free download | Loading (downloaded, then verified in a job) |
//! | Loading | verified | Ready, and leased |
//! | Loading | missing, corrupt, or the store has failed | Failed, until a backoff ends |
//! | Ready | its lease has ended, and memory is needed or it is idle | (none) |
//!
//! Invariants
//! - Bounded memory: a chunk is charged before its download starts. It waits while the cache is
//!   full, unless it would be the only chunk. Indexes never wait, because a reader needs both.
//! - No thrashing: a chunk is not evicted until it was read to its end or its lease has ended.
//! - Readers share a download, and it continues after their fetches have timed out.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;
use ottla_log::LogJob;
use ottla_log::remote::{ChunkEntry, RemoteJob, RemoteProduct};
use ottla_machine::{Effect, StoreOp, StoreOutput, StoreResult, Time, Timers, sometimes};

use crate::state::operations::OpKind;
use crate::{PartitionId, ShardEffects, limits};

/// A part of the remote segment with this id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Key {
    Index(u64),
    Chunk(u64, usize),
    /// The record timestamps of one batch of a chunk.
    Times(u64, usize, usize),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Source {
    /// An index of this size.
    Index(u32),
    Chunk(ChunkEntry),
    Batch(Bytes),
}

/// An entry that the cache lacks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Wanted {
    pub key: Key,
    pub object: String,
    pub source: Source,
}

impl Wanted {
    fn size(&self) -> usize {
        limits::REMOTE_ENTRY_OVERHEAD
            + match &self.source {
                Source::Index(size) | Source::Chunk(ChunkEntry { size, .. }) => *size as usize,
                Source::Batch(batch) => batch.len(),
            }
    }

    fn is_chunk(&self) -> bool {
        matches!(self.key, Key::Chunk(..))
    }
}

/// The reason why a remote lookup has no result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Miss {
    /// The manifest has not been read.
    Manifest,
    Entry(Box<Wanted>),
    /// The error message names the object.
    Failed(String),
}

#[derive(Clone, Debug)]
enum State {
    Queued,
    Loading,
    Ready(RemoteProduct),
    Failed(String),
}

#[derive(Clone, Debug)]
struct Entry {
    wanted: Wanted,
    state: State,
    charge: usize,
    waiters: BTreeSet<PartitionId>,
    /// The number of chunks to read ahead of this one. It doubles while a reader keeps up.
    depth: usize,
}

/// A download that has ended.
pub(crate) struct Finished {
    /// The partitions whose readers must retry.
    pub waiters: BTreeSet<PartitionId>,
    pub failure: Option<String>,
}

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct CacheSettings {
    pub bytes: usize,
    pub downloads: usize,
    pub backoff_ms: i64,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct RemoteCache {
    pub settings: CacheSettings,
    entries: BTreeMap<Key, Entry>,
    /// Indexes precede chunks.
    queue: VecDeque<Key>,
    loading: BTreeMap<u64, Key>,
    /// The time from which each ready entry may be evicted.
    leases: Timers<Key>,
    /// The time at which each ready or failed entry is removed.
    expiries: Timers<Key>,
    used: usize,
    chunks: usize,
    operations: u64,
    downloaded_bytes: u64,
}

impl RemoteCache {
    pub fn get(
        &self,
        key: Key,
        source: impl FnOnce() -> (String, Source),
    ) -> Result<&RemoteProduct, Miss> {
        match self.entries.get(&key).map(|it| &it.state) {
            Some(State::Ready(product)) => Ok(product),
            Some(State::Failed(why)) => Err(Miss::Failed(why.clone())),
            Some(State::Queued | State::Loading) | None => {
                let (object, source) = source();
                Err(Miss::Entry(Box::new(Wanted {
                    key,
                    object,
                    source,
                })))
            }
        }
    }

    /// The number of chunks to read ahead of this one.
    pub fn depth(&self, key: Key) -> usize {
        self.entries.get(&key).map_or(1, |it| it.depth)
    }

    pub fn used_bytes(&self) -> usize {
        self.used
    }

    pub fn downloaded_bytes(&self) -> u64 {
        self.downloaded_bytes
    }

    /// Loads an entry for a partition's readers. Returns `false` if too many are queued.
    pub fn request(
        &mut self,
        now: Time,
        wanted: Wanted,
        by: PartitionId,
        fx: &mut ShardEffects,
    ) -> bool {
        let key = wanted.key;
        if !self.entries.contains_key(&key) {
            if limits::QUEUED_DOWNLOADS <= self.queue.len() {
                return false;
            }
            match wanted.is_chunk() {
                true => self.queue.push_back(key),
                false => self.queue.push_front(key),
            }
        }
        self.insert(wanted, 1).waiters.insert(by);
        self.start_queued(now, fx);
        true
    }

    /// Loads an entry that a reader will need soon, unless that would delay another reader.
    pub fn read_ahead(&mut self, now: Time, wanted: Wanted, depth: usize, fx: &mut ShardEffects) {
        let key = wanted.key;
        let is_idle = self.queue.is_empty() && self.loading.len() < self.settings.downloads;
        if is_idle && !self.entries.contains_key(&key) && self.make_room(now, wanted.size()) {
            self.insert(wanted, depth);
            self.start(key, fx);
        }
    }

    /// Records a use of an entry. If the reader `is_done` with it, its lease ends.
    pub fn touch(&mut self, now: Time, key: Key, is_done: bool) {
        if self.leases.has(key) {
            let lease_ms = if is_done { 0 } else { limits::REMOTE_LEASE_MS };
            self.leases.set(key, Some(now.after_ms(lease_ms)));
            (self.expiries).set(key, Some(now.after_ms(limits::REMOTE_IDLE_MS)));
        }
    }

    pub fn deadline(&self) -> Option<Time> {
        let is_full = !self.queue.is_empty() && self.loading.len() < self.settings.downloads;
        let lease = self.leases.next().filter(|_| is_full);
        lease.into_iter().chain(self.expiries.next()).min()
    }

    pub fn settle(&mut self, now: Time, fx: &mut ShardEffects) {
        while let Some(key) = self.expiries.due(now) {
            self.remove(key);
        }
        self.start_queued(now, fx);
    }

    /// Handles a downloaded object by verifying it in a job.
    pub fn on_downloaded(
        &mut self,
        now: Time,
        number: u64,
        result: StoreResult,
        fx: &mut ShardEffects,
    ) -> Option<Finished> {
        let key = *self.loading.get(&number)?;
        let why = match result {
            Ok(StoreOutput::Object(object, _)) => {
                self.downloaded_bytes += object.len() as u64;
                let job = match (key, &self.entries[&key].wanted.source) {
                    (_, Source::Chunk(entry)) => RemoteJob::Chunk(object, *entry),
                    (Key::Index(id) | Key::Chunk(id, _) | Key::Times(id, ..), _) => {
                        RemoteJob::Index(object, id)
                    }
                };
                fx.work(OpKind::RemoteRead.owner().op(number), LogJob::Remote(job));
                return None;
            }
            Ok(_) => format!("it is missing; {REMEDY}"),
            Err(fault) => fault.to_string(),
        };
        self.finish(now, number, Err(why))
    }

    pub fn on_verified(
        &mut self,
        now: Time,
        number: u64,
        result: Result<RemoteProduct, String>,
    ) -> Option<Finished> {
        let result = result.map_err(|why| format!("it is corrupt ({why}); {REMEDY}"));
        self.finish(now, number, result)
    }

    fn finish(
        &mut self,
        now: Time,
        number: u64,
        result: Result<RemoteProduct, String>,
    ) -> Option<Finished> {
        let key = self.loading.remove(&number)?;
        let entry = self.entries.get_mut(&key)?;
        let charge = limits::REMOTE_ENTRY_OVERHEAD
            + match &result {
                Ok(RemoteProduct::Chunk(chunk)) => chunk.size(),
                Ok(RemoteProduct::Times(times)) => times.len(),
                // The entries of an index take as much memory as the object.
                Ok(_) => 2 * entry.wanted.size(),
                Err(_) => 0,
            };
        self.used = self.used + charge - std::mem::replace(&mut entry.charge, charge);
        // A batch would keep its chunk in memory.
        entry.wanted.source = Source::Index(0);
        let (waiters, mut failure) = (std::mem::take(&mut entry.waiters), None);
        match result {
            Ok(product) => {
                entry.state = State::Ready(product);
                self.leases.set(key, Some(now));
                self.touch(now, key, false);
            }
            Err(why) => {
                let object = &entry.wanted.object;
                let why = format!("cannot read {object} in the object store: {why}");
                entry.state = State::Failed(failure.insert(why).clone());
                (self.expiries).set(key, Some(now.after_ms(self.settings.backoff_ms)));
            }
        }
        Some(Finished { waiters, failure })
    }

    fn insert(&mut self, wanted: Wanted, depth: usize) -> &mut Entry {
        self.entries.entry(wanted.key).or_insert(Entry {
            wanted,
            state: State::Queued,
            charge: 0,
            waiters: BTreeSet::new(),
            depth,
        })
    }

    fn start_queued(&mut self, now: Time, fx: &mut ShardEffects) {
        while self.loading.len() < self.settings.downloads
            && let Some(&key) = self.queue.front()
        {
            let wanted = &self.entries[&key].wanted;
            let (size, is_chunk) = (wanted.size(), wanted.is_chunk());
            if !self.make_room(now, size) && is_chunk && 0 < self.chunks {
                sometimes!(fx, "a remote read waited for memory");
                return;
            }
            self.queue.pop_front();
            self.start(key, fx);
        }
    }

    fn start(&mut self, key: Key, fx: &mut ShardEffects) {
        let entry = self.entries.get_mut(&key).expect("it was inserted");
        (entry.state, entry.charge) = (State::Loading, entry.wanted.size());
        self.used += entry.charge;
        self.chunks += usize::from(entry.wanted.is_chunk());
        self.operations += 1;
        self.loading.insert(self.operations, key);
        let op = OpKind::RemoteRead.owner().op(self.operations);
        match &entry.wanted.source {
            Source::Batch(batch) => fx.work(op, LogJob::Remote(RemoteJob::Times(batch.clone()))),
            _ => fx.push(Effect::Store(op, StoreOp::Get(entry.wanted.object.clone()))),
        }
    }

    /// Evicts entries until `size` more bytes fit. Returns whether they do.
    fn make_room(&mut self, now: Time, size: usize) -> bool {
        while self.settings.bytes < self.used + size {
            match self.leases.due(now) {
                Some(key) => self.remove(key),
                None => return false,
            }
        }
        true
    }

    fn remove(&mut self, key: Key) {
        self.leases.set(key, None);
        self.expiries.set(key, None);
        if let Some(entry) = self.entries.remove(&key) {
            self.used -= entry.charge;
            self.chunks -= usize::from(entry.wanted.is_chunk());
        }
    }
}

const REMEDY: &str = "restore the object, or delete the records up to the next remote segment \
                      (ottla topic trim)";
