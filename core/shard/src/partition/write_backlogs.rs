//! Keeps the unwritten appends of one log directory from filling the pool of Produce requests.
//!
//! A directory may hold half of the memory that the others leave. The limit cannot depend on
//! whether the disk advances: producers fill the pool faster than a stall can be detected.
//!
//! An append only adds to its directory's total. A scan subtracts the written requests when the
//! total reaches the limit, so writes need no bookkeeping.

use std::collections::{BTreeMap, BTreeSet};

use ottla_machine::{Ticket, Time};
use ottla_metadata::config::StaticConfig;

use crate::limits;
use crate::partition::Partitions;

#[derive(Clone, Debug, Default)]
struct Backlog {
    /// The requests that may be unwritten, each with the memory that it holds.
    requests: Vec<(Ticket, usize)>,
    bytes: usize,
    /// The number of requests that the last scan has left.
    scanned: usize,
    rejects_until: Time,
}

/// The backlogs of a node with more than one log directory.
#[derive(Clone, Debug, Default)]
pub(crate) struct WriteBacklogs {
    pool_bytes: usize,
    by_dir: BTreeMap<usize, Backlog>,
}

impl WriteBacklogs {
    pub fn start(&mut self, config: &StaticConfig) {
        let bytes = usize::try_from(config.integer("queued.max.request.bytes")).ok();
        self.pool_bytes = bytes
            .filter(|it| 0 < *it)
            .unwrap_or(limits::PRODUCE_POOL_BYTES);
    }

    /// Charges an append that pins a buffer of `pins` bytes. Returns `false` to reject it.
    pub fn admit(
        &mut self,
        now: Time,
        dir: usize,
        ticket: Ticket,
        pins: usize,
        partitions: &Partitions,
    ) -> bool {
        let (request, limit) = (request_of(ticket), self.limit(dir));
        let backlog = self.by_dir.entry(dir).or_default();
        if let Some((_, bytes)) = backlog.requests.last_mut().filter(|it| it.0 == request) {
            // The appends of one request share its buffer.
            *bytes += limits::APPEND_OVERHEAD;
            backlog.bytes += limits::APPEND_OVERHEAD;
            return true;
        }
        if now < backlog.rejects_until {
            return false;
        }
        let unscanned = backlog.requests.len() - backlog.scanned;
        let mut is_full = false;
        if limit <= backlog.bytes || limits::BACKLOG_SCAN_REQUESTS <= unscanned {
            self.remove_written(partitions);
            // Without the margin, a nearly full backlog would be scanned for every append.
            is_full = self.limit(dir) / 8 * 7 <= self.by_dir[&dir].bytes;
        }
        let backlog = self.by_dir.entry(dir).or_default();
        if is_full {
            backlog.rejects_until = now.after_ms(limits::BACKLOG_BACKOFF_MS);
            return false;
        }
        let bytes = pins + limits::APPEND_OVERHEAD;
        backlog.requests.push((request, bytes));
        backlog.bytes += bytes;
        true
    }

    fn limit(&self, dir: usize) -> usize {
        let others = self.by_dir.iter().filter(|(it, _)| **it != dir);
        let held = others.map(|(_, it)| it.bytes).sum();
        (self.pool_bytes.saturating_sub(held) / 2).max(limits::MIN_BACKLOG_BYTES)
    }

    fn remove_written(&mut self, partitions: &Partitions) {
        let mut unwritten = BTreeSet::new();
        for (_, partition) in partitions.iter() {
            let tickets = partition.unwritten_appends();
            unwritten.extend(tickets.map(|it| (partition.dir, request_of(it))));
        }
        for (dir, backlog) in &mut self.by_dir {
            let requests = &mut backlog.requests;
            requests.retain(|it| unwritten.contains(&(*dir, it.0)));
            requests.shrink_to_fit();
            backlog.bytes = requests.iter().map(|it| it.1).sum();
            backlog.scanned = requests.len();
        }
    }
}

fn request_of(ticket: Ticket) -> Ticket {
    Ticket { slot: 0, ..ticket }
}
