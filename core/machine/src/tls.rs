//! The reasons for which TLS ends a connection. The driver determines them, and a machine reports
//! them to its operator or caller.

use core::fmt;

/// Why a TLS handshake or session failed. `Display` gives the cause and the fix.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TlsFailure {
    /// No trusted CA signed the peer's certificate.
    UnknownIssuer,
    /// The peer's certificate is not valid for the host that was dialed.
    NameMismatch,
    /// The peer's certificate has expired.
    Expired,
    /// The validity period of the peer's certificate has not started.
    NotYetValid,
    /// The peer's certificate is unusable for another reason.
    BadCertificate,
    /// The listener requires a certificate, and the peer presented none.
    CertificateMissing,
    /// The peer's certificate maps to no user name.
    NoUser,
    /// The peer requires a certificate from this side.
    CertificateRequired,
    /// The peer rejected this side's certificate. Some peers report a missing one this way.
    CertificateRejected,
    /// The peer sent something other than TLS.
    NotTls,
    /// The two sides have no protocol version or algorithm in common.
    Incompatible,
    /// The peer closed the connection during the handshake, without an alert. A plaintext listener
    /// does that, but so does a server that is stopping or full, so a retry may succeed.
    Interrupted,
    /// The peer violated the protocol, or a record was corrupted.
    Protocol,
    /// The host cannot be checked against a certificate.
    InvalidHost,
    /// The driver has no usable configuration for the requested [`Transport`](crate::Transport).
    NotConfigured,
}

impl TlsFailure {
    /// Whether a retry may succeed without a change of settings or certificates.
    pub fn is_transient(self) -> bool {
        matches!(self, TlsFailure::Interrupted | TlsFailure::Protocol)
    }
}

impl fmt::Display for TlsFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            TlsFailure::UnknownIssuer => {
                "the peer's certificate is not signed by a trusted CA: add its CA to the trusted \
                 certificates, and check that the peer sends its intermediate certificates"
            }
            TlsFailure::NameMismatch => {
                "the peer's certificate is not valid for this host: connect to a name that it \
                 lists, or reissue it with this host as a subject alternative name (the common \
                 name is not checked)"
            }
            TlsFailure::Expired => {
                "the peer's certificate has expired: renew it, or correct this host's clock"
            }
            TlsFailure::NotYetValid => {
                "the peer's certificate is not valid yet: check the clocks of this host and the CA"
            }
            TlsFailure::BadCertificate => {
                "the peer's certificate chain has a property that Ottla does not accept: the \
                 warning in the log names it, and docs/security.md lists them all"
            }
            TlsFailure::CertificateMissing => {
                "the peer presented no certificate, but the listener requires one: give the \
                 client a key and a certificate from a CA that the listener trusts"
            }
            TlsFailure::NoUser => {
                "the peer's certificate maps to no user: check the principal mapping rules"
            }
            TlsFailure::CertificateRequired => {
                "the peer requires a client certificate: configure a key and a certificate from a \
                 CA that the peer trusts"
            }
            TlsFailure::CertificateRejected => {
                "the peer rejected our certificate, or received none: check that one is \
                 configured, that it is current and has the right names, and that the peer trusts \
                 its CA"
            }
            TlsFailure::NotTls => {
                "the peer does not speak TLS: check the port and the security protocol of both sides"
            }
            TlsFailure::Incompatible => {
                "the peer has no TLS version, cipher suite or signature algorithm in common with \
                 us: enable TLS 1.3, or TLS 1.2 with an ECDHE and AEAD cipher suite, on both sides"
            }
            TlsFailure::Interrupted => {
                "the peer closed the connection during the TLS handshake: if this persists, check \
                 that both sides use TLS on this port, and see the peer's log"
            }
            TlsFailure::Protocol => {
                "the TLS session failed with a protocol error: see the peer's log, and check any \
                 proxy between the two sides"
            }
            TlsFailure::InvalidHost => {
                "the host is neither a valid DNS name nor an IP address, so TLS cannot verify it: \
                 correct the address"
            }
            TlsFailure::NotConfigured => {
                "the connection requires TLS, but there is no usable TLS configuration for it: \
                 configure the trusted certificates"
            }
        })
    }
}
