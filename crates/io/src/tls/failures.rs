//! Classifies the errors of rustls, and logs those of inbound connections. Anyone who can reach a
//! listener can cause them, so the log is rate-limited and its text is escaped.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Mutex;
use std::time::Duration;

use ottla_machine::{Level, Note, TlsFailure};
use rustls::{AlertDescription, CertificateError, CommonState, Error, InvalidMessage};
use tokio::time::Instant;

use crate::notifier::locked;

/// The minimum interval between two messages for the same kind of failure.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// The maximum number of characters of a failure's detail, which may quote a certificate.
const DETAIL_CHARS: usize = 400;

pub(super) fn classify(error: &Error, state: &CommonState) -> TlsFailure {
    let has_negotiated = state.negotiated_cipher_suite().is_some();
    match error {
        Error::InvalidCertificate(error) => of_certificate(error),
        Error::NoCertificatesPresented => TlsFailure::CertificateMissing,
        Error::AlertReceived(alert) => of_alert(*alert, has_negotiated),
        Error::PeerIncompatible(_) | Error::NoApplicationProtocol => TlsFailure::Incompatible,
        Error::InvalidMessage(
            InvalidMessage::InvalidContentType | InvalidMessage::UnknownProtocolVersion,
        ) if !has_negotiated => TlsFailure::NotTls,
        _ => TlsFailure::Protocol,
    }
}

/// The text of an error. rustls would print a verifier's own message as a nested structure.
pub(super) fn detail(error: &Error) -> String {
    match error {
        Error::InvalidCertificate(CertificateError::Other(cause)) => cause.to_string(),
        other => other.to_string(),
    }
}

fn of_certificate(error: &CertificateError) -> TlsFailure {
    use CertificateError as E;
    match error {
        // A bad signature usually means another CA with the same name.
        E::UnknownIssuer | E::BadSignature => TlsFailure::UnknownIssuer,
        E::NotValidForName | E::NotValidForNameContext { .. } => TlsFailure::NameMismatch,
        E::Expired | E::ExpiredContext { .. } => TlsFailure::Expired,
        E::NotValidYet | E::NotValidYetContext { .. } => TlsFailure::NotYetValid,
        _ => TlsFailure::BadCertificate,
    }
}

fn of_alert(alert: AlertDescription, has_negotiated: bool) -> TlsFailure {
    use AlertDescription as A;
    match alert {
        A::CertificateRequired | A::NoCertificate => TlsFailure::CertificateRequired,
        A::BadCertificate
        | A::UnsupportedCertificate
        | A::CertificateRevoked
        | A::CertificateExpired
        | A::CertificateUnknown
        | A::UnknownCA
        | A::AccessDenied
        | A::DecryptError => TlsFailure::CertificateRejected,
        // TLS 1.2 has no alert for a missing client certificate.
        A::HandshakeFailure if has_negotiated => TlsFailure::CertificateRejected,
        A::HandshakeFailure
        | A::ProtocolVersion
        | A::InsufficientSecurity
        | A::NoApplicationProtocol => TlsFailure::Incompatible,
        A::CloseNotify | A::UserCanceled => TlsFailure::Interrupted,
        _ => TlsFailure::Protocol,
    }
}

/// The pending messages about connections. Any thread may add one.
#[derive(Default)]
pub(super) struct FailureLog(Mutex<Messages>);

#[derive(Default)]
struct Messages {
    notes: VecDeque<Note>,
    /// When each kind of failure was last logged, and how often it has occurred since.
    last: BTreeMap<TlsFailure, (Instant, u64)>,
}

impl FailureLog {
    pub(super) fn add(&self, address: &str, failure: TlsFailure, detail: &str) {
        locked(&self.0).add(Instant::now(), &format!("from {address}"), failure, detail);
    }

    /// Logs why a server's certificate is unusable. The machine learns only that it is.
    pub(super) fn add_outbound(&self, host: &str, detail: &str) {
        let (peer, failure) = (format!("to {}", escaped(host)), TlsFailure::BadCertificate);
        locked(&self.0).add(Instant::now(), &peer, failure, detail);
    }

    pub(super) fn take(&self) -> Option<Note> {
        locked(&self.0).notes.pop_front()
    }
}

impl Messages {
    fn add(&mut self, now: Instant, peer: &str, failure: TlsFailure, detail: &str) {
        if let Some((at, skipped)) = self.last.get_mut(&failure)
            && now.duration_since(*at) < LOG_INTERVAL
        {
            *skipped += 1;
            return;
        }
        let mut text = format!("TLS failed on the connection {peer}: ");
        text += &match failure {
            TlsFailure::NotTls => "the client sent plaintext to a TLS listener: enable TLS in the \
                                   client, or connect it to a plaintext listener"
                .to_owned(),
            _ if detail.is_empty() => failure.to_string(),
            TlsFailure::BadCertificate => format!("unusable certificate: {}", escaped(detail)),
            _ => format!("{failure} ({})", escaped(detail)),
        };
        if let Some((_, skipped @ 1..)) = self.last.insert(failure, (now, 0)) {
            text += &format!("; {skipped} more since the last such message");
        }
        let level = Level::Warn;
        self.notes.push_back(Note { level, text });
    }
}

/// Unlike `quoted`, this leaves the quotes of a message intact and has space for a subject name.
fn escaped(detail: &str) -> String {
    let mut text = String::new();
    for char in detail.chars().take(DETAIL_CHARS) {
        match char {
            '"' | '\'' | '\\' => text.push(char),
            _ => text.extend(char.escape_debug()),
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeated_failures_are_counted_and_details_are_escaped() {
        let (mut log, start) = (Messages::default(), Instant::now());
        for seconds in [0, 1, 9, 10] {
            let now = start + Duration::from_secs(seconds);
            log.add(now, "from a:1", TlsFailure::NoUser, "CN=\"x\"\nERROR");
        }
        log.add(start, "from b:2", TlsFailure::Expired, "");
        let texts: Vec<_> = log.notes.iter().map(|note| &note.text).collect();
        assert_eq!(texts.len(), 3);
        assert!(texts[0].ends_with(r#"(CN="x"\nERROR)"#), "{texts:?}");
        assert!(texts[1].ends_with("; 2 more since the last such message"));
        assert!(texts[2].contains("from b:2: the peer's certificate has expired"));
    }
}
