//! Bounds on the time and memory that a file or a setting can consume.

use std::time::Duration;

/// The least time between two checks of a client's files.
pub const RELOAD_INTERVAL: Duration = Duration::from_millis(500);

/// The size of a file, or of all files in a CA directory. A system's CA bundle has about 250 KiB.
pub const STORE_BYTES: u64 = 4 << 20;

/// The iterations of one key derivation. keytool uses 10,000, and OWASP advises up to 1,300,000.
pub const KDF_ITERATIONS: u32 = 2_000_000;

/// The sections of a PKCS#12 file, each of which may need a key derivation. Tools write two.
pub const PKCS12_SECTIONS: usize = 8;

/// The certificates in a keystore. Matching them against the key takes a multiplication each.
pub const KEYSTORE_CERTIFICATES: usize = 1_000;

/// The nesting of BER values with an indefinite length. PKCS#12 needs about ten levels.
pub const BER_DEPTH: usize = 24;

/// The length of `ssl.principal.mapping.rules`.
pub const RULES_BYTES: usize = 64 << 10;

/// The size of one compiled mapping rule.
pub const REGEX_BYTES: usize = 256 << 10;

/// The capturing groups of one mapping rule. Matching needs memory for each, in every state.
pub const REGEX_GROUPS: usize = 32;

/// The length of a name before and after mapping. Kafka's strings have a 16-bit length.
pub const PRINCIPAL_BYTES: usize = 32_767;

/// How far an issuer's clock may be ahead of ours when a fresh certificate is loaded.
pub const CLOCK_SKEW_SECONDS: u64 = 300;

/// The certificates that a peer may send, including its own, as in Java.
pub const CHAIN_CERTIFICATES: usize = 10;

/// Their total size, as in Java.
pub const CHAIN_BYTES: usize = 32 << 10;

/// A peer's CA certificates with one subject that are tried; a cross-signed CA has two. The number
/// of paths grows factorially with it, and the search runs on the thread that serves requests.
pub const ISSUERS_PER_SUBJECT: usize = 2;
