//! An LSM tree without a memtable: the dataflow's memory is that, and each write is one sorted run.
//!
//! The tree limits the length of keys. Longer keys with the same first `KEY_BYTES` therefore share
//! an item, whose value lists the rest of each key with its value.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread::JoinHandle;
use std::{fs, io};

use lsm_tree::compaction::Leveled;
use lsm_tree::config::{BlockSizePolicy, PinningPolicy, RestartIntervalPolicy};
use lsm_tree::{
    AbstractTree, AnyIngestion, AnyTree, Cache, Config, DescriptorTable, Error, Guard, Result,
    SeqNo, SequenceNumberCounter,
};

pub(super) const KEY_BYTES: usize = 60_000;
/// Most reads are random, and cost half as much as with blocks of 4 KiB.
const BLOCK_BYTES: u32 = 1024;
/// The runs that start a compaction. Each one slows reads, and each compaction rewrites a level.
const RUNS: u8 = 6;
const OPEN_FILES: usize = 64;
const LEAST_CACHE_BYTES: usize = 256 << 10;

pub(super) struct Tree {
    tree: AnyTree,
    path: PathBuf,
    /// Each run and each compaction takes a number.
    sequence: SequenceNumberCounter,
    compaction: Option<JoinHandle<Result<()>>>,
}

/// The entries of an item of long keys.
type Bucket = BTreeMap<Vec<u8>, Vec<u8>>;

impl Tree {
    /// Opens or creates a tree.
    pub fn open(path: PathBuf, cache_bytes: usize) -> Result<Tree> {
        verify_manifest(&path)?;
        let cache = Cache::with_capacity_bytes(cache_bytes.max(LEAST_CACHE_BYTES) as u64);
        let sequence = SequenceNumberCounter::default();
        // Indexes and filters grow with the entries, so they go through the cache in parts.
        let tree = Config::new(&path, sequence.clone(), SequenceNumberCounter::default())
            .use_cache(Arc::new(cache))
            .use_descriptor_table(Some(Arc::new(DescriptorTable::new(OPEN_FILES))))
            .data_block_size_policy(BlockSizePolicy::all(BLOCK_BYTES))
            .data_block_restart_interval_policy(RestartIntervalPolicy::all(4))
            .index_block_partitioning_policy(PinningPolicy::all(true))
            .filter_block_partitioning_policy(PinningPolicy::all(true))
            .index_block_pinning_policy(PinningPolicy::all(false))
            .filter_block_pinning_policy(PinningPolicy::all(false))
            .open()?;
        sequence.set(tree.get_highest_seqno().map_or(0, |it| it + 1));
        Ok(Tree {
            tree,
            path,
            sequence,
            compaction: None,
        })
    }

    /// The size of the cache is fixed while a tree is open.
    pub fn reopen(&mut self, cache_bytes: usize) -> Result<()> {
        self.await_compaction()?;
        let reopened = Tree::open(self.path.clone(), cache_bytes)?;
        // Without its files, the tree would continue as an empty one.
        if reopened.tree.get_highest_seqno() != self.tree.get_highest_seqno() {
            return Err(io::Error::other("its files were deleted or replaced").into());
        }
        *self = reopened;
        Ok(())
    }

    pub fn disk_bytes(&self) -> u64 {
        self.tree.disk_space()
    }

    pub fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>> {
        match key.split_at_checked(KEY_BYTES) {
            None => Ok(self.tree.get(key, SeqNo::MAX)?.map(|it| it.to_vec())),
            Some((shared, rest)) => Ok(self.bucket(shared)?.remove(rest)),
        }
    }

    fn bucket(&self, shared: &[u8]) -> Result<Bucket> {
        decode(self.tree.get(shared, SeqNo::MAX)?.as_deref().unwrap_or(&[]))
    }

    /// Visits the keys with a prefix from `start` on, while `visit` returns true.
    pub fn scan(
        &self,
        prefix: &[u8],
        start: &[u8],
        mut visit: impl FnMut(&[u8], &[u8]) -> bool,
    ) -> Result<()> {
        let shorten = |key: &[u8]| key[..key.len().min(KEY_BYTES)].to_vec();
        // Without an end, the scan would pass all tombstones up to the next key.
        let (_, end) = lsm_tree::range::prefix_to_range(&shorten(prefix));
        let range = (std::ops::Bound::Included(shorten(start).into()), end);
        for item in self
            .tree
            .range::<lsm_tree::UserKey, _>(range, SeqNo::MAX, None)
        {
            let (key, value) = item.into_inner()?;
            if key.len() < KEY_BYTES {
                if !visit(&key, &value) {
                    return Ok(());
                }
                continue;
            }
            for (rest, value) in decode(&value)? {
                let key = [&key[..], &rest].concat();
                if start <= &key[..] && key.starts_with(prefix) && !visit(&key, &value) {
                    return Ok(());
                }
            }
        }
        Ok(())
    }

    /// Starts a run. It waits for the last compaction, so that runs cannot pile up.
    pub fn write(&mut self) -> Result<Run<'_>> {
        self.await_compaction()?;
        Ok(Run {
            tree: self,
            ingestion: self.tree.ingestion()?,
            bucket: None,
        })
    }

    pub fn start_compaction(&mut self) -> Result<()> {
        let (tree, sequence) = (self.tree.clone(), self.sequence.clone());
        let strategy = Arc::new(Leveled::default().with_l0_threshold(RUNS));
        let compact = move || loop {
            let before = sequence.get();
            tree.compact(strategy.clone(), SeqNo::MAX)?;
            if sequence.get() == before {
                return Ok(());
            }
        };
        let thread = std::thread::Builder::new().name("ottla-sql-cache".into());
        self.compaction = Some(thread.spawn(compact)?);
        Ok(())
    }

    pub fn await_compaction(&mut self) -> Result<()> {
        match self.compaction.take() {
            Some(thread) => thread.join().unwrap_or(Err(Error::Unrecoverable)),
            None => Ok(()),
        }
    }
}

/// Changes in ascending order, which take effect together.
pub(super) struct Run<'a> {
    tree: &'a Tree,
    ingestion: AnyIngestion<'a>,
    /// The item of the last key, if that was long.
    bucket: Option<(Vec<u8>, Bucket)>,
}

impl Run<'_> {
    pub fn put(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<()> {
        if self
            .bucket
            .as_ref()
            .is_some_and(|it| !key.starts_with(&it.0))
        {
            self.end_bucket()?;
        }
        let Some((shared, rest)) = key.split_at_checked(KEY_BYTES) else {
            return match value {
                Some(value) => self.ingestion.write(key, value),
                None => self.ingestion.write_tombstone(key),
            };
        };
        let (_, bucket) = match &mut self.bucket {
            Some(bucket) => bucket,
            none => none.insert((shared.to_vec(), self.tree.bucket(shared)?)),
        };
        match value {
            Some(value) => bucket.insert(rest.to_vec(), value.to_vec()),
            None => bucket.remove(rest),
        };
        Ok(())
    }

    fn end_bucket(&mut self) -> Result<()> {
        match self.bucket.take() {
            None => Ok(()),
            Some((key, bucket)) if bucket.is_empty() => self.ingestion.write_tombstone(key),
            Some((key, bucket)) => self.ingestion.write(key, encode(&bucket)),
        }
    }

    pub fn finish(mut self) -> Result<()> {
        self.end_bucket()?;
        self.ingestion.finish()
    }
}

fn encode(bucket: &Bucket) -> Vec<u8> {
    let mut bytes = Vec::new();
    for part in bucket.iter().flat_map(|(key, value)| [key, value]) {
        bytes.extend_from_slice(&(part.len() as u32).to_be_bytes());
        bytes.extend_from_slice(part);
    }
    bytes
}

fn decode(mut bytes: &[u8]) -> Result<Bucket> {
    let part = |bytes: &mut &[u8]| {
        let length = u32::from_be_bytes(bytes.split_off(..4)?.try_into().ok()?);
        Some(bytes.split_off(..length as usize)?.to_vec())
    };
    let mut bucket = Bucket::new();
    while !bytes.is_empty() {
        let entry = part(&mut bytes).zip(part(&mut bytes));
        bucket.extend([entry.ok_or(Error::InvalidTrailer)?]);
    }
    Ok(bucket)
}

/// The file `current` has the number and the checksum of the manifest, which lists the runs. The
/// library does not compare them, and a wrong order of runs would bring old values back.
fn verify_manifest(path: &Path) -> Result<()> {
    let current = match fs::read(path.join("current")) {
        Err(error) if error.kind() == io::ErrorKind::NotFound && !path.exists() => return Ok(()),
        current => current?,
    };
    let (number, rest) = current.split_first_chunk().ok_or(Error::InvalidTrailer)?;
    let manifest = fs::read(path.join(format!("v{}", u64::from_le_bytes(*number))))?;
    match rest.starts_with(&xxhash_rust::xxh3::xxh3_128(&manifest).to_le_bytes()) {
        true => Ok(()),
        false => Err(io::Error::other("the manifest has a wrong checksum").into()),
    }
}
