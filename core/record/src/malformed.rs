//! Errors for invalid record batches. They indicate bad input from a peer or from disk, never a bug
//! in Ottla.

use std::fmt;

/// The reason a batch, a record or compressed data is invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Malformed {
    /// The input is truncated.
    Short,
    /// The message has magic 0 or 1, the formats that predate record batches.
    OldMagic(i8),
    /// The magic is unknown.
    Magic(i8),
    /// The batch length is too small for a header.
    Length(i32),
    /// The checksum does not match the contents.
    Crc,
    /// The codec ID is unknown.
    Codec(u8),
    /// A varint exceeds the maximum length.
    Varint,
    /// The length fields of a record are inconsistent.
    Record,
    /// The highest bit of a record's attributes is set.
    Attributes,
    /// The key of a record's header is not UTF-8.
    HeaderKey,
    /// The record count does not match the records.
    Count,
    /// The offset deltas are not consecutive from 0 to the last offset delta.
    Offsets,
    /// The compressed data is corrupt.
    Decompression,
    /// The decompressed or recompressed records exceed the size limit.
    TooLarge,
    /// The key or value of a control record is invalid.
    Control,
}

impl fmt::Display for Malformed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Malformed::Short => f.write_str("the batch is truncated"),
            Malformed::OldMagic(magic) => {
                write!(f, "unsupported legacy message format (magic {magic})")
            }
            Malformed::Magic(magic) => write!(f, "unknown magic byte {magic}"),
            Malformed::Length(length) => {
                write!(f, "batch length {length} is smaller than the batch header")
            }
            Malformed::Crc => f.write_str("CRC mismatch"),
            Malformed::Codec(codec) => write!(f, "unknown compression codec {codec}"),
            Malformed::Varint => f.write_str("a varint is too long"),
            Malformed::Record => f.write_str("a record has inconsistent length fields"),
            Malformed::Attributes => f.write_str("a record has invalid attributes"),
            Malformed::HeaderKey => f.write_str("the key of a record's header is not UTF-8"),
            Malformed::Count => f.write_str("the record count does not match the records"),
            Malformed::Offsets => f.write_str("the offset deltas are not consecutive"),
            Malformed::Decompression => f.write_str("the records cannot be decompressed"),
            Malformed::TooLarge => {
                f.write_str("the decompressed or recompressed records exceed the size limit")
            }
            Malformed::Control => f.write_str("invalid control record"),
        }
    }
}

impl std::error::Error for Malformed {}
