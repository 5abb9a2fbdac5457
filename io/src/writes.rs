//! Collects the writes of one round of a turn, and makes them either on the machine's thread or on
//! a pool of write threads. Each chunk of writes reports its results together.
//!
//! Dropping this waits for the writes in progress and discards the rest, so no file changes after
//! the machine has stopped.

use std::os::fd::OwnedFd;
use std::sync::Arc;

use bytes::Bytes;
use ottla_driver::{CallId, FileCall};
use tokio::time::Instant;

use crate::lanes::{Completion, Completions};
use crate::load::{Load, Offload};
use crate::log_dir::LogDir;
use crate::perform::{CallTarget, perform};
use crate::pool::Pool;

/// The fixed cost of a write, as the number of bytes that take as long to copy.
const CALL_COST: usize = 16 << 10;

/// Writes that cost this much together are handed over under any load.
const LARGE_COST: usize = 256 << 10;

/// A busy thread hands over writes that have this many bytes together.
const BUSY_LEAST_BYTES: usize = 32 << 10;

/// A `Pwritev` call with its file and log directory.
#[derive(Debug)]
pub(crate) struct Write {
    pub(crate) id: CallId,
    pub(crate) call: FileCall,
    pub(crate) file: Arc<OwnedFd>,
    pub(crate) root: Arc<LogDir>,
}

impl Write {
    fn bytes(&self) -> usize {
        match &self.call {
            FileCall::Pwritev { bufs, .. } => bufs.iter().map(Bytes::len).sum(),
            _ => 0,
        }
    }

    fn make(self) -> Completion {
        let target = CallTarget {
            file: Some(&self.file),
            root: &self.root,
            other: &self.root,
        };
        let (done, opened, call_error) = perform(self.call, target);
        Completion {
            id: self.id,
            done,
            opened,
            call_error,
        }
    }
}

#[derive(Debug)]
pub(crate) struct Writes {
    pool: Pool,
    load: Load,
    collected: Vec<Write>,
    completions: Arc<Completions>,
}

impl Writes {
    /// The threads are named `<name><n>`, and report to `completions`.
    pub(crate) fn new(name: String, offload: Offload, completions: Arc<Completions>) -> Writes {
        Writes {
            pool: Pool::new(name, offload.threads),
            load: Load::new(offload),
            collected: Vec::new(),
            completions,
        }
    }

    pub(crate) fn submit(&mut self, write: Write) {
        self.collected.push(write);
    }

    /// Starts the collected writes. If they are not worth a wakeup, makes them now and appends the
    /// results to `into`.
    pub(crate) fn dispatch(&mut self, into: &mut Vec<Completion>) {
        if self.collected.is_empty() {
            return;
        }
        let bytes: usize = self.collected.iter().map(Write::bytes).sum();
        let is_busy = self.load.record(Instant::now(), bytes, BUSY_LEAST_BYTES);
        if !is_busy && bytes + self.collected.len() * CALL_COST < LARGE_COST {
            return into.extend(self.collected.drain(..).map(Write::make));
        }
        let writes = std::mem::take(&mut self.collected);
        let cost = |write: &Write| write.bytes() + CALL_COST;
        self.pool.submit(writes, cost, |chunk| {
            let completions = self.completions.clone();
            Box::new(move || {
                let made: Vec<Completion> = chunk.into_iter().map(Write::make).collect();
                completions.put(made);
            })
        });
    }
}
