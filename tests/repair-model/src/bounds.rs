//! The limits of a search. Each feature multiplies the states, so a search combines only a few.

/// The limits of a search. Crashes, fencing and ISR changes have none.
#[derive(Clone, Copy, Debug)]
pub struct Bounds {
    /// The replicas at the start, which are two or three.
    pub replicas: usize,
    /// `min.insync.replicas`.
    pub min_isr: usize,
    /// The records that all leaders append together.
    pub records: u8,
    /// The disk faults, each on any replica.
    pub damages: u8,
    /// The logs that a power loss tears, or `None` for any number.
    pub tears: Option<u8>,
    /// Whether damage includes [`crate::Fault::RollBack`].
    pub has_rollbacks: bool,
    /// Whether a damage may also be the loss of an inventory. Recovery then guesses leader epochs.
    pub loses_inventories: bool,
    /// Whether the only damage is that a log's fault and the loss of its inventory coincide.
    pub has_one_faulty_disk: bool,
    /// Whether a restart may count as unclean. The partition may then elect its last known leader.
    pub has_unclean_restarts: bool,
    /// How long nodes are down.
    pub absences: Absences,
    /// The attempts to fill holes whose results a replica keeps while the other logs change.
    pub searches: u8,
    /// The reassignments, each to any two or three nodes. One may replace another.
    pub reassignments: u8,
    /// Whether an operator may accept a loss at any time, and does so if nothing else helps.
    pub has_operator: bool,
}

/// How long nodes are down.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Absences {
    /// They return before any replica has stored its partners.
    Brief,
    /// The replicas may exclude one of them at a time.
    OneAtATime,
    /// One of them may never return, and the replicas may exclude that one.
    Permanent,
}
