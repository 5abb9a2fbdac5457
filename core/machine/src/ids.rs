//! Identifier types. Kafka's identifiers, such as [`Offset`] and [`LeaderEpoch`], are newtypes over
//! the integers of the wire protocol. [`Op`], [`File`], [`Conn`] and [`Ticket`] are handles that a
//! machine shares with its driver or owner.
//!
//! - Unique handles: a [`File`], [`Dir`] or [`Conn`] is never reused during the lifetime of a
//!   machine.
//! - Stale completions: the owner of an [`Op`] drops completions that belong to an earlier
//!   generation.

use core::fmt;

macro_rules! number {
    ($(#[$doc:meta])* $name:ident($inner:ty)) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $name(pub $inner);

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, concat!(stringify!($name), "({})"), self.0)
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.fmt(f)
            }
        }
    };
}

number!(
    /// A record's position in its log. Ranges are half-open.
    Offset(i64)
);
number!(
    /// The epoch that identifies one term of a partition's leader.
    LeaderEpoch(i32)
);
number!(
    /// The ID of a node, which is a broker, a controller or both.
    NodeId(i32)
);
number!(
    /// The ID of an idempotent or transactional producer; -1 means none.
    ProducerId(i64)
);

impl Offset {
    /// Returns this offset advanced by `count`.
    pub fn plus(self, count: i64) -> Offset {
        Offset(self.0 + count)
    }
}

impl LeaderEpoch {
    /// Kafka's sentinel for an unknown epoch.
    pub const NONE: LeaderEpoch = LeaderEpoch(-1);
    /// The first epoch of a topic if the simulator imitates an old cluster.
    pub const AGED: LeaderEpoch = LeaderEpoch(i32::MAX - 100_000);
}

/// A connection ID. The driver assigns even IDs to inbound connections, and the machine assigns odd
/// IDs to outbound connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Conn(pub u64);

/// A handle to an open file. It stays valid when the file is renamed or removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct File(pub u64);

impl File {
    /// The part of the machine that allocated this handle, regardless of which part uses it.
    pub fn part(self) -> u16 {
        (self.0 >> PART_SHIFT) as u16
    }
}

/// The bits of a handle from this position up identify the part that allocated it.
const PART_SHIFT: u32 = 48;

/// A handle to a directory. Values below 2^32 are reserved for the log directories, which the
/// driver assigns at startup.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Dir(pub u64);

/// Allocates file and directory handles for one part of a machine. Handles of different parts never
/// collide.
#[derive(Clone, Debug)]
pub struct Names {
    next: u64,
}

impl Names {
    /// Creates the allocator for `part`, which must be at least 1: the handles of part 0 would
    /// collide with those of the log directories.
    pub fn new(part: u16) -> Names {
        assert!(part > 0, "part 0 is reserved for the log directories");
        Names {
            next: u64::from(part) << PART_SHIFT,
        }
    }

    /// Reserves a range of 2^24 handles for one of the part's slots.
    pub fn range(&mut self) -> Names {
        let range = Names { next: self.next };
        self.next += 1 << 24;
        range
    }

    /// Allocates a new file handle.
    pub fn file(&mut self) -> File {
        self.next += 1;
        File(self.next)
    }

    /// Allocates a new directory handle.
    pub fn dir(&mut self) -> Dir {
        self.next += 1;
        Dir(self.next)
    }
}

/// The recipient of a completion: one generation of one slot in one part of the machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Owner {
    /// The part of the machine, such as the broker itself, the shard or the quorum.
    pub part: u16,
    /// The slot within the part, such as a replica or a checkpoint writer.
    pub slot: u32,
    /// The generation of the slot. Completions for an older generation are dropped.
    pub generation: u32,
}

impl Owner {
    /// Returns this owner's operation with the sequence number `seq`.
    pub fn op(self, seq: u64) -> Op {
        Op { owner: self, seq }
    }
}

/// Identifies an outstanding operation. It includes the owner, so that the completion can be routed
/// without a lookup table.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Op {
    /// The recipient of the completion.
    pub owner: Owner,
    /// The sequence number that the owner assigned.
    pub seq: u64,
}

/// Correlates a query between a machine and its owner with a reply that may arrive later. A ticket
/// identifies one slot of a pending request and is independent of any connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ticket {
    /// The index of the pending request.
    pub request: u32,
    /// The generation of that index, which distinguishes the requests that reuse it.
    pub generation: u32,
    /// The slot within the pending request.
    pub slot: u32,
}
