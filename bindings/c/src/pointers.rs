//! Validates and reads the pointers that C callers pass.

use std::ffi::{CStr, c_char, c_void};
use std::mem::MaybeUninit;
use std::{ptr, slice};

use crate::error::OttlaError;

/// A nullable C string. Rust only reads those of C callers.
#[repr(transparent)]
#[derive(Clone, Copy)]
pub struct Text(*const c_char);

impl Text {
    /// A string to return to C. It is valid as long as its argument.
    pub fn of(text: &CStr) -> Text {
        Text(text.as_ptr())
    }

    /// Like `of`, for a NUL-terminated string inside a larger buffer.
    pub fn at(first: *const u8) -> Text {
        Text(first.cast())
    }

    /// A NULL string to return to C.
    pub fn null() -> Text {
        Text(ptr::null())
    }

    /// Reads a required string. `what` names it in error messages.
    pub fn read(&self, what: &str) -> Result<&str, OttlaError> {
        let missing = || OttlaError::invalid(format!("{what} is NULL: pass a string"));
        self.read_optional(what)?.ok_or_else(missing)
    }

    /// Like `read`, but the error does not show the string.
    pub fn read_secret(&self, what: &str) -> Result<&str, OttlaError> {
        match self.read(what) {
            Err(_) if !self.0.is_null() => Err(OttlaError::invalid(format!("{what} is not UTF-8"))),
            result => result,
        }
    }

    /// Reads an optional string.
    pub fn read_optional(&self, what: &str) -> Result<Option<&str>, OttlaError> {
        if self.0.is_null() {
            return Ok(None);
        }
        // SAFETY: the C caller guarantees a NUL-terminated string that outlives the call.
        let text = unsafe { CStr::from_ptr(self.0) };
        let text = text.to_str().map_err(|_| {
            let shown = text.to_string_lossy();
            OttlaError::invalid(format!("{what} is not UTF-8: {shown:?}"))
        })?;
        Ok(Some(text))
    }
}

/// Rejects a NULL object.
pub fn given<T>(object: Option<T>, what: &str) -> Result<T, OttlaError> {
    object.ok_or_else(|| OttlaError::invalid(format!("{what} is NULL")))
}

/// Stores a new object in an output pointer, or NULL after a failure.
pub fn fill<T>(
    place: Option<&mut MaybeUninit<Option<Box<T>>>>,
    what: &str,
    make: impl FnOnce() -> Result<T, OttlaError>,
) -> Result<(), OttlaError> {
    let place = given(place, what)?.write(None);
    *place = Some(Box::new(make()?));
    Ok(())
}

/// Reads an array. NULL is an empty array.
///
/// # Safety
///
/// The pointer must be null, or point to `len` values that stay valid and unchanged for `'a`.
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
    // SAFETY: the pointer and the length were checked above; the caller guarantees the rest.
    Ok(unsafe { slice::from_raw_parts(first, len) })
}

/// The value behind a pointer that may be null.
///
/// # Safety
///
/// The pointer is null or valid for `'a`.
pub unsafe fn optional<'a, T>(value: *const T, what: &str) -> Result<Option<&'a T>, OttlaError> {
    // SAFETY: guaranteed by this function's caller.
    Ok(unsafe { array(value, usize::from(!value.is_null()), what) }?.first())
}

/// Reads bytes. NULL is `None`, which differs from an empty value.
///
/// # Safety
///
/// See [`array`].
pub unsafe fn bytes(
    first: *const c_void,
    len: usize,
    what: &str,
) -> Result<Option<Vec<u8>>, OttlaError> {
    // SAFETY: guaranteed by this function's caller.
    Ok(unsafe { borrowed(first, len, what) }?.map(<[u8]>::to_vec))
}

/// Like [`bytes`], without a copy.
///
/// # Safety
///
/// See [`array`].
#[inline]
pub unsafe fn borrowed<'a>(
    first: *const c_void,
    len: usize,
    what: &str,
) -> Result<Option<&'a [u8]>, OttlaError> {
    // SAFETY: guaranteed by this function's caller.
    let bytes = unsafe { array(first.cast::<u8>(), len, what) }?;
    Ok((!first.is_null()).then_some(bytes))
}

/// A struct that C callers fill. It starts with its size, so that later versions can append fields.
///
/// # Safety
///
/// The type must be `repr(C)`, start with `size: usize`, and be valid for any bytes.
pub unsafe trait Growing: Copy {
    /// Its name in C.
    const NAME: &'static str;
    /// Its sizes in earlier releases.
    const EARLIER_SIZES: &[usize] = &[];
}

/// Copies the caller's struct. NULL reads as all zeros. The fields that a caller from an
/// earlier release lacks are zero too.
///
/// # Safety
///
/// The pointer must be null, or valid for as many bytes as its first field specifies.
pub unsafe fn filled<T: Growing>(from: *const T) -> Result<T, OttlaError> {
    if from.is_null() {
        // SAFETY: the trait guarantees that any bytes are a valid value.
        return Ok(unsafe { MaybeUninit::zeroed().assume_init() });
    }
    let (name, known) = (T::NAME, size_of::<T>());
    if !from.is_aligned() {
        let why = format!("the pointer to {name} is misaligned");
        return Err(OttlaError::invalid(why));
    }
    // SAFETY: the pointer is aligned, and the struct starts with its size.
    let size = unsafe { from.cast::<usize>().read() };
    if size != known && !T::EARLIER_SIZES.contains(&size) {
        let why = format!(
            "{name}.size is {size}: set it to sizeof({name}), which is {known} in this version"
        );
        return Err(OttlaError::invalid(why));
    }
    let mut value = MaybeUninit::<T>::zeroed();
    // SAFETY: the pointer is valid for this size, which fits, and any bytes are a valid value.
    unsafe {
        ptr::copy_nonoverlapping(from.cast::<u8>(), value.as_mut_ptr().cast(), size);
        Ok(value.assume_init())
    }
}
