//! Recognizes other protocols sent to a listener by mistake, from the four bytes that would be a
//! Kafka frame's length.

use crate::security::security_config::SecurityProtocol;

/// A protocol that a client uses instead of Kafka's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ForeignProtocol {
    Http,
    Tls,
}

/// The first bytes of HTTP requests. The last entry is HTTP/2.
const METHODS: [&[u8; 4]; 9] = [
    b"GET ", b"HEAD", b"POST", b"PUT ", b"DELE", b"OPTI", b"CONN", b"PATC", b"PRI ",
];

impl ForeignProtocol {
    /// Recognizes a protocol by its first bytes.
    pub fn of(first: [u8; 4]) -> Option<ForeignProtocol> {
        match first {
            // A handshake record of SSL 3.0 to TLS 1.3.
            [0x16, 3, 0..=4, _] => Some(ForeignProtocol::Tls),
            first if METHODS.contains(&&first) => Some(ForeignProtocol::Http),
            _ => None,
        }
    }

    /// The protocol's name.
    pub fn name(self) -> &'static str {
        match self {
            ForeignProtocol::Http => "HTTP",
            ForeignProtocol::Tls => "TLS",
        }
    }

    /// The problem and its remedy, for the log.
    pub fn why(self, expected: SecurityProtocol) -> String {
        match self {
            ForeignProtocol::Http => {
                "it sent an HTTP request to a Kafka listener; point browsers and health checks at \
                 the --metrics address"
                    .to_owned()
            }
            ForeignProtocol::Tls => format!(
                "it started a TLS handshake on a {expected} listener; set \
                 security.protocol={expected} in the client"
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn other_protocols_are_recognized_by_their_first_bytes() {
        assert_eq!(ForeignProtocol::of(*b"GET "), Some(ForeignProtocol::Http));
        assert_eq!(
            ForeignProtocol::of([0x16, 3, 1, 2]),
            Some(ForeignProtocol::Tls)
        );
        assert_eq!(ForeignProtocol::of([0, 0, 0, 0]), None);
        assert_eq!(ForeignProtocol::of([0x7f, 0xff, 0xff, 0xff]), None);
    }
}
