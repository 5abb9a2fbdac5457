//! Parses the host of an ACL. Addresses are compared as numbers, because Java writes IPv6 addresses
//! uncompressed and most other programs do not.

use core::net::IpAddr;

use super::WILDCARD;

/// The client addresses that an ACL applies to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Host {
    /// `*`.
    Any,
    /// One address. An IPv4-mapped address is in its IPv4 form.
    Address(IpAddr),
    /// A CIDR range: an address, and the number of leading bits that must be equal.
    Range(IpAddr, u8),
    /// Anything else, such as a host name. As in Kafka, it matches no client.
    Other,
}

impl Host {
    /// Parses the host field of an ACL.
    pub fn parse(text: &str) -> Host {
        let parsed = match text.split_once('/') {
            None if text == WILDCARD => Some(Host::Any),
            None => Host::address(text).map(Host::Address),
            Some((address, bits)) => Host::range(address, bits),
        };
        parsed.unwrap_or(Host::Other)
    }

    /// Parses an IP address. The zone of an IPv6 address is ignored, since callers have none.
    pub fn address(text: &str) -> Option<IpAddr> {
        let address = match text.split_once('%') {
            Some((address, _zone)) => IpAddr::V6(address.parse().ok()?),
            None => text.parse().ok()?,
        };
        Some(address.to_canonical())
    }

    fn range(address: &str, bits: &str) -> Option<Host> {
        let address: IpAddr = address.parse().ok()?;
        let is_number = bits.bytes().all(|byte| byte.is_ascii_digit());
        let bits: u8 = bits.parse().ok().filter(|_| is_number)?;
        match (address, address.to_canonical()) {
            (_, _) if bits > 128 => None,
            (IpAddr::V4(_), _) if bits > 32 => None,
            (IpAddr::V6(_), mapped @ IpAddr::V4(_)) if bits >= 96 => {
                Some(Host::Range(mapped, bits - 96))
            }
            _ => Some(Host::Range(address, bits)),
        }
    }

    /// Whether `client` is one of these addresses. `None` if that depends on an unknown address.
    pub(super) fn contains(self, client: Option<IpAddr>) -> Option<bool> {
        Some(match self {
            Host::Any => true,
            Host::Other => false,
            Host::Address(address) => address == client?.to_canonical(),
            Host::Range(network, bits) => {
                let equal_bits = match (network, client?.to_canonical()) {
                    (IpAddr::V4(a), IpAddr::V4(b)) => (a.to_bits() ^ b.to_bits()).leading_zeros(),
                    (IpAddr::V6(a), IpAddr::V6(b)) => (a.to_bits() ^ b.to_bits()).leading_zeros(),
                    _ => return Some(false),
                };
                equal_bits >= u32::from(bits)
            }
        })
    }
}
