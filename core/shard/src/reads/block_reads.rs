//! Reads the blocks of old data that queries need. Each block takes one `Read` and possibly a job
//! that inspects it; then all waiting queries are retried. Blocks stay in the bounded
//! [`ottla_log::Blocks`] cache.
//!
//! | a block is | event | next |
//! |---|---|---|
//! | absent | a query needs it | reading |
//! | reading | read | cached, or being inspected |
//! | being inspected | its timestamps are known | cached |
//! | reading, being inspected | a fault, an invalid batch | absent; waiters get an error |
//!
//! A block is read once for all its waiters.

use std::collections::BTreeMap;

use bytes::Bytes;
use ottla_log::{BlockKey, Blocks, LogJob};
use ottla_machine::{DiskOp, DiskOutput, Fault, File, Switch};

use crate::limits;
use crate::partition::query::PendingQuery;

/// A query that waits for a block.
#[derive(Clone, Debug)]
pub(crate) struct BlockWaiter {
    /// The replica's slot.
    pub slot: u32,
    /// The slot's generation.
    pub generation: u32,
    /// The query.
    pub query: PendingQuery,
}

/// The next step for a block.
#[derive(Clone, Debug)]
pub(crate) enum BlockStep {
    /// The block is already being read.
    Wait,
    /// Read it.
    Read(u64, DiskOp),
    /// Run the job that extracts its timestamps.
    Inspect(u64, LogJob),
    /// Execute these queries again.
    Retry(Vec<BlockWaiter>),
    /// Fail these queries, which need a block of this file.
    Fail(File, Vec<BlockWaiter>, BlockFailure),
}

/// The reason why a block is unavailable.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum BlockFailure {
    /// The disk failed.
    Fault(Fault),
    /// The data is not a valid batch.
    Corrupt(String),
}

/// The cached blocks and the reads in flight.
#[derive(Clone, Debug)]
pub(crate) struct BlockReads {
    cache: Blocks,
    waiters: BTreeMap<BlockKey, Vec<BlockWaiter>>,
    in_flight: BTreeMap<u64, BlockKey>,
}

impl BlockReads {
    pub(crate) fn new(switch: Switch) -> BlockReads {
        BlockReads {
            cache: Blocks::new(limits::BLOCK_BYTES.of(switch)),
            waiters: BTreeMap::new(),
            in_flight: BTreeMap::new(),
        }
    }

    /// The block cache.
    pub fn cache(&self) -> &Blocks {
        &self.cache
    }

    /// Requests a block for a query. `number` identifies the operation, if one is needed.
    pub fn request(&mut self, key: BlockKey, waiter: BlockWaiter, number: u64) -> BlockStep {
        let waiting = self.waiters.entry(key).or_default();
        waiting.push(waiter);
        if waiting.len() > 1 {
            return BlockStep::Wait;
        }
        self.in_flight.insert(number, key);
        let (file, at, len) = Blocks::want(key);
        BlockStep::Read(number, DiskOp::Read { file, at, len })
    }

    /// Handles a completed block read. `number` identifies the job, if one is needed.
    pub fn on_read(
        &mut self,
        of: u64,
        result: Result<DiskOutput, Fault>,
        number: u64,
    ) -> BlockStep {
        let Some(key) = self.in_flight.remove(&of) else {
            return BlockStep::Wait;
        };
        match result {
            Ok(DiskOutput::Read(bytes)) if key.times => {
                self.in_flight.insert(number, key);
                BlockStep::Inspect(number, LogJob::Times(bytes))
            }
            Ok(DiskOutput::Read(bytes)) => self.put(key, bytes),
            Ok(_) => self.fail(key, BlockFailure::Fault(Fault::Broken)),
            Err(fault) => self.fail(key, BlockFailure::Fault(fault)),
        }
    }

    /// Handles the timestamps of a compressed batch.
    pub fn on_times(&mut self, of: u64, result: Result<Bytes, String>) -> BlockStep {
        match (self.in_flight.remove(&of), result) {
            (Some(key), Ok(bytes)) => self.put(key, bytes),
            (Some(key), Err(why)) => self.fail(key, BlockFailure::Corrupt(why)),
            (None, _) => BlockStep::Wait,
        }
    }

    /// A query that waits for the read with this number.
    pub fn waiter_of(&self, number: u64) -> Option<&BlockWaiter> {
        self.waiters.get(self.in_flight.get(&number)?)?.first()
    }

    /// The number of blocks that are being read or inspected.
    pub fn in_flight(&self) -> usize {
        self.in_flight.len()
    }

    /// The size of the cache in bytes.
    pub fn bytes(&self) -> usize {
        self.cache.bytes()
    }

    fn put(&mut self, key: BlockKey, bytes: Bytes) -> BlockStep {
        self.cache.put(key, bytes);
        BlockStep::Retry(self.waiters.remove(&key).unwrap_or_default())
    }

    fn fail(&mut self, key: BlockKey, why: BlockFailure) -> BlockStep {
        BlockStep::Fail(key.file, self.waiters.remove(&key).unwrap_or_default(), why)
    }
}
