//! The memory of one class of requests. `connections` takes a [`Lease`] for a whole frame before it
//! reads more than the frame's start, so partial frames cannot deadlock.
//!
//! - Headroom: a frame takes at most half of the free memory, so stalled frames leave space for
//!   smaller ones.
//! - Order: frames get memory in arrival order while started requests fill the pool. While
//!   unfinished frames fill it, any frame that fits goes first.
//! - Oversized frames: one frame at a time may exceed the limit. It is the one that has waited
//!   longest, so smaller frames cannot pass it forever.

use std::collections::VecDeque;

use ottla_machine::Conn;

use super::request_class::RequestClass;

/// Where a lease's bytes are counted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Account {
    /// In the pool, for a request that has not started.
    Arriving,
    /// In the pool, for a request that has started.
    Started,
    /// Beyond the limit, for the one oversized frame.
    Oversized,
    /// Outside the pool, for the one small request that every connection may have in progress.
    Connection,
}

/// The memory that is charged for one request.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Lease {
    pub class: RequestClass,
    pub account: Account,
    pub bytes: usize,
}

#[derive(Clone, Debug)]
pub(crate) struct RequestPool {
    class: RequestClass,
    limit: usize,
    /// By [`Account`].
    bytes: [usize; 4],
    /// The connections that wait, each with the bytes that it needs.
    waiting: VecDeque<(Conn, usize)>,
    /// Whether a waiting connection may fit that did not at the last attempt.
    has_changed: bool,
}

impl RequestPool {
    pub fn new(class: RequestClass, limit: usize) -> RequestPool {
        RequestPool {
            class,
            limit,
            bytes: [0; 4],
            waiting: VecDeque::new(),
            has_changed: false,
        }
    }

    pub fn limit(&self) -> usize {
        self.limit
    }

    pub fn bytes(&self, account: Account) -> usize {
        self.bytes[account as usize]
    }

    /// The bytes that count against the limit.
    pub fn pooled(&self) -> usize {
        self.bytes(Account::Arriving) + self.bytes(Account::Started)
    }

    /// The bytes of all leases.
    pub fn leased(&self) -> usize {
        self.bytes.iter().sum()
    }

    /// The number of waiting connections.
    pub fn waiting(&self) -> usize {
        self.waiting.len()
    }

    /// Charges bytes regardless of the limit.
    pub fn charge(&mut self, account: Account, bytes: usize) -> Lease {
        self.bytes[account as usize] += bytes;
        Lease {
            class: self.class,
            account,
            bytes,
        }
    }

    pub fn release(&mut self, lease: Lease) {
        self.bytes[lease.account as usize] -= lease.bytes;
        self.has_changed |= lease.account != Account::Connection;
    }

    /// Changes a lease regardless of the limit.
    pub fn change(&mut self, lease: &mut Lease, account: Account, bytes: usize) {
        self.release(*lease);
        *lease = self.charge(account, bytes);
    }

    /// Leases memory for a frame, or queues its connection for [`RequestPool::resume`].
    pub fn acquire(&mut self, conn: Conn, bytes: usize) -> Option<Lease> {
        if self.waiting.is_empty()
            && let Some(lease) = self.try_lease(bytes, true)
        {
            return Some(lease);
        }
        self.waiting.push_back((conn, bytes));
        self.has_changed = true;
        None
    }

    /// Removes a connection from the queue.
    pub fn cancel(&mut self, conn: Conn) {
        self.waiting.retain(|(it, _)| *it != conn);
        self.has_changed = true;
    }

    /// Leases memory to the waiting connections that fit.
    pub fn resume(&mut self) -> Vec<(Conn, Lease)> {
        let mut resumed = Vec::new();
        if !std::mem::take(&mut self.has_changed) {
            return resumed;
        }
        let keeps_order = self.limit / 2 <= self.bytes(Account::Started);
        let mut at = 0;
        while let Some(&(conn, bytes)) = self.waiting.get(at) {
            if let Some(lease) = self.try_lease(bytes, at == 0) {
                self.waiting.remove(at);
                resumed.push((conn, lease));
            } else if keeps_order && bytes <= self.limit / 4 {
                break;
            } else {
                at += 1;
            }
        }
        resumed
    }

    fn try_lease(&mut self, bytes: usize, is_oldest: bool) -> Option<Lease> {
        if bytes <= self.limit.saturating_sub(self.pooled()) / 2 {
            return Some(self.charge(Account::Arriving, bytes));
        }
        let may_exceed = self.bytes(Account::Oversized) == 0 && self.pooled() <= self.limit;
        (may_exceed && is_oldest).then(|| self.charge(Account::Oversized, bytes))
    }
}
