//! The kinds of entries: their size in memory, and their keys and timers in the store.

use std::ops::Add;

use crate::error::{Error, Result};

/// The estimated memory of an entry besides its bytes: its slot, its share of an `Index`, and the
/// allocator's rounding.
const OVERHEAD_BYTES: usize = 64;
/// The same with an index that allocates for each key, and with timers.
const LARGE_OVERHEAD_BYTES: usize = 128;

/// The size of some state.
#[derive(Clone, Copy, Default)]
pub(crate) struct Size {
    pub(crate) entries: usize,
    pub(crate) bytes: usize,
}

impl Add for Size {
    type Output = Size;

    fn add(self, other: Size) -> Size {
        Size {
            entries: self.entries + other.entries,
            bytes: self.bytes + other.bytes,
        }
    }
}

/// The form of a slab's entries. A key in the state topic may end in a suffix.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Layout {
    Hashed,
    Sorted,
    /// The suffix is the window's start. The store has it first, so that a window is one range.
    Windows,
    /// The suffix is the start, and the value starts with the end. The store has the suffix
    /// inverted, so that a scan finds the latest entry first. A timer is the end and the full key.
    Sessions,
    /// The suffix is a time and a sequence number, and is inverted too. A timer is the suffix and
    /// the key, and its value is the entry's first byte.
    Rows,
}

impl Layout {
    /// Splits a full key into the key and its suffix.
    pub(super) fn split(self, key: &[u8]) -> (&[u8], &[u8]) {
        key.split_at(key.len() - self.suffix_length())
    }

    fn suffix_length(self) -> usize {
        match self {
            Layout::Hashed | Layout::Sorted => 0,
            Layout::Windows | Layout::Sessions => 8,
            Layout::Rows => 16,
        }
    }

    /// The estimated memory of an entry whose key and value have `length` bytes together.
    pub(super) fn memory(self, key_length: usize, length: usize) -> usize {
        match self {
            Layout::Hashed | Layout::Windows => length + OVERHEAD_BYTES,
            Layout::Sorted => length + key_length + LARGE_OVERHEAD_BYTES,
            Layout::Sessions | Layout::Rows => length + LARGE_OVERHEAD_BYTES,
        }
    }

    pub(super) fn has_timers(self) -> bool {
        matches!(self, Layout::Sessions | Layout::Rows)
    }

    /// Appends the key that an entry has in the store.
    pub(super) fn write_key(self, key: &[u8], suffix: &[u8], out: &mut Vec<u8>) {
        if self == Layout::Windows {
            out.extend_from_slice(suffix);
            out.extend_from_slice(key);
        } else {
            out.extend_from_slice(key);
            out.extend(suffix.iter().map(|it| !it));
        }
    }

    /// The inverse of `write_key`: appends the full key.
    pub(super) fn read_key(self, stored: &[u8], out: &mut Vec<u8>) -> Result<()> {
        if stored.len() < self.suffix_length() {
            return Err(Error::corrupt());
        }
        if self == Layout::Windows {
            let (suffix, key) = stored.split_at(self.suffix_length());
            out.extend_from_slice(key);
            out.extend_from_slice(suffix);
        } else {
            let (key, suffix) = self.split(stored);
            self.write_key(key, suffix, out);
        }
        Ok(())
    }

    /// Appends the key of an entry's timer.
    pub(super) fn write_timer(self, full_key: &[u8], value: &[u8], out: &mut Vec<u8>) {
        let (key, suffix) = self.split(full_key);
        let parts = match self {
            Layout::Sessions => [&value[..8], full_key],
            _ => [suffix, key],
        };
        parts.iter().for_each(|it| out.extend_from_slice(it));
    }
}
