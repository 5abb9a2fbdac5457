//! The version of the library.

use std::ffi::c_char;

/// Returns the version of the loaded library. `OTTLA_VERSION` is that of the header.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_version() -> *const c_char {
    concat!(env!("CARGO_PKG_VERSION"), "\0").as_ptr().cast()
}
