//! The embedded broker for C, C++ and every language that calls C: the facade `ottla`, one function for each of its verbs.
//!
//! C1: no panic crosses the border; [`error::call`] makes it an error.
//! C2: a pointer that is null, or not aligned, or a text that is not UTF-8 is an error. That other pointers lead to what their types say is the
//! caller's promise: on it rests every `unsafe` of this crate.
//!
//! `include/ottla.h` is made of the comments and types here, by `tools/generator/tests/header.rs`.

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
