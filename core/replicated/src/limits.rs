//! Limits of the replicated state machine runtime.

/// The maximum number of responses that wait for the high watermark. Further requests are rejected
/// without being processed. Each response belongs to an in-flight request, so the limit is far
/// above the number of connections to a node.
pub const PARKED: usize = 65_536;

/// The maximum number of expired deadlines handled per call. The rest stay due, so that a burst of
/// expirations does not stall the turn.
pub const EXPIRED: usize = 64;
