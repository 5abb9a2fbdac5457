//! SASL for brokers and clients: PLAIN, SCRAM and OAUTHBEARER, with JWT validation and JAAS
//! configuration. The caller carries the messages in Kafka's requests.
//!
//! The crate does no I/O. The wall clock and random bytes are arguments, and every state can be
//! cloned.
//!
//! - No secrets in output: `Debug` and errors never contain a password, key or token.
//! - No user enumeration: an unknown user and a wrong password get the same responses.
//! - One attempt: an exchange that has ended rejects every further message.
//! - Bounded input: every parser enforces the [`limits`].
#![forbid(unsafe_code)]
#![deny(clippy::struct_excessive_bools)]

mod client;
mod credentials;
mod gs2;
mod jaas;
mod jwt;
pub mod limits;
mod mechanism;
mod oauthbearer;
mod outcome;
mod plain;
mod scram;
mod scram_server;
mod secret;
mod server;
mod store;

pub use client::{ClientExchange, ClientStep};
pub use credentials::{BearerToken, Credentials};
pub use jaas::{JaasEntry, JaasError, JaasFile, LoginModule};
pub use jwt::{Jwks, JwtError, JwtSettings, ValidToken, unsigned_token, unverified_expiry_ms};
pub use mechanism::{Mechanism, ScramMechanism};
pub use outcome::{AuthError, ClientError, ConfigError, Identity, ServerStep};
pub use scram::{
    SaltedPasswordCache, ScramCredential, ScramUser, delegation_token_hmac,
    delegation_token_password, random_salt, salted_password,
};
pub use secret::{Secret, SecretBytes};
pub use server::ServerExchange;
pub use store::{CredentialStore, DelegationTokenCredential};
