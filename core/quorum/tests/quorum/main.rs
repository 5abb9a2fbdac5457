//! A single-node quorum on a simulated disk, with delayed, reordered and failing operations,
//! process kills and power loss.

mod appending;
mod crash;
mod faults;
mod golden;
mod rejected_directories;
mod snapshots;
mod startup;
mod world;
