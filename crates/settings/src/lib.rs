//! The settings and errors that a node and the tools share, so that no tool depends on the node.
//!
//! | Purpose | Modules |
//! |---|---|
//! | Values of settings | [`address`], [`providers`] |
//! | Errors at startup | [`failure`] |
//!
//! This crate has no process-wide state.
#![forbid(unsafe_code)]

pub mod address;
pub mod failure;
pub mod providers;
