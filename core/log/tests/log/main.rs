//! Tests of one log on a disk that may do anything that the driver contract allows.

mod harness;
mod history;

mod batch_ranges;
mod chain;
mod clocks;
mod compaction;
mod copies;
mod corruption;
mod crash;
mod cursor;
mod deadlines;
mod epochs;
mod erased;
mod fill;
mod follower;
mod gaps;
mod golden;
mod holes;
mod large_files;
mod lost_markers;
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
