//! The file formats that both a node and the tools read: Java's [`properties`], and the
//! [`manifest`] of a tiered partition with its [`codec`].
//!
//! Functions have no side effects, and never trust their input.
#![forbid(unsafe_code)]

pub mod codec;
pub mod manifest;
pub mod properties;
