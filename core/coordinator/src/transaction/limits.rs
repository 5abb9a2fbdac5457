//! Transaction coordinator limits and the reason for each.

use ottla_machine::Limit;

/// How long a request waits for a prepared transaction to complete, in milliseconds. Markers take
/// as long as a flush, and a client retries after CONCURRENT_TRANSACTIONS.
pub const MARKER_WAIT_MS: i64 = 1_000;

/// The delay before a failed append, such as on a full disk, is retried.
pub const RETRY_MS: i64 = 1_000;

/// Transactional ids scanned per slice of one listing.
pub const LISTED: Limit = Limit::new("transactions listed in one go", 256, 1);

/// Transactional ids checked for expiration per slice.
pub const EXPIRY: Limit = Limit::new("transactions looked at for expiry", 1024, 1);
