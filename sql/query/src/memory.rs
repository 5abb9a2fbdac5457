//! Accounts for the memory of queries: each has its own limit, within that of the process.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use datafusion::error::DataFusionError;
use datafusion::execution::memory_pool::{
    MemoryConsumer, MemoryLimit, MemoryPool, MemoryReservation,
};
use ottla_operations::units;

use crate::error::{Error, ErrorKind, Result};

/// Bytes in use, with the limit that a flag has set.
#[derive(Debug)]
struct Account {
    used: AtomicUsize,
    limit: usize,
}

impl Account {
    fn new(limit: usize) -> Account {
        let used = AtomicUsize::new(0);
        Account { used, limit }
    }

    fn try_add(&self, bytes: usize) -> bool {
        let add = |used: usize| used.checked_add(bytes).filter(|it| *it <= self.limit);
        self.used.try_update(Relaxed, Relaxed, add).is_ok()
    }
}

/// The memory of a process.
#[derive(Debug)]
pub(crate) struct Memory {
    total: Arc<Account>,
    /// The part of `total` that persistent queries use. It has the same limit.
    persistent: Arc<Account>,
    query_limit: usize,
}

impl Memory {
    pub(crate) fn new(query_limit: usize, total_limit: usize) -> Memory {
        Memory {
            total: Arc::new(Account::new(total_limit)),
            persistent: Arc::new(Account::new(total_limit)),
            query_limit,
        }
    }

    /// The pool of one query.
    pub(crate) fn pool(&self) -> Arc<dyn MemoryPool> {
        self.pool_within(&self.total)
    }

    fn pool_within(&self, total: &Arc<Account>) -> Arc<dyn MemoryPool> {
        Arc::new(QueryPool {
            own: Account::new(self.query_limit),
            total: total.clone(),
        })
    }

    pub(crate) fn reserve(&self) -> Reservation {
        Reservation {
            total: MemoryConsumer::new("state").register(&self.pool()),
            persistent: None,
        }
    }

    pub(crate) fn reserve_persistent(&self) -> Reservation {
        let pool = self.pool_within(&self.persistent);
        Reservation {
            persistent: Some(MemoryConsumer::new("state").register(&pool)),
            ..self.reserve()
        }
    }
}

/// The memory of one query's state. Dropping it releases the memory.
#[derive(Debug)]
pub struct Reservation {
    total: MemoryReservation,
    persistent: Option<MemoryReservation>,
}

impl Reservation {
    /// Sets the size. If that exceeds a limit, the error names its flag. For a persistent query,
    /// it is [`ErrorKind::Unavailable`] if interactive statements hold the missing memory.
    pub fn resize(&self, bytes: usize) -> Result {
        let Some(persistent) = &self.persistent else {
            return Ok(self.total.try_resize(bytes)?);
        };
        persistent.try_resize(bytes)?;
        let resized = self.total.try_resize(bytes);
        resized.map_err(|why| Error::new(ErrorKind::Unavailable, Error::from(why)))
    }
}

#[derive(Debug)]
struct QueryPool {
    own: Account,
    total: Arc<Account>,
}

impl fmt::Display for QueryPool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} of {} bytes", self.reserved(), self.own.limit)
    }
}

impl MemoryPool for QueryPool {
    fn name(&self) -> &str {
        "query"
    }

    fn grow(&self, _: &MemoryReservation, bytes: usize) {
        self.own.used.fetch_add(bytes, Relaxed);
        self.total.used.fetch_add(bytes, Relaxed);
    }

    fn shrink(&self, _: &MemoryReservation, bytes: usize) {
        self.own.used.fetch_sub(bytes, Relaxed);
        self.total.used.fetch_sub(bytes, Relaxed);
    }

    fn try_grow(&self, _: &MemoryReservation, bytes: usize) -> Result<(), DataFusionError> {
        let (who, limit, flag) = if !self.own.try_add(bytes) {
            ("the query needs", self.own.limit, "--max-query-memory")
        } else if !self.total.try_add(bytes) {
            self.own.used.fetch_sub(bytes, Relaxed);
            ("all queries need", self.total.limit, "--max-total-memory")
        } else {
            return Ok(());
        };
        let limit = units::bytes(limit as u64);
        Err(DataFusionError::ResourcesExhausted(format!(
            "{who} more than {limit} of memory: raise {flag}, or keep fewer rows or groups"
        )))
    }

    fn reserved(&self) -> usize {
        self.own.used.load(Relaxed)
    }

    fn memory_limit(&self) -> MemoryLimit {
        MemoryLimit::Finite(self.own.limit)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn error_names_the_exceeded_limit_and_reserves_nothing() {
        let memory = Memory::new(100, 150);
        let (first, second) = (memory.reserve(), memory.reserve());
        first.resize(100).unwrap();
        let message = |it: &Reservation, bytes| it.resize(bytes).unwrap_err().message;
        assert!(message(&first, 101).contains("--max-query-memory"));
        assert!(message(&second, 51).contains("--max-total-memory"));
        drop(first);
        second.resize(100).unwrap();
    }
}
