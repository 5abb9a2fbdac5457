//! The state that all sessions of a process share.

use std::sync::Arc;

use crate::limits::Limits;
use crate::memory::{Memory, Reservation};

/// The memory pool, the count of push queries and the indexes of tables. Clones share them.
#[derive(Clone)]
pub struct Resources(pub(crate) Arc<Shared>);

pub(crate) struct Shared {
    pub(crate) limits: Limits,
    pub(crate) memory: Memory,
}

impl Resources {
    /// Create one for each process.
    pub fn new(limits: Limits) -> Resources {
        let memory = Memory::new(&limits);
        Resources(Arc::new(Shared { limits, memory }))
    }

    /// The limits.
    pub fn limits(&self) -> &Limits {
        &self.0.limits
    }

    /// An empty reservation for the state of one query.
    pub fn reserve(&self) -> Reservation {
        self.0.memory.reserve()
    }
}
