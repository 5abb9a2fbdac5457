//! JSON Web Tokens (RFC 7519): validation against a key set, and unsigned tokens for tests.

mod jwks;
mod token;
mod unsigned;
mod validation;

pub use jwks::Jwks;
pub use token::{JwtError, unverified_expiry_ms};
pub use unsigned::unsigned_token;
pub use validation::{JwtSettings, ValidToken};
