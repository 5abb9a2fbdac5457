//! The encoding primitives that all Kafka messages share: a bounds-checked reader over borrowed
//! bytes, and a writer that can leave holes for data that the caller sends from elsewhere.
//!
//! Non-flexible versions use fixed-width lengths, with `-1` for null. Flexible versions encode the
//! length plus one as an unsigned varint, with `0` for null, and end every struct with tagged
//! fields.
//!
//! Unknown tagged fields are skipped. Kafka retains them in the decoded value but never passes that
//! value on: it builds forwarded and stored messages from known fields only.

mod elements;
mod error;
mod reader;
mod writer;

pub use elements::{Elements, Iter};
pub use error::{DecodeError, EncodeError};
pub use reader::{MOST_ELEMENTS, Reader};
pub use writer::{Hole, Writer};

use crate::Uuid;
use std::borrow::Cow;

/// The maximum length in bytes of a string, in every version.
pub const LONGEST_STRING: usize = i16::MAX as usize;

/// The value of a `records` field.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Records<'a> {
    /// The record batches, in memory.
    Bytes(&'a [u8]),
    /// A hole of this many bytes, which the caller fills when sending. Decoding never produces
    /// this.
    Apart(usize),
}

impl Records<'_> {
    /// The length in bytes.
    pub fn len(&self) -> usize {
        match self {
            Records::Bytes(bytes) => bytes.len(),
            Records::Apart(len) => *len,
        }
    }

    /// Whether the length is zero.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

/// A type that can be an array element. This trait is for use within the crate.
pub trait Element<'a>: Clone {
    /// The minimum encoded size in bytes, in any version. Never zero.
    const LEAST: usize;

    /// Decodes one element.
    fn read(r: &mut Reader<'a>, flexible: bool, version: i16) -> Result<Self, DecodeError>;

    /// Encodes this element.
    fn write(&self, w: &mut Writer, flexible: bool, version: i16) -> Result<(), EncodeError>;
}

macro_rules! elements {
    ($($kind:ty: $method:ident $least:literal,)*) => {$(
        impl Element<'_> for $kind {
            const LEAST: usize = $least;

            fn read(r: &mut Reader<'_>, _: bool, _: i16) -> Result<Self, DecodeError> {
                r.$method()
            }

            fn write(&self, w: &mut Writer, _: bool, _: i16) -> Result<(), EncodeError> {
                w.$method(*self);
                Ok(())
            }
        }
    )*};
}

elements! {
    i8: i8 1,
    i16: i16 2,
    i32: i32 4,
    i64: i64 8,
    Uuid: uuid 16,
}

impl<'a> Element<'a> for Cow<'a, str> {
    const LEAST: usize = 1;

    fn read(r: &mut Reader<'a>, flexible: bool, _: i16) -> Result<Self, DecodeError> {
        r.string(flexible)
    }

    fn write(&self, w: &mut Writer, flexible: bool, _: i16) -> Result<(), EncodeError> {
        w.string(self, flexible)
    }
}
