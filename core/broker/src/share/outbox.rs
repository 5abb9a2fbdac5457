//! The work that share partitions hand to the shard, the share coordinator and the APIs.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use ottla_coordinator::share::Request;
use ottla_machine::Ticket;
use ottla_shard::{PartitionId, ShardCommand, WatchKey};
use ottla_share::DeadLetter;

use crate::request::waiter::Waiter;

/// Identifies one load of a share partition. Results for an earlier load are dropped.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Handle {
    pub index: u32,
    pub generation: u32,
}

impl Handle {
    /// The number that identifies its calls.
    pub fn id(self) -> u64 {
        u64::from(self.index) << 32 | u64::from(self.generation)
    }

    /// The inverse of [`Handle::id`].
    pub fn from_id(id: u64) -> Handle {
        let (index, generation) = ((id >> 32) as u32, id as u32);
        Handle { index, generation }
    }

    /// The ticket of its reads and offset resets, of which one is in flight at a time.
    pub fn ticket(self) -> Ticket {
        Ticket {
            request: Waiter::Share(self.index).request(),
            generation: self.generation,
            slot: 0,
        }
    }

    /// The ticket of its lookups of the log start offset.
    pub fn log_start_ticket(self) -> Ticket {
        Ticket {
            slot: 1,
            ..self.ticket()
        }
    }

    /// The key of its watch on the log.
    pub fn watch(self) -> WatchKey {
        WatchKey {
            session: Waiter::Share(self.index).request(),
            generation: self.generation,
            slot: 0,
        }
    }
}

/// Queued work.
#[derive(Clone, Debug, Default)]
pub(crate) struct Outbox {
    /// While reads are deferred, the share partitions that need one.
    pub deferred_reads: Option<BTreeSet<Handle>>,
    /// Commands for the shard.
    pub commands: VecDeque<ShardCommand>,
    /// Reads and writes for the share coordinator.
    pub state_calls: VecDeque<(Handle, Request)>,
    /// Dead letters, each with its group and source partition.
    pub dead_letters: VecDeque<(Handle, Arc<str>, PartitionId, DeadLetter)>,
    /// Warnings for the operator.
    pub warnings: Vec<String>,
}

impl Outbox {
    /// Whether nothing is queued.
    pub fn is_empty(&self) -> bool {
        self.commands.is_empty()
            && self.state_calls.is_empty()
            && self.dead_letters.is_empty()
            && self.warnings.is_empty()
    }
}
