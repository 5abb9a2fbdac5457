//! Channel limits.

/// The maximum response size. Kafka's limit on replica fetch responses is lower, except for a
/// single oversized batch.
pub const ANSWER_BYTES: i32 = 256 << 20;

/// The maximum number of queued and in-flight calls. Further calls fail immediately.
pub const CALLS: usize = 10_000;

/// The backoff after a failure (`reconnect.backoff.ms`). It doubles with each further failure, up
/// to [`MOST_PAUSE_MS`].
pub const PAUSE_MS: i64 = 50;

/// `reconnect.backoff.max.ms`.
pub const MOST_PAUSE_MS: i64 = 1000;

/// The timeout for connecting, and for the ApiVersions response
/// (`socket.connection.setup.timeout.ms`).
pub const SETUP_MS: i64 = 10_000;
