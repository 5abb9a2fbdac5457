//! A store in memory that can be taken down, for the embedded broker.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError};

use ottla_machine::{Bucket, ObjectStore, StoreFault, StoreOp, StoreResult};

/// An object store in memory.
#[derive(Debug, Default)]
pub struct MemoryStore {
    bucket: Mutex<Bucket>,
    is_down: AtomicBool,
}

impl MemoryStore {
    /// Starts or ends an outage, in which every operation fails.
    pub fn set_down(&self, is_down: bool) {
        self.is_down.store(is_down, Ordering::Release);
    }
}

impl ObjectStore for MemoryStore {
    fn perform(&self, op: StoreOp) -> StoreResult {
        if self.is_down.load(Ordering::Acquire) {
            return Err(StoreFault::Unknown("an outage was injected".to_owned()));
        }
        let mut bucket = self.bucket.lock().unwrap_or_else(PoisonError::into_inner);
        bucket.apply(op)
    }
}
