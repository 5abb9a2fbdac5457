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

/// The timeout for connecting, for the ApiVersions response, and for a login
/// (`socket.connection.setup.timeout.ms`).
pub const SETUP_TIMEOUT_MS: i64 = 10_000;

/// The minimum time between two re-authentications of a connection. Kafka rejects faster ones.
pub const MIN_REAUTH_INTERVAL_MS: i64 = 1000;

/// The maximum number of a node's SASL mechanisms that are retained for an error.
pub const MAX_MECHANISMS: usize = 16;

/// The maximum length of a node's login error message that is retained.
pub const MAX_LOGIN_ERROR_CHARS: usize = 1024;
