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
#[derive(Clone, Debug)]
pub(crate) struct Memory {
    total: Arc<Account>,
    query_limit: usize,
    /// The number of persistent queries.
    persistent: Arc<AtomicUsize>,
    /// The memory of the persistent queries that are restoring. `total` does not count it, so they
    /// cannot take memory from a running query.
    restoring: Arc<AtomicUsize>,
}

impl Memory {
    pub(crate) fn new(query_limit: usize, total_limit: usize) -> Memory {
        Memory {
            total: Arc::new(Account::new(total_limit)),
            query_limit,
            persistent: Arc::default(),
            restoring: Arc::default(),
        }
    }

    /// The pool of one query.
    pub(crate) fn pool(&self) -> Arc<dyn MemoryPool> {
        Arc::new(QueryPool {
            own: Account::new(self.query_limit),
            total: self.total.clone(),
        })
    }

    pub(crate) fn reserve(&self) -> Reservation {
        Reservation(MemoryConsumer::new("state").register(&self.pool()))
    }

    pub(crate) fn reserve_persistent(&self) -> PersistentReservation {
        self.persistent.fetch_add(1, Relaxed);
        PersistentReservation {
            memory: self.clone(),
            bytes: 0,
            is_restoring: true,
        }
    }
}

/// The memory of one query's state. Dropping it releases the memory.
#[derive(Debug)]
pub struct Reservation(MemoryReservation);

impl Reservation {
    /// Sets the size. If that exceeds a limit, the error names its flag.
    pub fn resize(&self, bytes: usize) -> Result {
        Ok(self.0.try_resize(bytes)?)
    }
}

/// The memory of one run of a persistent query. Dropping it releases the memory.
#[derive(Debug)]
pub struct PersistentReservation {
    memory: Memory,
    bytes: usize,
    is_restoring: bool,
}

impl PersistentReservation {
    /// Sets the size of a query that cannot spill. Exceeding the limit of all queries is
    /// [`ErrorKind::Unavailable`], because the others may end or move to another worker.
    pub fn resize(&mut self, bytes: usize) -> Result {
        let (own_limit, total_limit) = (self.memory.query_limit, self.memory.total.limit);
        if own_limit < bytes {
            return Err(Error::failed(exceeded(Scope::Query, own_limit)));
        }
        if self.bytes < bytes && total_limit < self.others().saturating_add(bytes) {
            let why = exceeded(Scope::Total, total_limit);
            return Err(Error::new(ErrorKind::Unavailable, why));
        }
        self.set(bytes);
        Ok(())
    }

    /// The memory that a query that can spill should stay within. Such queries leave an eighth of
    /// the total free, and give memory up as others need it, down to half of an equal share.
    pub fn allowance(&self) -> usize {
        let shared = self.memory.total.limit / 8 * 7;
        let least = shared / 2 / self.memory.persistent.load(Relaxed);
        let free = shared.saturating_sub(self.others());
        free.max(least).min(self.memory.query_limit)
    }

    /// Sets the size of a query that keeps to its allowance.
    pub fn set(&mut self, bytes: usize) {
        let counter = match self.is_restoring {
            true => &*self.memory.restoring,
            false => &self.memory.total.used,
        };
        // The addition wraps around if the size shrinks.
        counter.fetch_add(bytes.wrapping_sub(self.bytes), Relaxed);
        self.bytes = bytes;
    }

    /// Ends the restoration.
    pub fn start(&mut self) {
        let bytes = self.bytes;
        self.set(0);
        self.is_restoring = false;
        self.set(bytes);
    }

    /// The memory that takes precedence over this query's growth.
    fn others(&self) -> usize {
        let mut used = self.memory.total.used.load(Relaxed);
        if self.is_restoring {
            used += self.memory.restoring.load(Relaxed);
        }
        used.saturating_sub(self.bytes)
    }
}

impl Drop for PersistentReservation {
    fn drop(&mut self) {
        self.set(0);
        self.memory.persistent.fetch_sub(1, Relaxed);
    }
}

enum Scope {
    Query,
    Total,
}

fn exceeded(scope: Scope, limit: usize) -> String {
    let (subject, flag) = match scope {
        Scope::Query => ("the query needs", "--max-query-memory"),
        Scope::Total => ("all queries need", "--max-total-memory"),
    };
    let limit = units::bytes(limit as u64);
    format!("{subject} more than {limit} of memory: raise {flag}, or keep fewer rows or groups")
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
        let why = if !self.own.try_add(bytes) {
            exceeded(Scope::Query, self.own.limit)
        } else if !self.total.try_add(bytes) {
            self.own.used.fetch_sub(bytes, Relaxed);
            exceeded(Scope::Total, self.total.limit)
        } else {
            return Ok(());
        };
        Err(DataFusionError::ResourcesExhausted(why))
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

    #[test]
    fn restoring_query_waits_for_memory_and_takes_none_from_a_running_one() {
        let memory = Memory::new(100, 150);
        let [mut running, mut restoring] = [(); 2].map(|()| memory.reserve_persistent());
        running.start();
        running.resize(60).unwrap();
        restoring.resize(90).unwrap();
        running.resize(100).unwrap();
        assert_eq!(
            restoring.resize(91).unwrap_err().kind,
            ErrorKind::Unavailable
        );
        assert_eq!(running.resize(101).unwrap_err().kind, ErrorKind::Failed);
        drop(running);
        restoring.resize(100).unwrap();
    }

    #[test]
    fn queries_that_can_spill_make_room_for_one_another() {
        let memory = Memory::new(1000, 800);
        let mut first = memory.reserve_persistent();
        first.start();
        first.set(first.allowance());
        let mut second = memory.reserve_persistent();
        second.start();
        second.set(second.allowance());
        assert_eq!((first.allowance(), second.allowance()), (525, 175));
        memory.reserve().resize(1).unwrap_err();
        first.set(first.allowance());
        memory.reserve().resize(100).unwrap();
    }
}
