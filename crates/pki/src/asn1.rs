//! Untyped access to ASN.1 values, on top of the `der` crate.
//!
//! The typed decoders of that crate do not fit: they sort the sets in a name, reject string types
//! that Java prints, and reject the indefinite lengths that Bouncy Castle writes in PKCS#12 files.

use std::fmt::Write;

use der::{DateTime, Decode, Encode, Length, Reader, SliceReader};

use crate::limits::BER_DEPTH;

pub const BOOLEAN: u8 = 0x01;
pub const INTEGER: u8 = 0x02;
pub const BIT_STRING: u8 = 0x03;
pub const OCTET_STRING: u8 = 0x04;
pub const OID: u8 = 0x06;
pub const SEQUENCE: u8 = 0x30;
pub const SET: u8 = 0x31;
/// The explicit tag `[0]`. Add `n` for `[n]`.
pub const EXPLICIT: u8 = 0xa0;
const UTC_TIME: u8 = 0x17;
const GENERALIZED_TIME: u8 = 0x18;
const CONSTRUCTED: u8 = 0x20;

/// The input does not have the expected structure.
#[derive(Debug)]
pub struct Malformed;

impl From<der::Error> for Malformed {
    fn from(_: der::Error) -> Malformed {
        Malformed
    }
}

impl From<Malformed> for String {
    fn from(_: Malformed) -> String {
        "the data is truncated or corrupt; copy or export it again".to_owned()
    }
}

/// One encoded value.
#[derive(Clone, Copy)]
pub struct Value<'a> {
    pub tag: u8,
    pub content: &'a [u8],
    /// The complete encoding, with tag and length.
    pub encoded: &'a [u8],
}

impl<'a> Value<'a> {
    /// Parses the value at the start of `bytes`.
    pub fn parse(bytes: &'a [u8]) -> Result<Value<'a>, Malformed> {
        Value::parse_nested(bytes, 0)
    }

    fn parse_nested(bytes: &'a [u8], depth: usize) -> Result<Value<'a>, Malformed> {
        let mut reader = SliceReader::new(bytes)?;
        let tag = reader.read_byte()?;
        if tag & 0x1f == 0x1f || depth > BER_DEPTH {
            return Err(Malformed);
        }
        let (content, end) = if tag & CONSTRUCTED != 0 && reader.peek_byte() == Some(0x80) {
            let mut end = 2;
            while !bytes[end..].starts_with(&[0, 0]) {
                end += Value::parse_nested(&bytes[end..], depth + 1)?.encoded.len();
            }
            (&bytes[2..end], end + 2)
        } else {
            let length = Length::decode(&mut reader)?;
            let content = reader.read_slice(length)?;
            (content, usize::try_from(reader.position())?)
        };
        let encoded = &bytes[..end];
        Ok(Value {
            tag,
            content,
            encoded,
        })
    }

    /// The content, if the value has this tag.
    pub fn content_of(self, tag: u8) -> Result<&'a [u8], Malformed> {
        (self.tag == tag).then_some(self.content).ok_or(Malformed)
    }

    /// The members of a constructed value with this tag.
    pub fn members(self, tag: u8) -> Result<Vec<Value<'a>>, Malformed> {
        let mut rest = self.content_of(tag)?;
        let mut members = Vec::new();
        while !rest.is_empty() {
            let member = Value::parse(rest)?;
            rest = &rest[member.encoded.len()..];
            members.push(member);
        }
        Ok(members)
    }

    /// The first `N` fields of a sequence.
    pub fn fields<const N: usize>(self) -> Result<[Value<'a>; N], Malformed> {
        let members = self.members(SEQUENCE)?;
        members.first_chunk().copied().ok_or(Malformed)
    }

    /// The value inside the explicit tag `[0]`.
    pub fn explicit(self) -> Result<Value<'a>, Malformed> {
        Value::parse(self.content_of(EXPLICIT)?)
    }

    /// The bytes of an octet string with any tag. BER may split them into chunks.
    pub fn octets(self) -> Result<Vec<u8>, Malformed> {
        if self.tag & CONSTRUCTED == 0 {
            return Ok(self.content.to_vec());
        }
        let mut octets = Vec::new();
        for chunk in self.members(self.tag)? {
            octets.extend(chunk.content_of(OCTET_STRING)?);
        }
        Ok(octets)
    }

    /// A non-negative integer, saturated at `u32::MAX`.
    pub fn integer(self) -> Result<u32, Malformed> {
        let digits = self.content_of(INTEGER)?.iter();
        Ok(digits.fold(0u32, |sum, digit| {
            sum.saturating_mul(256).saturating_add(u32::from(*digit))
        }))
    }

    /// An object identifier in dotted form.
    pub fn oid(self) -> Result<String, Malformed> {
        let mut dotted = String::new();
        for digits in self.content_of(OID)?.split_inclusive(|byte| *byte < 0x80) {
            if digits[0] == 0x80 || digits[digits.len() - 1] >= 0x80 {
                return Err(Malformed);
            }
            let arc = digits.iter().try_fold(0u128, |arc, digit| {
                Some(arc.checked_mul(128)? | u128::from(digit & 0x7f))
            });
            let arc = arc.ok_or(Malformed)?;
            let _ = if dotted.is_empty() {
                let first = (arc / 40).min(2);
                write!(dotted, "{first}.{}", arc - 40 * first)
            } else {
                write!(dotted, ".{arc}")
            };
        }
        (!dotted.is_empty()).then_some(dotted).ok_or(Malformed)
    }

    /// A time in seconds since 1970. Earlier times are 0.
    pub fn time(self) -> Result<u64, Malformed> {
        let digits = self.content.strip_suffix(b"Z").ok_or(Malformed)?;
        if digits.len() % 2 != 0 || !digits.iter().all(u8::is_ascii_digit) {
            return Err(Malformed);
        }
        let pairs = digits
            .chunks(2)
            .map(|it| (it[0] - b'0') * 10 + (it[1] - b'0'));
        let mut pairs: Vec<u8> = pairs.collect();
        match (self.tag, pairs.first()) {
            (UTC_TIME, Some(&year)) => pairs.insert(0, if year < 50 { 20 } else { 19 }),
            (GENERALIZED_TIME, _) => {}
            _ => return Err(Malformed),
        }
        let [century, year, month, day, hour, minute, second] = pairs[..] else {
            return Err(Malformed);
        };
        let year = u16::from(century) * 100 + u16::from(year);
        if year < 1970 {
            return Ok(0);
        }
        let time = DateTime::new(year, month, day, hour, minute, second)?;
        Ok(time.unix_duration().as_secs())
    }
}

/// Encodes a value whose content is the concatenation of `parts`.
pub fn encode(tag: u8, parts: &[&[u8]]) -> Result<Vec<u8>, Malformed> {
    let content = parts.concat();
    let length = Length::try_from(content.len())?.to_der()?;
    Ok([&[tag][..], &length, &content].concat())
}
