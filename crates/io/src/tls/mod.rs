//! TLS on the driver's connections, with rustls. The driver core and the machines see plaintext.
//!
//! The owner of a machine supplies the configurations through [`Tls`]. Each TLS connection has a
//! [`Session`], which moves between threads with its socket.

mod context;
mod failures;
mod session;
mod slices;
mod source;

pub(crate) use context::TlsContext;
pub(crate) use session::{Scratch, Session};
pub(crate) use slices::Slices;
pub(crate) use source::ClientOnly;
pub use source::Tls;
