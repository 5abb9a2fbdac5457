//! How the console and the HTTP API reach their node's Schema Registry.

use std::fmt;

use ottla_client::ClientKeys;

/// The address of a node's registry. It has no credentials: each user logs in with their own.
#[derive(Clone)]
pub struct RegistryAccess {
    /// The registry's URL.
    pub url: String,
    /// The keys that verify its certificate.
    pub keys: Option<ClientKeys>,
}

impl fmt::Debug for RegistryAccess {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "RegistryAccess({})", self.url)
    }
}
