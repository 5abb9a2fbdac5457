//! The decoder for untrusted input. It checks every length and count against the remaining bytes
//! before it reads or allocates anything.
//!
//! Invariants:
//! - In bounds: `at` never passes the end of the input. Reading a tagged field can only move that
//!   end closer.
//! - Bounded allocation: an array is rejected if the remaining bytes cannot hold its count. Its
//!   initial allocation is at most [`PREALLOCATION_FACTOR`] times the remaining bytes, and it grows
//!   only as elements are decoded.
//! - No recursion: decoding is not recursive; the nesting depth is fixed by the spec.
//! - Linear time: decoding time is linear in the input size. No byte is read twice, and every loop
//!   iteration consumes input: at least `LEAST` bytes per element and two per tagged field. Views
//!   ([`super::Elements`]) do not nest, so iterating over one reads its bytes just once more.
//! - Element limits: an array has at most [`LONGEST_ARRAY`] elements, and a struct has at most
//!   [`MOST_TAGS`] tagged fields. A request has at most [`MOST_ELEMENTS`] array elements in total,
//!   including nested ones.

use super::{DecodeError, Element, LONGEST_STRING, Records};
use crate::Uuid;
use std::borrow::Cow;

/// The number of bytes that may be preallocated per remaining input byte. Elements are larger in
/// memory than on the wire; for example, a four-byte null becomes a pointer and two words. A factor
/// of four avoids a second allocation for typical messages.
const PREALLOCATION_FACTOR: usize = 4;

/// The maximum total number of array elements in a request. It exceeds the number of partitions
/// that a node can host, but keeps one request from delaying others for long.
pub const MOST_ELEMENTS: usize = 1 << 18;

/// The maximum number of elements per array and of tagged fields per struct, in any message.
/// Kafka's own decoders have the same limits.
pub(super) const LONGEST_ARRAY: usize = 1_000_000;
const MOST_TAGS: usize = 10_000;

/// A cursor over untrusted bytes. Decoded values borrow from the input.
#[derive(Clone, Debug)]
pub struct Reader<'a> {
    bytes: &'a [u8],
    at: usize,
    /// The number of further array elements that are allowed.
    elements: usize,
}

/// A tagged field that is being read, and the enclosing input to restore afterwards.
pub(crate) struct Tagged<'a> {
    pub(crate) tag: u32,
    outside: &'a [u8],
}

macro_rules! fixed {
    ($($name:ident)*) => {$(
        /// Reads a big-endian number.
        pub fn $name(&mut self) -> Result<$name, DecodeError> {
            Ok($name::from_be_bytes(self.fixed()?))
        }
    )*};
}

impl<'a> Reader<'a> {
    /// Creates a reader at the start of `bytes`.
    pub fn new(bytes: &'a [u8]) -> Reader<'a> {
        Reader {
            bytes,
            at: 0,
            elements: usize::MAX,
        }
    }

    /// Creates a reader for a request, which is limited to [`MOST_ELEMENTS`] array elements.
    pub fn of_request(bytes: &'a [u8]) -> Reader<'a> {
        Reader {
            elements: MOST_ELEMENTS,
            ..Reader::new(bytes)
        }
    }

    /// The number of bytes read so far.
    pub fn position(&self) -> usize {
        self.at
    }

    /// The number of bytes remaining.
    pub fn left(&self) -> usize {
        self.bytes.len() - self.at
    }

    /// Consumes and returns all remaining bytes.
    pub fn rest(&mut self) -> &'a [u8] {
        let rest = &self.bytes[self.at..];
        self.at = self.bytes.len();
        rest
    }

    /// Fails if any bytes remain.
    pub fn end(&self) -> Result<(), DecodeError> {
        match self.left() {
            0 => Ok(()),
            left => Err(DecodeError::Left { at: self.at, left }),
        }
    }

    /// Reads `wanted` bytes that have no length prefix.
    pub fn take(&mut self, wanted: usize) -> Result<&'a [u8], DecodeError> {
        let left = self.left();
        if wanted > left {
            return Err(DecodeError::Short {
                at: self.at,
                wanted,
                left,
            });
        }
        let taken = &self.bytes[self.at..self.at + wanted];
        self.at += wanted;
        Ok(taken)
    }

    fn fixed<const N: usize>(&mut self) -> Result<[u8; N], DecodeError> {
        match self.bytes[self.at..].first_chunk() {
            Some(chunk) => {
                self.at += N;
                Ok(*chunk)
            }
            None => Err(DecodeError::Short {
                at: self.at,
                wanted: N,
                left: self.left(),
            }),
        }
    }

    fixed! { i8 i16 i32 i64 u8 u16 u32 f64 }

    /// Reads a one-byte boolean. Any nonzero value is true.
    pub fn bool(&mut self) -> Result<bool, DecodeError> {
        Ok(self.u8()? != 0)
    }

    /// Reads a 16-byte UUID.
    pub fn uuid(&mut self) -> Result<Uuid, DecodeError> {
        Ok(Uuid(self.fixed()?))
    }

    /// Reads a 32-bit unsigned varint.
    pub fn uvarint(&mut self) -> Result<u32, DecodeError> {
        let start = self.at;
        let mut value = 0u32;
        for shift in [0, 7, 14, 21, 28] {
            let byte = self.u8()?;
            // The fifth byte holds only four bits and must not have the continuation bit.
            if shift == 28 && byte > 0x0f {
                break;
            }
            value |= u32::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Ok(value);
            }
        }
        Err(DecodeError::Varint { at: start })
    }

    fn compact_length(&mut self) -> Result<Option<usize>, DecodeError> {
        Ok((self.uvarint()? as usize).checked_sub(1))
    }

    /// Reads a string, or `None` for null. Callers rely on being able to encode it again.
    fn text(&mut self, flexible: bool) -> Result<Option<Cow<'a, str>>, DecodeError> {
        let at = self.at;
        let length = if flexible {
            self.compact_length()?
        } else {
            usize::try_from(self.i16()?).ok()
        };
        let text = match length {
            None => return Ok(None),
            Some(length) if length > LONGEST_STRING => {
                return Err(DecodeError::Length { at, length });
            }
            Some(length) => String::from_utf8_lossy(self.take(length)?),
        };
        // The replacement of an invalid byte takes three bytes.
        match text.len() {
            length if length > LONGEST_STRING => Err(DecodeError::Length { at, length }),
            _ => Ok(Some(text)),
        }
    }

    /// Reads a four-byte or compact length, or `None` for null.
    fn length(&mut self, flexible: bool) -> Result<Option<usize>, DecodeError> {
        if flexible {
            self.compact_length()
        } else {
            Ok(usize::try_from(self.i32()?).ok())
        }
    }

    /// Reads a string. As in Kafka, invalid UTF-8 is replaced with U+FFFD.
    pub fn string(&mut self, flexible: bool) -> Result<Cow<'a, str>, DecodeError> {
        let at = self.at;
        self.text(flexible)?.ok_or(DecodeError::Null { at })
    }

    /// Reads a nullable string. `null` is whether this version allows null.
    pub fn nullable_string(
        &mut self,
        flexible: bool,
        null: bool,
    ) -> Result<Option<Cow<'a, str>>, DecodeError> {
        let at = self.at;
        let text = self.text(flexible)?;
        Reader::allow(at, text, null)
    }

    /// Reads length-prefixed bytes.
    pub fn bytes(&mut self, flexible: bool) -> Result<Cow<'a, [u8]>, DecodeError> {
        let at = self.at;
        let length = self.length(flexible)?.ok_or(DecodeError::Null { at })?;
        self.take(length).map(Cow::Borrowed)
    }

    /// Reads nullable length-prefixed bytes. `null` is whether this version allows null.
    pub fn nullable_bytes(
        &mut self,
        flexible: bool,
        null: bool,
    ) -> Result<Option<Cow<'a, [u8]>>, DecodeError> {
        let at = self.at;
        let bytes = self
            .length(flexible)?
            .map(|length| self.take(length))
            .transpose()?;
        Reader::allow(at, bytes.map(Cow::Borrowed), null)
    }

    /// Reads record batches without parsing them.
    pub fn records(
        &mut self,
        flexible: bool,
        null: bool,
    ) -> Result<Option<Records<'a>>, DecodeError> {
        let at = self.at;
        let bytes = self
            .length(flexible)?
            .map(|length| self.take(length))
            .transpose()?;
        Reader::allow(at, bytes.map(Records::Bytes), null)
    }

    fn allow<T>(at: usize, value: Option<T>, null: bool) -> Result<Option<T>, DecodeError> {
        if value.is_none() && !null {
            Err(DecodeError::Null { at })
        } else {
            Ok(value)
        }
    }

    /// Reads an array.
    pub(crate) fn array<T: Element<'a>>(
        &mut self,
        flexible: bool,
        version: i16,
    ) -> Result<Vec<T>, DecodeError> {
        let at = self.at;
        self.nullable_array(flexible, version, true)?
            .ok_or(DecodeError::Null { at })
    }

    /// Reads a nullable array. `null` is whether this version allows null.
    pub(crate) fn nullable_array<T: Element<'a>>(
        &mut self,
        flexible: bool,
        version: i16,
        null: bool,
    ) -> Result<Option<Vec<T>>, DecodeError> {
        let Some(count) = self.count::<T>(flexible, null)? else {
            return Ok(None);
        };
        let left = self.left();
        let mut elements =
            Vec::with_capacity(count.min(PREALLOCATION_FACTOR * left / size_of::<T>().max(1)));
        for _ in 0..count {
            elements.push(T::read(self, flexible, version)?);
        }
        Ok(Some(elements))
    }

    /// Reads an element count and checks it against the remaining bytes and the limits.
    pub(super) fn count<T: Element<'a>>(
        &mut self,
        flexible: bool,
        null: bool,
    ) -> Result<Option<usize>, DecodeError> {
        const { assert!(T::LEAST > 0, "linear time: every element consumes input") };
        let at = self.at;
        let count = Reader::allow(at, self.length(flexible)?, null)?;
        let (left, most) = (self.left(), LONGEST_ARRAY.min(self.elements));
        match count {
            Some(count) if count > left / T::LEAST => Err(DecodeError::Count { at, count, left }),
            Some(count) if count > most => Err(DecodeError::Elements { at, count, most }),
            count => {
                self.elements -= count.unwrap_or(0);
                Ok(count)
            }
        }
    }

    /// Ends this reader's input at the position of `later`, a clone that has read further.
    pub(super) fn end_where(&mut self, later: &Reader<'a>) {
        self.bytes = &self.bytes[..later.at];
    }

    /// Reads the number of tagged fields, each of which takes at least two bytes.
    pub(crate) fn tags(&mut self) -> Result<u32, DecodeError> {
        let at = self.at;
        let count = self.uvarint()?;
        let (tags, left) = (count as usize, self.left());
        if tags > left / 2 {
            return Err(DecodeError::Count {
                at,
                count: tags,
                left,
            });
        }
        if tags > MOST_TAGS {
            return Err(DecodeError::Elements {
                at,
                count: tags,
                most: MOST_TAGS,
            });
        }
        Ok(count)
    }

    /// Enters a tagged field. The input is limited to that field until [`Reader::leave`].
    pub(crate) fn enter(&mut self) -> Result<Tagged<'a>, DecodeError> {
        let tag = self.uvarint()?;
        let size = self.uvarint()? as usize;
        let left = self.left();
        if size > left {
            return Err(DecodeError::Short {
                at: self.at,
                wanted: size,
                left,
            });
        }
        let outside = self.bytes;
        self.bytes = &outside[..self.at + size];
        Ok(Tagged { tag, outside })
    }

    /// Leaves a tagged field. Fails unless it was read completely.
    pub(crate) fn leave(&mut self, field: Tagged<'a>) -> Result<(), DecodeError> {
        self.end()?;
        self.bytes = field.outside;
        Ok(())
    }

    /// Skips the tagged fields of a struct that has no known ones.
    pub(crate) fn skip_tags(&mut self) -> Result<(), DecodeError> {
        for _ in 0..self.tags()? {
            let field = self.enter()?;
            self.rest();
            self.leave(field)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn varints() {
        assert_eq!(Reader::new(&[0x00]).uvarint(), Ok(0));
        assert_eq!(Reader::new(&[0xff, 0x01]).uvarint(), Ok(255));
        assert_eq!(
            Reader::new(&[0xff, 0xff, 0xff, 0xff, 0x0f]).uvarint(),
            Ok(u32::MAX)
        );
        assert_eq!(
            Reader::new(&[0xff, 0xff, 0xff, 0xff, 0x1f]).uvarint(),
            Err(DecodeError::Varint { at: 0 })
        );
        assert_eq!(
            Reader::new(&[0x80; 9]).uvarint(),
            Err(DecodeError::Varint { at: 0 })
        );
        assert_eq!(
            Reader::new(&[0x80]).uvarint(),
            Err(DecodeError::Short {
                at: 1,
                wanted: 1,
                left: 0
            })
        );
    }

    #[test]
    fn string_must_fit_after_its_invalid_bytes_are_replaced() {
        let decode = |count: usize| {
            let bytes = [&(count as i16).to_be_bytes()[..], &vec![0xff; count]].concat();
            Reader::new(&bytes).string(false).map(|it| it.len())
        };
        assert_eq!(decode(10_922), Ok(32_766));
        let length = 32_769;
        assert_eq!(decode(10_923), Err(DecodeError::Length { at: 0, length }));
    }

    #[test]
    fn null_and_lengths() {
        assert_eq!(
            Reader::new(&[0xff, 0xff]).nullable_string(false, true),
            Ok(None)
        );
        assert_eq!(
            Reader::new(&[0xff, 0xff]).string(false),
            Err(DecodeError::Null { at: 0 })
        );
        assert_eq!(
            Reader::new(&[0x00]).nullable_string(true, false),
            Err(DecodeError::Null { at: 0 })
        );
        assert_eq!(
            Reader::new(&[3, b'h', b'i']).string(true).as_deref(),
            Ok("hi")
        );
        assert_eq!(
            Reader::new(&[0x81, 0x80, 0x02, 0]).string(true),
            Err(DecodeError::Length {
                at: 0,
                length: 32_768
            })
        );
        assert_eq!(
            Reader::new(&[0, 2, 0xc3, 0x28]).string(false).as_deref(),
            Ok("\u{fffd}(")
        );
    }

    #[test]
    fn oversized_count_is_rejected_before_allocation() {
        let huge = [0x7f, 0xff, 0xff, 0xff, 0, 0, 0, 1];
        assert_eq!(
            Reader::new(&huge).array::<i32>(false, 0),
            Err(DecodeError::Count {
                at: 0,
                count: 0x7fff_ffff,
                left: 4
            })
        );
        assert_eq!(
            Reader::new(&huge).bytes(false),
            Err(DecodeError::Short {
                at: 4,
                wanted: 0x7fff_ffff,
                left: 4
            })
        );
        assert_eq!(
            Reader::new(&[0x7f, 0]).skip_tags(),
            Err(DecodeError::Count {
                at: 0,
                count: 127,
                left: 1
            })
        );
    }

    #[test]
    fn array_and_tagged_field_limits_match_kafka() {
        let array = |count: usize| {
            let mut bytes = (count as u32).to_be_bytes().to_vec();
            bytes.resize(4 + count, 0);
            Reader::new(&bytes).array::<i8>(false, 0).map(|it| it.len())
        };
        let rejected = |count: usize, most: usize| DecodeError::Elements { at: 0, count, most };
        assert_eq!(array(1_000_000), Ok(1_000_000));
        assert_eq!(array(1_000_001), Err(rejected(1_000_001, 1_000_000)));
        // 10,000 and 10,001 as varints; each field is its number and an empty value.
        let tags = |count: [u8; 2]| Reader::new(&[&count[..], &[0; 20_002]].concat()).skip_tags();
        assert_eq!(tags([0x90, 0x4e]), Ok(()));
        assert_eq!(tags([0x91, 0x4e]), Err(rejected(10_001, 10_000)));
    }

    #[test]
    fn preallocation_is_bounded_by_remaining_bytes() {
        // The count equals the number of remaining bytes, and the first string is null.
        let mut bytes = vec![0xff; 1_004];
        bytes[..4].copy_from_slice(&1_000i32.to_be_bytes());
        let mut read = None;
        let memory = allocation_counter::measure(|| {
            read = Some(
                Reader::new(&bytes)
                    .array::<Cow<'_, str>>(false, 0)
                    .map(drop),
            );
        });
        assert!(
            matches!(read, Some(Err(DecodeError::Null { at: 4 }))),
            "{read:?}"
        );
        assert!(
            memory.bytes_max <= (PREALLOCATION_FACTOR * 1_000) as u64,
            "{memory:?}"
        );
    }

    #[test]
    fn tagged_field_must_be_read_exactly() {
        let mut r = Reader::new(&[7, 2, 0, 9, 5]);
        let field = r.enter().unwrap();
        assert_eq!((field.tag, r.left()), (7, 2));
        assert_eq!(
            r.i32(),
            Err(DecodeError::Short {
                at: 2,
                wanted: 4,
                left: 2
            })
        );
        assert_eq!(r.i8(), Ok(0));
        let left_early = Tagged {
            tag: 7,
            outside: field.outside,
        };
        assert_eq!(
            r.leave(left_early),
            Err(DecodeError::Left { at: 3, left: 1 })
        );
        assert_eq!(r.i8(), Ok(9));
        r.leave(field).unwrap();
        assert_eq!(r.i8(), Ok(5));
    }
}
