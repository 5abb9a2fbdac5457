//! Starts the TLS sessions of one machine, and collects their log messages.

use std::sync::Arc;

use ottla_machine::{Note, TlsFailure};
use rustls::pki_types::ServerName;
use rustls::{ClientConnection, ServerConnection};

use super::failures::FailureLog;
use super::session::{Inbound, Session};
use super::source::Tls;

pub(crate) struct TlsContext {
    source: Arc<dyn Tls>,
    log: Arc<FailureLog>,
}

impl TlsContext {
    pub(crate) fn new(source: Arc<dyn Tls>) -> TlsContext {
        let log = Arc::default();
        TlsContext { source, log }
    }

    /// The session of an accepted connection, or `None` on a plaintext listener. After an error,
    /// the caller must close the connection.
    pub(crate) fn accept(
        &self,
        listener: u16,
        address: &str,
    ) -> Result<Option<Box<Session>>, TlsFailure> {
        let Some(config) = self.source.server(listener) else {
            return Ok(None);
        };
        let tls = ServerConnection::new(config.clone()).map_err(|error| {
            let failure = TlsFailure::NotConfigured;
            self.log.add(address, failure, &error.to_string());
            failure
        })?;
        let inbound = Inbound {
            listener,
            config,
            address: address.into(),
            source: self.source.clone(),
            log: self.log.clone(),
        };
        Ok(Some(Session::new(tls.into(), Some(inbound))))
    }

    /// The session of a connection to `host` with `Transport::Tls(index)`.
    pub(crate) fn connect(&self, index: u16, host: &str) -> Result<Box<Session>, TlsFailure> {
        let config = self.source.client(index).ok_or(TlsFailure::NotConfigured)?;
        // A certificate cannot name the zone of an IPv6 address.
        let host = host.split_once('%').map_or(host, |(address, _)| address);
        let name = ServerName::try_from(host.to_owned()).map_err(|_| TlsFailure::InvalidHost)?;
        let tls = ClientConnection::new(config, name).map_err(|_| TlsFailure::NotConfigured)?;
        let mut session = Session::new(tls.into(), None);
        session.outbound = Some((host.into(), self.log.clone()));
        Ok(session)
    }

    pub(crate) fn note(&self) -> Option<Note> {
        self.log.take()
    }
}
