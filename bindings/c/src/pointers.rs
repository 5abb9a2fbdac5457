//! What callers point at. In: pointers as C has them. Out: what they lead to, or a sentence about what is wrong with them. C2.

use std::ffi::{CStr, c_char, c_void};
use std::mem::MaybeUninit;
use std::{ptr, slice};

use crate::error::OttlaError;

/// A text as C has it, which may be null. Those that Rust reads come from callers: only they and [`Text::of`] make one.
#[repr(transparent)]
#[derive(Clone, Copy)]
pub struct Text(*const c_char);

impl Text {
    /// For callers, as long as the text stays.
    pub fn of(text: &CStr) -> Text {
        Text(text.as_ptr())
    }

    /// For callers: none.
    pub fn null() -> Text {
        Text(ptr::null())
    }

    /// The text; `what` it is, for the sentence about one that is missing.
    pub fn read(&self, what: &str) -> Result<&str, OttlaError> {
        let missing = || OttlaError::invalid(format!("{what} is NULL: pass a string"));
        self.read_optional(what)?.ok_or_else(missing)
    }

    /// The text; none of null.
    pub fn read_optional(&self, what: &str) -> Result<Option<&str>, OttlaError> {
        if self.0.is_null() {
            return Ok(None);
        }
        // SAFETY: it is a C caller's, who promises a text that ends with a zero byte and stays during the call.
        let text = unsafe { CStr::from_ptr(self.0) };
        let text = text.to_str().map_err(|_| {
            let shown = text.to_string_lossy();
            OttlaError::invalid(format!("{what} is not UTF-8: {shown:?}"))
        })?;
        Ok(Some(text))
    }
}

/// An object that a call is about.
pub fn given<T>(object: Option<T>, what: &str) -> Result<T, OttlaError> {
    object.ok_or_else(|| OttlaError::invalid(format!("{what} is NULL")))
}

/// What a call fills: an object, or NULL when it fails.
pub fn fill<T>(
    place: Option<&mut MaybeUninit<Option<Box<T>>>>,
    what: &str,
    make: impl FnOnce() -> Result<T, OttlaError>,
) -> Result<(), OttlaError> {
    let place = given(place, what)?.write(None);
    *place = Some(Box::new(make()?));
    Ok(())
}

/// Values that lie one after the other; null is none of them.
///
/// # Safety
///
/// There are `len` of them, or the pointer is null; they stay and do not change for `'a`.
pub unsafe fn array<'a, T>(first: *const T, len: usize, what: &str) -> Result<&'a [T], OttlaError> {
    match (first.is_null(), len) {
        (_, 0) => return Ok(&[]),
        (true, _) => {
            return Err(OttlaError::invalid(format!(
                "{what} is NULL, but its length is {len}"
            )));
        }
        _ => {}
    }
    if !first.is_aligned()
        || len
            .checked_mul(size_of::<T>())
            .is_none_or(|all| all > isize::MAX as usize)
    {
        return Err(OttlaError::invalid(format!(
            "{what} is misaligned, or its length of {len} is too large"
        )));
    }
    // SAFETY: not null, aligned, no longer than memory; the rest is the caller's promise.
    Ok(unsafe { slice::from_raw_parts(first, len) })
}

/// The value behind a pointer that may be null.
///
/// # Safety
///
/// The pointer is null or valid for `'a`.
pub unsafe fn optional<'a, T>(value: *const T, what: &str) -> Result<Option<&'a T>, OttlaError> {
    // SAFETY: as of this function.
    Ok(unsafe { array(value, usize::from(!value.is_null()), what) }?.first())
}

/// Bytes; null is none, which differs from an empty value.
///
/// # Safety
///
/// As of [`array`].
pub unsafe fn bytes(
    first: *const c_void,
    len: usize,
    what: &str,
) -> Result<Option<Vec<u8>>, OttlaError> {
    // SAFETY: as of this function.
    let bytes = unsafe { array(first.cast::<u8>(), len, what) }?;
    Ok((!first.is_null()).then(|| bytes.to_vec()))
}

/// A struct that callers fill. It begins with its size as the caller knows it, so that it can grow at its end.
///
/// # Safety
///
/// It is `repr(C)`, its first field is `size: usize`, and whatever bytes C writes into it are a value of it.
pub unsafe trait Growing: Copy {
    /// Its name in C.
    const NAME: &'static str;
}

/// What the caller has filled; of null all zero. Once a struct has grown, the smaller sizes of before are taken, too, and the rest is zero.
///
/// # Safety
///
/// The pointer is null, or leads to as many bytes as the first field says.
pub unsafe fn filled<T: Growing>(from: *const T) -> Result<T, OttlaError> {
    if from.is_null() {
        // SAFETY: any bytes are a value, says the trait.
        return Ok(unsafe { MaybeUninit::zeroed().assume_init() });
    }
    let (name, known) = (T::NAME, size_of::<T>());
    if !from.is_aligned() {
        let why = format!("the pointer to {name} is misaligned");
        return Err(OttlaError::invalid(why));
    }
    // SAFETY: it is aligned, and the size is there.
    let size = unsafe { from.cast::<usize>().read() };
    if size != known {
        let why = format!(
            "{name}.size is {size}: set it to sizeof({name}), which is {known} in this version"
        );
        return Err(OttlaError::invalid(why));
    }
    // SAFETY: it is aligned and has so many bytes, and any are a value.
    Ok(unsafe { from.read() })
}
