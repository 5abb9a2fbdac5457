//! The interface through which the owner of a machine supplies keys, trust and user names.

use std::sync::Arc;

use rustls::pki_types::CertificateDer;
use rustls::{ClientConfig, ServerConfig};

/// The TLS settings of one machine. The driver calls these methods on the machine's thread and on
/// network threads, so they must not block for longer than it takes to read a small file.
pub trait Tls: Send + Sync {
    /// The current configuration of the listener with this index, or `None` for a plaintext
    /// listener. The driver calls this for each accepted connection, so keys can be reloaded.
    fn server(&self, listener: u16) -> Option<Arc<ServerConfig>>;

    /// The current configuration for a connection with `Transport::Tls(index)`. With `None`, the
    /// connection fails.
    fn client(&self, index: u16) -> Option<Arc<ClientConfig>>;

    /// The user name of a peer that presented `chain`, which is verified, is not empty and starts
    /// with the peer's own certificate. An error is logged and closes the connection.
    fn user(&self, listener: u16, chain: &[CertificateDer<'_>])
    -> Result<Option<Box<str>>, String>;
}

/// The settings of a machine that has no listeners.
pub(crate) struct ClientOnly<F>(pub(crate) F);

impl<F: Fn() -> Option<Arc<ClientConfig>> + Send + Sync> Tls for ClientOnly<F> {
    fn server(&self, _: u16) -> Option<Arc<ServerConfig>> {
        unreachable!("a client has no listeners")
    }

    fn client(&self, index: u16) -> Option<Arc<ClientConfig>> {
        (index == 0).then(&self.0)?
    }

    fn user(&self, _: u16, _: &[CertificateDer<'_>]) -> Result<Option<Box<str>>, String> {
        unreachable!("a client has no listeners")
    }
}
