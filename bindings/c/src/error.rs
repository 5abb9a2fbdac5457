//! Errors as objects that the caller owns. No panic unwinds into C.

use std::ffi::{CString, c_char};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::ptr;

use ottla::ErrorKind;

/// The category of an error.
#[repr(C)]
#[derive(Clone, Copy)]
pub enum OttlaErrorKind {
    /// No error.
    None = 0,
    /// An argument or a setting is invalid.
    Invalid = 1,
    /// The broker is stopped or paused, or belongs to the parent process.
    Stopped = 2,
    /// The broker responded with a Kafka error. See `ottla_error_code`.
    Kafka = 3,
    /// A request or a wait timed out.
    TimedOut = 4,
    /// A disk or a thread failed, or Ottla has a bug.
    Broken = 5,
}

/// An error. Free it with `ottla_error_free`.
pub struct OttlaError {
    kind: OttlaErrorKind,
    code: Option<CString>,
    message: CString,
}

impl OttlaError {
    /// An error for an invalid argument.
    pub fn invalid(message: String) -> OttlaError {
        OttlaError::new(OttlaErrorKind::Invalid, &message)
    }

    fn new(kind: OttlaErrorKind, message: &str) -> OttlaError {
        OttlaError {
            kind,
            code: None,
            message: text(message),
        }
    }
}

impl From<ottla::Error> for OttlaError {
    fn from(error: ottla::Error) -> OttlaError {
        let kind = match error.kind() {
            ErrorKind::Invalid => OttlaErrorKind::Invalid,
            ErrorKind::Stopped => OttlaErrorKind::Stopped,
            ErrorKind::Kafka => OttlaErrorKind::Kafka,
            ErrorKind::TimedOut => OttlaErrorKind::TimedOut,
            _ => OttlaErrorKind::Broken,
        };
        OttlaError {
            code: error.code().map(text),
            ..OttlaError::new(kind, &error.to_string())
        }
    }
}

/// Converts a string to a C string, replacing NUL bytes.
pub fn text(text: &str) -> CString {
    CString::new(text.replace('\0', "\u{fffd}")).expect("NUL bytes were replaced")
}

/// Runs the body of an exported function, and converts a panic to an error.
pub fn call(work: impl FnOnce() -> Result<(), OttlaError>) -> Option<Box<OttlaError>> {
    // The `ottla` crate keeps its state behind locks that tolerate a panic.
    let done = catch_unwind(AssertUnwindSafe(work)).unwrap_or_else(|panic| {
        let why = panic.downcast_ref::<String>().map(String::as_str);
        let why = why.or_else(|| panic.downcast_ref::<&str>().copied());
        let message = format!(
            "internal error: {}; please report this bug",
            why.unwrap_or("panic")
        );
        Err(OttlaError::new(OttlaErrorKind::Broken, &message))
    });
    done.err().map(Box::new)
}

/// Returns the category of an error, or `OTTLA_ERROR_KIND_NONE` for NULL.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_error_kind(error: Option<&OttlaError>) -> OttlaErrorKind {
    error.map_or(OttlaErrorKind::None, |error| error.kind)
}

/// Returns the Kafka error name, such as `TOPIC_ALREADY_EXISTS`, or NULL if there is none. The
/// error owns the string.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_error_code(error: Option<&OttlaError>) -> *const c_char {
    let code = error.and_then(|error| error.code.as_ref());
    code.map_or(ptr::null(), |code| code.as_ptr())
}

/// Returns the error message, or an empty string for NULL. The error owns the string.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_error_message(error: Option<&OttlaError>) -> *const c_char {
    error.map_or(c"".as_ptr(), |error| error.message.as_ptr())
}

/// Frees an error. Accepts NULL.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_error_free(error: Option<Box<OttlaError>>) {
    drop(error);
}
