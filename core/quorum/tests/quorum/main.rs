//! A single-node quorum on a simulated disk, with delayed, reordered and failing operations,
//! process kills and power loss.

mod appending;
mod crash;
mod faults;
mod golden;
mod opening;
mod refusals;
mod snapshots;
mod world;
