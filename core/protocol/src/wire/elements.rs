//! Lazily decoded arrays, for the fields that a spec marks as `view`. With these, a request for a
//! hundred partitions allocates no memory for them.
//!
//! An array that is being built holds a vector. A decoded array holds the input bytes, which
//! [`Reader`] has validated exactly as it would for a vector. Each iteration decodes the elements
//! again, which is cheap because they contain only numbers and borrowed bytes.
//!
//! Invariants:
//! - Valid view: the bytes of a view contain exactly `count` elements. They were decoded
//!   successfully once, so decoding them again cannot fail.

use super::{DecodeError, Element, Reader};
use std::fmt;

/// An array whose elements are either in a vector or still encoded in the message.
#[derive(Clone)]
pub struct Elements<'a, T>(Storage<'a, T>);

#[derive(Clone)]
enum Storage<'a, T> {
    Owned(Vec<T>),
    Read(View<'a>),
}

/// Encoded elements, and the parameters needed to decode them.
#[derive(Clone)]
struct View<'a> {
    reader: Reader<'a>,
    count: usize,
    flexible: bool,
    version: i16,
}

impl<'a> Reader<'a> {
    /// Reads an array as a lazily decoded view.
    pub(crate) fn elements<T: Element<'a>>(
        &mut self,
        flexible: bool,
        version: i16,
    ) -> Result<Elements<'a, T>, DecodeError> {
        let at = self.position();
        let count = self.count::<T>(flexible, true)?;
        Elements::read(
            self,
            count.ok_or(DecodeError::Null { at })?,
            flexible,
            version,
        )
    }
}

impl<'a, T: Element<'a>> Elements<'a, T> {
    /// Validates `count` elements and returns a view of them.
    fn read(
        r: &mut Reader<'a>,
        count: usize,
        flexible: bool,
        version: i16,
    ) -> Result<Elements<'a, T>, DecodeError> {
        let mut reader = r.clone();
        for _ in 0..count {
            T::read(r, flexible, version)?;
        }
        reader.end_where(r);
        Ok(Elements(Storage::Read(View {
            reader,
            count,
            flexible,
            version,
        })))
    }

    /// The number of elements.
    pub fn len(&self) -> usize {
        match &self.0 {
            Storage::Owned(made) => made.len(),
            Storage::Read(view) => view.count,
        }
    }

    /// Whether the array is empty.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Iterates over the elements by value.
    pub fn iter(&self) -> Iter<'_, 'a, T> {
        Iter(match &self.0 {
            Storage::Owned(made) => Remaining::Owned(made.iter()),
            Storage::Read(view) => Remaining::Read(view.clone()),
        })
    }

    /// Returns the elements as a mutable vector, decoding them first if necessary.
    pub fn to_mut(&mut self) -> &mut Vec<T> {
        if let Storage::Read(_) = self.0 {
            self.0 = Storage::Owned(self.iter().collect());
        }
        match &mut self.0 {
            Storage::Owned(made) => made,
            Storage::Read(_) => unreachable!("the view was just decoded"),
        }
    }
}

/// An iterator over [`Elements`].
#[derive(Clone)]
pub struct Iter<'e, 'a, T>(Remaining<'e, 'a, T>);

#[derive(Clone)]
enum Remaining<'e, 'a, T> {
    Owned(std::slice::Iter<'e, T>),
    Read(View<'a>),
}

impl<'a, T: Element<'a>> Iterator for Iter<'_, 'a, T> {
    type Item = T;

    fn next(&mut self) -> Option<T> {
        match &mut self.0 {
            Remaining::Owned(made) => made.next().cloned(),
            Remaining::Read(view) => {
                view.count = view.count.checked_sub(1)?;
                let element = T::read(&mut view.reader, view.flexible, view.version);
                Some(element.expect("valid view: the elements were decoded once"))
            }
        }
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        let left = match &self.0 {
            Remaining::Owned(made) => made.len(),
            Remaining::Read(view) => view.count,
        };
        (left, Some(left))
    }
}

impl<'a, T: Element<'a>> ExactSizeIterator for Iter<'_, 'a, T> {}

impl<'e, 'a, T: Element<'a>> IntoIterator for &'e Elements<'a, T> {
    type Item = T;
    type IntoIter = Iter<'e, 'a, T>;

    fn into_iter(self) -> Iter<'e, 'a, T> {
        self.iter()
    }
}

impl<T> Default for Elements<'_, T> {
    fn default() -> Self {
        Vec::new().into()
    }
}

impl<T> From<Vec<T>> for Elements<'_, T> {
    fn from(made: Vec<T>) -> Self {
        Elements(Storage::Owned(made))
    }
}

impl<T, const N: usize> From<[T; N]> for Elements<'_, T> {
    fn from(made: [T; N]) -> Self {
        Vec::from(made).into()
    }
}

impl<T> FromIterator<T> for Elements<'_, T> {
    fn from_iter<I: IntoIterator<Item = T>>(elements: I) -> Self {
        Vec::from_iter(elements).into()
    }
}

/// Compares the elements, regardless of how they are stored.
impl<'a, T: Element<'a> + PartialEq> PartialEq for Elements<'a, T> {
    fn eq(&self, other: &Self) -> bool {
        self.iter().eq(other)
    }
}

impl<'a, T: Element<'a> + fmt::Debug> fmt::Debug for Elements<'a, T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::super::{DecodeError, Writer};
    use super::*;

    #[test]
    fn view_has_the_same_elements_as_a_vector() {
        let made = Elements::from(vec![7i32, -1, 3]);
        let mut w = Writer::new();
        w.elements(&made, false, 0).unwrap();
        w.i8(5);
        let (bytes, _) = w.finish();
        let mut r = Reader::new(&bytes);
        let mut read: Elements<'_, i32> = r.elements(false, 0).unwrap();
        assert_eq!(r.i8(), Ok(5));
        assert_eq!((read.len(), read.iter().len()), (3, 3));
        assert_eq!(read, made);
        assert_eq!(format!("{read:?}"), "[7, -1, 3]");
        read.to_mut().push(4);
        assert_ne!(read, made);
        assert!(read.iter().eq([7, -1, 3, 4]));
    }

    #[test]
    fn view_rejects_the_same_input_as_a_vector() {
        for (bytes, why) in [
            (&[0, 0, 0, 2, 0, 0, 0][..], "a count"),
            (&[0xff; 4], "null"),
            (&[0, 0], "half a count"),
        ] {
            let viewed = Reader::new(bytes).elements::<i32>(false, 0).map(drop);
            let unpacked = Reader::new(bytes).array::<i32>(false, 0).map(drop);
            assert!(unpacked.is_err(), "{why}");
            assert_eq!(viewed, unpacked, "{why}");
        }
        // The count is plausible, but the second string is truncated.
        let bytes = [3, 1, 4, b'x'];
        let viewed = Reader::new(&bytes).elements::<std::borrow::Cow<'_, str>>(true, 0);
        let short = DecodeError::Short {
            at: 3,
            wanted: 3,
            left: 1,
        };
        assert_eq!(viewed.map(drop), Err(short));
    }
}
