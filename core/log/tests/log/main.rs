//! Tests of one log on a disk that may do anything that the driver contract allows.

mod harness;

mod batch_ranges;
mod clocks;
mod compaction;
mod crash;
mod cursor;
mod epochs;
mod follower;
mod golden;
mod large_files;
mod memory;
mod orphans;
mod reading;
mod removal;
mod repair;
mod retention;
mod time_lookup;
mod transactions;
mod validation;
mod writing;
