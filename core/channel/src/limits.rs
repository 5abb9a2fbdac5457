//! Channel limits.

/// The maximum response size. Kafka's limit on replica fetch responses is lower, except for a
/// single oversized batch.
pub const MAX_RESPONSE_BYTES: i32 = 256 << 20;

/// The maximum number of queued and in-flight calls. Further calls fail immediately.
pub const MAX_PENDING_REQUESTS: usize = 10_000;

/// The backoff after a failure (`reconnect.backoff.ms`). It doubles with each further failure, up
/// to [`RECONNECT_BACKOFF_MAX_MS`].
pub const RECONNECT_BACKOFF_MS: i64 = 50;

/// `reconnect.backoff.max.ms`.
pub const RECONNECT_BACKOFF_MAX_MS: i64 = 1000;

/// The timeout for connecting, and for the ApiVersions response
/// (`socket.connection.setup.timeout.ms`).
pub const SETUP_TIMEOUT_MS: i64 = 10_000;
