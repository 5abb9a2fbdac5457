//! Fetches OAUTHBEARER's tokens and key sets from an identity provider or a file, and decides when
//! to refresh a token.
//!
//! A fetch blocks the calling thread and makes one attempt. The crate starts no threads and reads
//! no clock for its results: the caller schedules refreshes and retries.
//!
//! - Only the configured server: there are no proxies, and only a key set may redirect, within it.
//! - No secrets in errors: an error contains no credential, query string or response body.
//! - Bounded: every response has a size limit and a timeout. Only the system's resolver limits the
//!   time of a DNS lookup.
#![forbid(unsafe_code)]

mod endpoint;
mod error;
mod fetch;
mod http;
mod refresh;
mod transport;

pub use endpoint::Endpoint;
pub use error::Error;
pub use fetch::{ClientCredentials, Token, fetch_jwks, fetch_token};
pub use http::HttpSettings;
pub use refresh::{RefreshSettings, retry_backoff_ms};

/// The HTTP client, which the Schema Registry's client shares.
pub mod client {
    pub use crate::http::{agent, agent_at, describe, read_limited};
}
