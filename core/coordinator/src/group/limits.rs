//! Group coordinator limits and the reason for each.

use ottla_machine::Limit;

/// The timeout of a new member's join, in milliseconds, as in Kafka. The member cannot send
/// heartbeats while it waits, so its failure would go unnoticed.
pub const NEW_MEMBER_MS: i64 = 5 * 60 * 1000;

/// The delay before a record that no client retries is appended again, in milliseconds.
pub const RETRY_MS: i64 = 1_000;

/// Groups restored per slice when a leader term starts.
pub const RESTORED: Limit = Limit::new("groups revived", 256, 1);

/// Groups scanned per slice of one listing. ListGroups starts a listing on each local coordinator.
pub const LISTED: Limit = Limit::new("groups listed in one go", 256, 1);

/// Offsets checked for expiration per slice.
pub const EXPIRY_COMMITS: Limit = Limit::new("commits looked at for expiry", 1024, 1);

/// Groups checked for expiration per slice.
pub const EXPIRY_GROUPS: Limit = Limit::new("groups looked at for expiry", 256, 1);
