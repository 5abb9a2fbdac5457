//! The client's bounds. `docs/serializers.md` lists them.

use std::time::Duration;

/// The size of a response. A listing of schemas is read in pages that fit.
pub const RESPONSE_BYTES: usize = 64 << 20;
/// The versions in one page of a listing: 100 schemas of the largest size fit into a response.
pub const PAGE_VERSIONS: usize = 100;
/// The versions in a listing, so that a faulty server cannot make it endless.
pub const LISTED_VERSIONS: usize = 1_000_000;
/// The characters of the registry's error message that an error repeats.
pub const MESSAGE_CHARS: usize = 8000;
/// The total size of the schema texts behind the entries of one cache.
pub const CACHE_BYTES: usize = 64 << 20;
/// How long the cache remembers that an id is unknown or unusable. Records that only resemble the
/// wire format would otherwise cause a request each.
pub const FAILURE_TTL: Duration = Duration::from_secs(5);
/// The pause before the first retry. It doubles with each round.
pub const BACKOFF: Duration = Duration::from_millis(100);
/// The longest pause between retries.
pub const MAX_BACKOFF: Duration = Duration::from_secs(2);
/// The longest timeout. The clock cannot represent a deadline that is arbitrarily far away.
pub const MAX_TIMEOUT: Duration = Duration::from_secs(86_400);
