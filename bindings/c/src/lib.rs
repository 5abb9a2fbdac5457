//! The C interface to the `ottla` crate, for C, C++ and any language that can call C.
//!
//! No panic unwinds into C: [`error::call`] converts it to an error. A null or misaligned pointer
//! and a string that is not UTF-8 are errors too. The caller guarantees that all other pointers are
//! valid, and every `unsafe` block in this crate relies on that.
//!
//! `tools/generator/tests/header.rs` generates `include/ottla.h` from this crate.

mod broker;
mod error;
mod faults;
mod groups;
mod list;
mod log;
mod nodes;
mod pointers;
mod records;
mod topics;
mod wait;
