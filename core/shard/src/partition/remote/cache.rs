//! The downloaded chunks and indexes of remote segments, and the downloads in progress.
//!
//! | entry | event | next |
//! |---|---|---|
//! | (none) | a reader needs it | Queued |
//! | (none) | a read-ahead, and nothing is queued | Loading |
//! | Queued | there is memory and a free download | Loading (downloaded, then verified in a job) |
//! | Loading | verified | Ready, and leased |
//! | Loading | missing, corrupt, or the store has failed | Failed, until a backoff ends |
//! | Queued | its readers were woken, and have not asked again | (none) |
//! | Ready | it was read to its end and memory is needed, or it is idle | (none) |
//! | Ready | a reader still needs memory after the entry's lease has ended | (none) |
//!
//! Invariants
//! - Bounded memory: a chunk is charged before its download starts. It waits while the cache is
//!   full, unless it would be the only chunk. Indexes never wait, because a reader needs both.
//! - No thrashing: a lease lasts twice as long as readers pause between fetches, and its end evicts
//!   a chunk only for a reader that is waiting then. A replay of more partitions than the cache has
//!   chunks therefore finishes some chunks before it starts others.
//! - Readers share a download, and it continues after their fetches have timed out.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;
use ottla_log::LogJob;
use ottla_log::remote::{ChunkEntry, RemoteJob, RemoteProduct};
use ottla_machine::{Effect, StoreOp, StoreOutput, StoreResult, Time, Timers, sometimes};

use super::lease::Lease;
use crate::state::operations::OpKind;
use crate::state::throttle::Throttle;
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
    /// Whether a reader has asked for it since the waiters of the queue were last woken.
    is_awaited: bool,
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
    pub quota: Throttle,
    pub lease: Lease,
    /// The last use of each ready entry that a reader has yet to finish.
    leased: Timers<Key>,
    /// The last use of the other ready entries.
    finished: Timers<Key>,
    /// When a reader last asked for an entry that the cache lacks.
    asked_at: Time,
    /// When the queue is next due, apart from the end of a download or of a lease.
    start_at: Option<Time>,
    /// The earliest time at which the waiters of the queue are woken again.
    wake_at: Time,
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

    /// Queues an entry for a partition's readers. Returns `false` if too many are queued. The next
    /// settle starts it, once the other parts of the same fetch have renewed their leases.
    pub fn request(&mut self, now: Time, wanted: Wanted, by: PartitionId) -> bool {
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
        let entry = self.insert(wanted, 1);
        entry.waiters.insert(by);
        entry.is_awaited = true;
        self.asked_at = now;
        self.start_at = Some(now);
        true
    }

    /// Loads an entry that a reader will need soon, unless that would delay another reader.
    pub fn read_ahead(&mut self, now: Time, wanted: Wanted, depth: usize, fx: &mut ShardEffects) {
        let key = wanted.key;
        let is_idle = self.queue.is_empty() && self.loading.len() < self.settings.downloads;
        if self.entries.contains_key(&key) || !is_idle || self.quota.exceeded_until(now).is_some() {
            return;
        }
        if self.evict_finished(wanted.size()) {
            self.insert(wanted, depth);
            self.start(now, key, fx);
        }
    }

    /// Records a use of an entry. If the reader `is_done` with it, its lease ends.
    pub fn touch(&mut self, now: Time, key: Key, is_done: bool) {
        let state = self.entries.get(&key).map(|it| &it.state);
        if let Some(State::Ready(_)) = state {
            self.leased.set(key, (!is_done).then_some(now));
            self.finished.set(key, is_done.then_some(now));
            (self.expiries).set(key, Some(now.after_ms(limits::REMOTE_IDLE_MS)));
            if is_done && !self.queue.is_empty() {
                self.start_at = Some(now);
            }
        }
    }

    /// When the waiters of the queue are woken, so that those that still wait can end a lease.
    fn next_wake(&self) -> Option<Time> {
        let is_full = !self.queue.is_empty() && self.loading.len() < self.settings.downloads;
        let oldest = self.leased.next()?;
        is_full.then(|| self.lease.end(oldest).max(self.wake_at))
    }

    pub fn deadline(&self) -> Option<Time> {
        let deadlines = [self.start_at, self.next_wake(), self.expiries.next()];
        deadlines.into_iter().flatten().min()
    }

    /// Starts the queued downloads. Returns the partitions whose readers must retry.
    pub fn settle(&mut self, now: Time, fx: &mut ShardEffects) -> BTreeSet<PartitionId> {
        while let Some(key) = self.expiries.due(now) {
            self.remove(key);
        }
        self.lease.settle(now);
        self.start_queued(now, fx);
        let mut waiters = BTreeSet::new();
        if self.next_wake().is_none_or(|at| now < at) {
            return waiters;
        }
        self.wake_at = now.after_ms(limits::REMOTE_LEASE_MS);
        for key in std::mem::take(&mut self.queue) {
            let entry = self.entries.get_mut(&key).expect("a queued entry exists");
            waiters.append(&mut entry.waiters);
            match std::mem::take(&mut entry.is_awaited) {
                true => self.queue.push_back(key),
                false => drop(self.entries.remove(&key)),
            }
        }
        waiters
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
                Ok(RemoteProduct::Index(index)) => {
                    size_of_val(&*index.chunks) + size_of_val(&*index.aborted)
                }
                Ok(RemoteProduct::Scanned(..)) | Err(_) => 0,
            };
        self.used = self.used + charge - std::mem::replace(&mut entry.charge, charge);
        // A batch would keep its chunk in memory.
        entry.wanted.source = Source::Index(0);
        let (waiters, mut failure) = (std::mem::take(&mut entry.waiters), None);
        match result {
            Ok(product) => {
                entry.state = State::Ready(product);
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
            is_awaited: false,
            depth,
        })
    }

    fn start_queued(&mut self, now: Time, fx: &mut ShardEffects) {
        self.start_at = None;
        while self.loading.len() < self.settings.downloads
            && let Some(&key) = self.queue.front()
        {
            let wanted = &self.entries[&key].wanted;
            let (size, is_chunk) = (wanted.size(), wanted.is_chunk());
            if is_chunk && let Some(until) = self.quota.exceeded_until(now) {
                self.start_at = Some(until);
                return;
            }
            if !self.make_room(size) && is_chunk && 0 < self.chunks {
                sometimes!(fx, "a remote read waited for memory");
                return;
            }
            self.queue.pop_front();
            self.start(now, key, fx);
        }
    }

    fn start(&mut self, now: Time, key: Key, fx: &mut ShardEffects) {
        let entry = self.entries.get_mut(&key).expect("it was inserted");
        (entry.state, entry.charge) = (State::Loading, entry.wanted.size());
        self.used += entry.charge;
        if entry.wanted.is_chunk() {
            self.chunks += 1;
            self.quota.record(now, entry.charge);
        }
        self.operations += 1;
        self.loading.insert(self.operations, key);
        let op = OpKind::RemoteRead.owner().op(self.operations);
        match &entry.wanted.source {
            Source::Batch(batch) => fx.work(op, LogJob::Remote(RemoteJob::Times(batch.clone()))),
            _ => fx.push(Effect::Store(op, StoreOp::Get(entry.wanted.object.clone()))),
        }
    }

    /// Evicts finished entries until `size` more bytes fit. Returns whether they do.
    fn evict_finished(&mut self, size: usize) -> bool {
        while self.settings.bytes < self.used + size {
            match self.finished.due(Time::NEVER) {
                Some(key) => self.remove(key),
                None => return false,
            }
        }
        true
    }

    /// Like [`RemoteCache::evict_finished`], and also evicts the entries whose lease had ended when
    /// a reader last asked.
    fn make_room(&mut self, size: usize) -> bool {
        while !self.evict_finished(size) {
            let oldest = self.leased.next();
            let ended = oldest.filter(|used_at| self.lease.end(*used_at) <= self.asked_at);
            match ended.and_then(|used_at| self.leased.due(used_at)) {
                Some(key) => self.remove(key),
                None => return false,
            }
        }
        true
    }

    fn remove(&mut self, key: Key) {
        self.leased.set(key, None);
        self.finished.set(key, None);
        self.expiries.set(key, None);
        if let Some(entry) = self.entries.remove(&key) {
            self.used -= entry.charge;
            self.chunks -= usize::from(entry.wanted.is_chunk());
        }
    }
}

const REMEDY: &str = "restore the object, or delete the records up to the next remote segment \
                      (ottla topic trim)";
