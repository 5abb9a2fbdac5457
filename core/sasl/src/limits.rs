//! Limits on SASL messages and configuration.

/// The maximum size of a PLAIN or SCRAM message. Real ones have a few hundred bytes.
pub const MAX_PASSWORD_MESSAGE_BYTES: usize = 16 << 10;

/// The maximum size of a bearer token. Tokens that list many groups reach about 16 KiB.
pub const MAX_TOKEN_BYTES: usize = 64 << 10;

/// The maximum size of an OAUTHBEARER message: a token and its extensions.
pub const MAX_OAUTHBEARER_MESSAGE_BYTES: usize = MAX_TOKEN_BYTES + (16 << 10);

/// Kafka's minimum SCRAM iteration count, which is also its default.
pub const MIN_SCRAM_ITERATIONS: u32 = 4096;

/// Kafka's maximum SCRAM iteration count. It bounds the CPU time that a server can demand.
pub const MAX_SCRAM_ITERATIONS: u32 = 16_384;

/// The maximum size of a JWKS document.
pub const MAX_JWKS_BYTES: usize = 1 << 20;

/// The maximum number of keys in a JWKS. Providers publish fewer than 20.
pub const MAX_JWKS_KEYS: usize = 256;

/// The maximum number of keys that are tried for one token. It bounds the CPU time of a token
/// without a key id.
pub const MAX_KEYS_TRIED: usize = 8;

/// The maximum size of a JAAS configuration, enough for about 10,000 PLAIN users.
pub const MAX_JAAS_BYTES: usize = 1 << 20;

/// The maximum number of characters that an error repeats from a peer's input.
pub const MAX_EXCERPT_CHARS: usize = 256;
