//! The behavior of the object store in a run with tiered storage.

use serde::{Deserialize, Serialize};

use super::{Nanos, Span};

/// The store's latency and faults. Each chance is "one in this many", and zero disables it. The
/// faults end at the horizon.
#[derive(Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
pub struct StoreScript {
    /// The one-way latency.
    pub latency: Span,
    /// An operation fails without an effect.
    pub fails: u64,
    /// An operation takes effect, but its response is lost.
    pub loses_reply: u64,
    /// An operation times out, and takes effect up to seconds later.
    pub lands_late: u64,
    /// The periods in which every operation fails.
    pub outages: Vec<(Nanos, Nanos)>,
    /// A key accepts one write in this time, as on GCS and R2. This rule outlasts the horizon.
    #[serde(default)]
    pub write_interval: Nanos,
    /// A process that first uses an existing store finds an empty mount point for a while.
    #[serde(default)]
    pub unmounted: u64,
}
