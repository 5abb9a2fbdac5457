//! The envelope of a manifest or an index: a magic number, a format version, big-endian fields and
//! a CRC-32C of all of those.
//!
//! The input is never trusted: no input causes a panic, and allocations are proportional to it.

use std::fmt;

use bytes::Bytes;
use ottla_machine::Offset;
use ottla_record::crc32c;

const VERSION: u16 = 1;

/// The reason why an object cannot be used.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BadObject(pub &'static str);

impl fmt::Display for BadObject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.0)
    }
}

/// Returns the error `otherwise` unless the condition holds.
pub fn require(holds: bool, otherwise: &'static str) -> Result<(), BadObject> {
    holds.then_some(()).ok_or(BadObject(otherwise))
}

/// Writes the fields of an object.
pub struct Encoder(Vec<u8>);

impl Encoder {
    /// Starts an object of the current version.
    pub fn new(magic: &[u8; 4]) -> Encoder {
        Encoder([&magic[..], &VERSION.to_be_bytes()].concat())
    }

    /// Appends a field of a fixed size.
    pub fn put<const N: usize>(&mut self, bytes: [u8; N]) {
        self.0.extend_from_slice(&bytes);
    }

    /// Appends a length and the bytes.
    pub fn bytes(&mut self, bytes: &[u8]) {
        self.put((bytes.len() as u32).to_be_bytes());
        self.0.extend_from_slice(bytes);
    }

    /// Appends a count and the items.
    pub fn list<T>(&mut self, items: &[T], each: impl Fn(&T, &mut Encoder)) {
        self.put((items.len() as u32).to_be_bytes());
        items.iter().for_each(|item| each(item, self));
    }

    /// Appends the checksum, and returns the object.
    pub fn finish(mut self) -> Bytes {
        self.put(crc32c(&self.0).to_be_bytes());
        self.0.into()
    }
}

/// Reads the fields of an object. A read fails if the object ends before the field does.
pub struct Decoder<'a>(&'a [u8]);

impl<'a> Decoder<'a> {
    /// Validates the checksum, the magic number and the version.
    pub fn new(magic: &[u8; 4], object: &'a [u8]) -> Result<Decoder<'a>, BadObject> {
        let (body, crc) = object.split_last_chunk().ok_or(TRUNCATED)?;
        require(crc32c(body).to_be_bytes() == *crc, "its checksum is wrong")?;
        let mut decoder = Decoder(body);
        require(decoder.take()? == *magic, "its magic number is wrong")?;
        let is_known = decoder.take()? == VERSION.to_be_bytes();
        require(is_known, "its format needs a newer release of Ottla")?;
        Ok(decoder)
    }

    /// A field of a fixed size.
    pub fn take<const N: usize>(&mut self) -> Result<[u8; N], BadObject> {
        let (first, rest) = self.0.split_first_chunk().ok_or(TRUNCATED)?;
        self.0 = rest;
        Ok(*first)
    }

    /// A big-endian `i32`.
    pub fn i32(&mut self) -> Result<i32, BadObject> {
        self.take().map(i32::from_be_bytes)
    }

    /// A big-endian `u32`.
    pub fn u32(&mut self) -> Result<u32, BadObject> {
        self.take().map(u32::from_be_bytes)
    }

    /// A big-endian `i64`.
    pub fn i64(&mut self) -> Result<i64, BadObject> {
        self.take().map(i64::from_be_bytes)
    }

    /// An offset on which arithmetic cannot overflow.
    pub fn offset(&mut self) -> Result<Offset, BadObject> {
        let offset = self.i64()?;
        require((0..=i64::MAX / 2).contains(&offset), "an offset is invalid")?;
        Ok(Offset(offset))
    }

    /// Bytes that follow their length.
    pub fn bytes(&mut self) -> Result<&'a [u8], BadObject> {
        let len = self.u32()? as usize;
        let (first, rest) = self.0.split_at_checked(len).ok_or(TRUNCATED)?;
        self.0 = rest;
        Ok(first)
    }

    /// UTF-8 that follows its length.
    pub fn string(&mut self) -> Result<String, BadObject> {
        let text = std::str::from_utf8(self.bytes()?);
        Ok(text.or(Err(BadObject("a string is not UTF-8")))?.to_owned())
    }

    /// Items that follow their count.
    pub fn list<T>(
        &mut self,
        each: impl Fn(&mut Decoder<'a>) -> Result<T, BadObject>,
    ) -> Result<Vec<T>, BadObject> {
        (0..self.u32()?).map(|_| each(self)).collect()
    }

    /// Checks that all bytes have been read.
    pub fn finish(self) -> Result<(), BadObject> {
        require(self.0.is_empty(), "it has trailing bytes")
    }
}

const TRUNCATED: BadObject = BadObject("it is truncated");
