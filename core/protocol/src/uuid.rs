//! Kafka's UUIDs: 16 bytes, formatted as 22 characters of base64url without padding.
//!
//! Invariants:
//! - Valid IDs: a generated ID is never one of the first 100, which Kafka reserves. Its string form
//!   never starts with `-`, which a command line would parse as an option.

use std::cmp::Ordering;
use std::fmt;
use std::str::FromStr;

use base64::Engine;
use base64::display::Base64Display;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;

const RESERVED: u128 = 100;

/// The ID of a topic, a log directory or a broker incarnation.
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct Uuid(pub [u8; 16]);

impl Ord for Uuid {
    /// Orders by bytes, but compares them as one integer for speed, since IDs are common map keys.
    #[inline]
    fn cmp(&self, other: &Uuid) -> Ordering {
        u128::from_be_bytes(self.0).cmp(&u128::from_be_bytes(other.0))
    }
}

impl PartialOrd for Uuid {
    #[inline]
    fn partial_cmp(&self, other: &Uuid) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

/// The error returned when a string is not a UUID in Kafka's format.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BadUuid;

impl Uuid {
    /// The sentinel for a missing ID.
    pub const ZERO: Uuid = Uuid([0; 16]);
    /// The topic ID of `__cluster_metadata`.
    pub const ONE: Uuid = Uuid(1u128.to_be_bytes());

    /// Creates a version 4 UUID from 16 random bytes.
    ///
    /// Bytes that would give an invalid ID are adjusted instead of regenerated, so the result
    /// depends only on the input.
    pub fn from_random(mut bytes: [u8; 16]) -> Uuid {
        bytes[6] = bytes[6] & 0x0f | 0x40;
        bytes[8] = bytes[8] & 0x3f | 0x80;
        // The first character is the upper six bits; 62 is '-', 60 is '8'.
        if bytes[0] >> 2 == 62 {
            bytes[0] ^= 0x08;
        }
        let made = Uuid(bytes);
        assert!(
            !made.is_reserved() && !made.to_string().starts_with('-'),
            "a generated ID is not reserved and does not start with '-'"
        );
        made
    }

    /// Whether Kafka reserves this ID.
    pub fn is_reserved(&self) -> bool {
        u128::from_be_bytes(self.0) < RESERVED
    }

    /// Whether this is [`Uuid::ZERO`], the sentinel for a missing ID.
    pub fn is_zero(&self) -> bool {
        *self == Uuid::ZERO
    }
}

impl fmt::Display for Uuid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        Base64Display::new(&self.0, &URL_SAFE_NO_PAD).fmt(f)
    }
}

impl fmt::Debug for Uuid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl fmt::Display for BadUuid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("invalid UUID: expected 22 characters of A-Z, a-z, 0-9, '-' and '_'")
    }
}

impl std::error::Error for BadUuid {}

impl FromStr for Uuid {
    type Err = BadUuid;

    fn from_str(text: &str) -> Result<Uuid, BadUuid> {
        let mut bytes = [0; 16];
        match URL_SAFE_NO_PAD.decode_slice(text, &mut bytes) {
            Ok(16) => Ok(Uuid(bytes)),
            _ => Err(BadUuid),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn well_known_ids_are_formatted_like_kafka() {
        assert_eq!(Uuid::ZERO.to_string(), "AAAAAAAAAAAAAAAAAAAAAA");
        assert_eq!(Uuid::ONE.to_string(), "AAAAAAAAAAAAAAAAAAAAAQ");
        assert_eq!(
            "AAAAAAAAAAAAAAAAAAAAAg".parse(),
            Ok(Uuid(2u128.to_be_bytes()))
        );
    }

    #[test]
    fn ids_round_trip_through_strings() {
        let mut bits = 1u128;
        for _ in 0..1_000 {
            bits = bits.wrapping_mul(0xda94_2042_e4dd_58b5).rotate_left(17) ^ 0x9e37;
            let id = Uuid(bits.to_be_bytes());
            assert_eq!(id.to_string().parse(), Ok(id));
        }
    }

    #[test]
    fn invalid_strings_are_rejected() {
        for text in [
            "",
            "AAAAAAAAAAAAAAAAAAAAA",
            "AAAAAAAAAAAAAAAAAAAAAAA",
            "AAAAAAAAAAAAAAAAAAAAAB",
            "AAAA+AAAAAAAAAAAAAAAAA",
        ] {
            assert_eq!(text.parse::<Uuid>(), Err(BadUuid), "{text}");
        }
    }

    #[test]
    fn generated_ids_never_look_like_an_option() {
        for first in 0..=255u8 {
            let id = Uuid::from_random([first; 16]);
            assert!(!id.to_string().starts_with('-'), "{id}");
            assert_eq!(id.0[6] >> 4, 4);
            assert_eq!(id.0[8] >> 6, 2);
        }
        assert!(!Uuid::from_random([0; 16]).is_reserved());
    }
}
