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
//! - B2: a block is read once for all its waiters.

use std::collections::BTreeMap;

use bytes::Bytes;
use ottla_log::{BlockKey, Blocks, LogJob};
use ottla_machine::{DiskOp, DiskOutput, Fault, Switch};

use crate::limits;
use crate::question::Asked;

/// Who waits for a block, and in which slot's life the question is at home.
#[derive(Clone, Debug)]
pub(crate) struct Lacking {
    /// The replica's slot.
    pub slot: u32,
    /// The slot's generation.
    pub generation: u32,
    /// The query.
    pub asked: Asked,
}

/// What to do next about a block.
#[derive(Clone, Debug)]
pub(crate) enum Next {
    /// Nothing: it is on its way.
    Wait,
    /// Read it.
    Read(u64, DiskOp),
    /// Look into it.
    Look(u64, LogJob),
    /// These may ask again.
    Retry(Vec<Lacking>),
    /// These cannot be answered.
    Fail(Vec<Lacking>, Failure),
}

/// Why a block will not come.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Failure {
    /// The disk failed.
    Fault(Fault),
    /// What lies there is no batch.
    Damaged(String),
}

/// The blocks held and those on their way.
#[derive(Clone, Debug)]
pub(crate) struct BlockReads {
    held: Blocks,
    lacking: BTreeMap<BlockKey, Vec<Lacking>>,
    coming: BTreeMap<u64, BlockKey>,
}

impl BlockReads {
    pub(crate) fn new(switch: Switch) -> BlockReads {
        BlockReads {
            held: Blocks::new(limits::BLOCK_BYTES.of(switch)),
            lacking: BTreeMap::new(),
            coming: BTreeMap::new(),
        }
    }

    /// The block cache.
    pub fn held(&self) -> &Blocks {
        &self.held
    }

    /// Requests a block for a query. `number` identifies the operation, if one is needed.
    pub fn want(&mut self, key: BlockKey, lacking: Lacking, number: u64) -> Next {
        let waiting = self.lacking.entry(key).or_default();
        waiting.push(lacking);
        if waiting.len() > 1 {
            return Next::Wait; // B2
        }
        self.coming.insert(number, key);
        let (file, at, len) = Blocks::want(key);
        Next::Read(number, DiskOp::Read { file, at, len })
    }

    /// Handles a completed block read. `number` identifies the job, if one is needed.
    pub fn on_read(&mut self, of: u64, result: Result<DiskOutput, Fault>, number: u64) -> Next {
        let Some(key) = self.coming.remove(&of) else {
            return Next::Wait;
        };
        match result {
            Ok(DiskOutput::Read(bytes)) if key.times => {
                self.coming.insert(number, key);
                Next::Look(number, LogJob::Times(bytes))
            }
            Ok(DiskOutput::Read(bytes)) => self.put(key, bytes),
            Ok(_) => self.fail(key, Failure::Fault(Fault::Broken)),
            Err(fault) => self.fail(key, Failure::Fault(fault)),
        }
    }

    /// A packed batch was looked into.
    pub fn on_times(&mut self, of: u64, result: Result<Bytes, String>) -> Next {
        match (self.coming.remove(&of), result) {
            (Some(key), Ok(bytes)) => self.put(key, bytes),
            (Some(key), Err(why)) => self.fail(key, Failure::Damaged(why)),
            (None, _) => Next::Wait,
        }
    }

    /// How many blocks are on their way.
    pub fn coming(&self) -> usize {
        self.coming.len()
    }

    /// Bytes held.
    pub fn bytes(&self) -> usize {
        self.held.bytes()
    }

    fn put(&mut self, key: BlockKey, bytes: Bytes) -> Next {
        self.held.put(key, bytes);
        Next::Retry(self.lacking.remove(&key).unwrap_or_default())
    }

    fn fail(&mut self, key: BlockKey, why: Failure) -> Next {
        Next::Fail(self.lacking.remove(&key).unwrap_or_default(), why)
    }
}
