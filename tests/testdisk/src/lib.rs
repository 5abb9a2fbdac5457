//! An in-memory disk for tests of machines and their parts.
//!
//! - [`Disk`] performs disk operations on `ottla-media`.
//! - [`Underway`] executes and completes them in any order that the driver contract allows.
//! - [`fates`] chooses what survives a power loss.
//! - [`recorded`] unpacks the data directories that Apache Kafka wrote.
//! - [`sample`] chooses which of many cases a test runs.
//!
//! The test owns the disk and the operations in flight. It issues the machine's operations and
//! passes their results back. This crate checks nothing itself.
#![forbid(unsafe_code)]

mod disk;
mod fates;
mod recorded;
mod sample;
mod underway;

pub use disk::{Disk, ROOT, file_of};
pub use fates::fates;
pub use recorded::{EXPECTED, Files, expected, recorded};
pub use sample::{sample, seed};
pub use underway::Underway;
