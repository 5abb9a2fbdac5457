//! The encoder. It writes to a single buffer, and leaves holes for data that the caller sends from
//! elsewhere.
//!
//! Invariants:
//! - Ordered holes: `holes` is ordered by position, and every hole is within the written bytes.
//! - Lengths include holes: the back-patched length of a frame or tagged field includes the holes
//!   inside it.

use super::reader::LONGEST_ARRAY;
use super::{EncodeError, LONGEST_STRING, Records};
use crate::Uuid;
use bytes::{Bytes, BytesMut};

/// Data that is not in the buffer but must be inserted into the output.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Hole {
    /// The buffer position at which to insert the data.
    pub at: usize,
    /// The length of the data in bytes.
    pub len: usize,
}

/// A buffer for encoded output.
#[derive(Debug, Default)]
pub struct Writer {
    buffer: BytesMut,
    /// The holes that the caller must fill.
    pub holes: Vec<Hole>,
    longest_array: usize,
}

/// The position of the tagged field count of the struct that is being written.
#[derive(Clone, Copy)]
pub(crate) struct Tags(usize);

/// A tagged field that is being written. Its content begins at `start`, after one byte reserved for
/// its size.
pub(crate) struct OpenTag {
    start: usize,
    holes: usize,
}

macro_rules! fixed {
    ($($name:ident)*) => {$(
        /// Writes a big-endian number.
        pub fn $name(&mut self, value: $name) {
            self.buffer.extend_from_slice(&value.to_be_bytes());
        }
    )*};
}

impl Writer {
    /// Creates an empty writer.
    pub fn new() -> Writer {
        Writer::default()
    }

    /// Creates an empty writer with a capacity of `bytes`.
    pub fn with_capacity(bytes: usize) -> Writer {
        Writer {
            buffer: BytesMut::with_capacity(bytes),
            ..Writer::default()
        }
    }

    /// The number of bytes in the buffer, excluding holes.
    pub fn position(&self) -> usize {
        self.buffer.len()
    }

    /// The total size of the output, including holes.
    pub fn total(&self) -> usize {
        self.buffer.len() + self.apart(0)
    }

    fn apart(&self, from: usize) -> usize {
        self.holes[from..].iter().map(|hole| hole.len).sum()
    }

    /// Returns the encoded bytes and the holes.
    pub fn finish(self) -> (Bytes, Vec<Hole>) {
        (self.buffer.freeze(), self.holes)
    }

    /// Starts a frame by reserving four bytes for its length. Pass the result to
    /// [`Writer::end_frame`].
    pub fn start_frame(&mut self) -> usize {
        self.i32(0);
        self.buffer.len()
    }

    /// Ends the frame that began at `start` and fills in its length.
    pub fn end_frame(&mut self, start: usize) -> Result<(), EncodeError> {
        let first = self.holes.partition_point(|hole| hole.at < start);
        let length = self.buffer.len() - start + self.apart(first);
        let length = i32::try_from(length).map_err(|_| EncodeError::Length { length })?;
        self.buffer[start - 4..start].copy_from_slice(&length.to_be_bytes());
        Ok(())
    }

    /// Writes bytes without a length prefix.
    pub fn raw(&mut self, bytes: &[u8]) {
        self.buffer.extend_from_slice(bytes);
    }

    fixed! { i8 i16 i32 i64 u8 u16 u32 f64 }

    /// Writes a boolean as one byte, 0 or 1.
    pub fn bool(&mut self, value: bool) {
        self.u8(u8::from(value));
    }

    /// Writes a 16-byte UUID.
    pub fn uuid(&mut self, value: Uuid) {
        self.raw(&value.0);
    }

    /// Writes an unsigned varint.
    pub fn uvarint(&mut self, value: u32) {
        // Most are the empty tag list of a struct, or a short length.
        if value < 0x80 {
            return self.u8(value as u8);
        }
        let (bytes, length) = uvarint(value);
        self.raw(&bytes[..length]);
    }

    /// Writes a four-byte or compact length.
    fn length(&mut self, length: Option<usize>, flexible: bool) -> Result<(), EncodeError> {
        let Some(length) = length else {
            if flexible {
                self.uvarint(0)
            } else {
                self.i32(-1)
            }
            return Ok(());
        };
        let fits = i32::try_from(length).map_err(|_| EncodeError::Length { length })?;
        if flexible {
            self.uvarint(fits as u32 + 1)
        } else {
            self.i32(fits)
        }
        Ok(())
    }

    /// Writes a string.
    pub fn string(&mut self, text: &str, flexible: bool) -> Result<(), EncodeError> {
        let length = text.len();
        if length > LONGEST_STRING {
            return Err(EncodeError::Length { length });
        }
        if flexible {
            self.uvarint(length as u32 + 1)
        } else {
            self.i16(length as i16)
        }
        self.raw(text.as_bytes());
        Ok(())
    }

    /// Writes a nullable string.
    pub fn nullable_string(
        &mut self,
        text: Option<&str>,
        flexible: bool,
    ) -> Result<(), EncodeError> {
        match text {
            Some(text) => return self.string(text, flexible),
            None if flexible => self.uvarint(0),
            None => self.i16(-1),
        }
        Ok(())
    }

    /// Writes nullable length-prefixed bytes.
    pub fn nullable_bytes(
        &mut self,
        bytes: Option<&[u8]>,
        flexible: bool,
    ) -> Result<(), EncodeError> {
        self.length(bytes.map(<[u8]>::len), flexible)?;
        self.raw(bytes.unwrap_or_default());
        Ok(())
    }

    /// Writes length-prefixed bytes.
    pub fn bytes(&mut self, bytes: &[u8], flexible: bool) -> Result<(), EncodeError> {
        self.nullable_bytes(Some(bytes), flexible)
    }

    /// Writes record batches, or leaves a hole for them.
    pub fn records(
        &mut self,
        records: Option<Records<'_>>,
        flexible: bool,
    ) -> Result<(), EncodeError> {
        self.length(records.map(|records| records.len()), flexible)?;
        match records {
            Some(Records::Bytes(bytes)) => self.raw(bytes),
            Some(Records::Apart(len)) if len > 0 => self.holes.push(Hole {
                at: self.buffer.len(),
                len,
            }),
            _ => {}
        }
        Ok(())
    }

    /// Fails if a decoder would reject one of the written arrays as too long.
    pub(crate) fn check_arrays(&self) -> Result<(), EncodeError> {
        match self.longest_array {
            0..=LONGEST_ARRAY => Ok(()),
            length => Err(EncodeError::Length { length }),
        }
    }

    /// Writes an array.
    pub(crate) fn array<'a, T: super::Element<'a>>(
        &mut self,
        elements: &[T],
        flexible: bool,
        version: i16,
    ) -> Result<(), EncodeError> {
        self.longest_array = self.longest_array.max(elements.len());
        self.length(Some(elements.len()), flexible)?;
        elements
            .iter()
            .try_for_each(|element| element.write(self, flexible, version))
    }

    /// Writes an array that may be a lazily decoded view.
    pub(crate) fn elements<'a, T: super::Element<'a>>(
        &mut self,
        elements: &super::Elements<'a, T>,
        flexible: bool,
        version: i16,
    ) -> Result<(), EncodeError> {
        self.longest_array = self.longest_array.max(elements.len());
        self.length(Some(elements.len()), flexible)?;
        elements
            .iter()
            .try_for_each(|element| element.write(self, flexible, version))
    }

    /// Writes a nullable array.
    pub(crate) fn nullable_array<'a, T: super::Element<'a>>(
        &mut self,
        elements: Option<&[T]>,
        flexible: bool,
        version: i16,
    ) -> Result<(), EncodeError> {
        match elements {
            Some(elements) => self.array(elements, flexible, version),
            None => self.length(None, flexible),
        }
    }

    /// Starts the tagged fields of a struct, with a count of zero.
    pub(crate) fn tags(&mut self) -> Tags {
        let at = self.buffer.len();
        self.u8(0);
        Tags(at)
    }

    /// Starts a tagged field. A struct has fewer than 128 known tags, so the count fits in one
    /// byte.
    pub(crate) fn open_tag(&mut self, tags: Tags, tag: u32) -> OpenTag {
        self.buffer[tags.0] += 1;
        self.uvarint(tag);
        self.u8(0);
        OpenTag {
            start: self.buffer.len(),
            holes: self.holes.len(),
        }
    }

    /// Ends a tagged field and fills in its size, shifting the content if the size needs more than
    /// one byte.
    pub(crate) fn close_tag(&mut self, tag: OpenTag) -> Result<(), EncodeError> {
        let OpenTag { start, holes } = tag;
        let end = self.buffer.len();
        let length = end - start + self.apart(holes);
        let size = i32::try_from(length).map_err(|_| EncodeError::Length { length })?;
        let (bytes, width) = uvarint(size as u32);
        let more = width - 1;
        if more > 0 {
            self.buffer.resize(end + more, 0);
            self.buffer.copy_within(start..end, start + more);
            self.holes[holes..]
                .iter_mut()
                .for_each(|hole| hole.at += more);
        }
        self.buffer[start - 1..start + more].copy_from_slice(&bytes[..width]);
        Ok(())
    }
}

/// Encodes an unsigned varint. Returns a buffer and the number of bytes used.
fn uvarint(mut value: u32) -> ([u8; 5], usize) {
    let mut bytes = [0; 5];
    let mut length = 0;
    while value >= 0x80 {
        bytes[length] = value as u8 | 0x80;
        value >>= 7;
        length += 1;
    }
    bytes[length] = value as u8;
    (bytes, length + 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frame_length_includes_holes() {
        let mut w = Writer::new();
        let start = w.start_frame();
        w.records(Some(Records::Apart(1_000)), false).unwrap();
        w.i8(7);
        w.records(Some(Records::Bytes(b"abc")), true).unwrap();
        w.end_frame(start).unwrap();
        assert_eq!(w.total(), 4 + 4 + 1_000 + 1 + 1 + 3);
        let (bytes, holes) = w.finish();
        assert_eq!(bytes[..4], (4 + 1_000 + 1 + 1 + 3i32).to_be_bytes());
        assert_eq!(bytes[4..], *b"\0\0\x03\xe8\x07\x04abc");
        assert_eq!(holes, [Hole { at: 8, len: 1_000 }]);
    }

    #[test]
    fn long_tagged_field_is_shifted_to_fit_its_size() {
        for (length, size) in [
            (1, &[2][..]),
            (126, &[127]),
            (127, &[0x81, 1]),
            (300, &[0xae, 2]),
        ] {
            let mut w = Writer::new();
            let tags = w.tags();
            let tag = w.open_tag(tags, 3);
            w.bytes(&vec![b'x'; length], true).unwrap();
            w.close_tag(tag).unwrap();
            let (bytes, _) = w.finish();
            assert_eq!(bytes[..2], [1, 3]);
            assert_eq!(bytes[2..2 + size.len()], *size);
            assert!(bytes.ends_with(b"x"));
        }
    }

    #[test]
    fn hole_is_shifted_with_its_tagged_field() {
        let mut w = Writer::new();
        let tags = w.tags();
        let tag = w.open_tag(tags, 0);
        w.records(Some(Records::Apart(200)), true).unwrap();
        w.close_tag(tag).unwrap();
        let (bytes, holes) = w.finish();
        assert_eq!(bytes[..], [1, 0, 0xca, 1, 0xc9, 1]);
        assert_eq!(holes, [Hole { at: 6, len: 200 }]);
    }

    #[test]
    fn oversized_string_is_rejected() {
        let text = "x".repeat(LONGEST_STRING + 1);
        assert_eq!(
            Writer::new().string(&text, true),
            Err(EncodeError::Length { length: text.len() })
        );
    }
}
