//! SCRAM (RFC 5802): keys, message syntax and the client. As in Kafka, there is no SASLprep and no
//! channel binding.

mod client;
mod keys;
mod messages;
mod user;

pub use client::SaltedPasswordCache;
pub(crate) use client::{ScramClient, verify_server_final};
pub use keys::{
    ScramCredential, delegation_token_hmac, delegation_token_password, random_salt, salted_password,
};
pub(crate) use keys::{hash, hmac, random_text, xor};
pub(crate) use messages::{ClientFinal, ClientFirst};
pub use user::ScramUser;
