//! Decides which nodes and clocks to trust: whether another broker has failed, whether this one may
//! still serve clients, and what time it is. `peers` sends the queries, and `node` acts on the
//! results.

pub(crate) mod failure_detector;
pub(crate) mod lease;
pub(crate) mod wall_clock;
