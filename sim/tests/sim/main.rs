//! Tests that run complete simulations.

mod availability;
mod cluster;
mod jepsen;
mod log_dirs;
mod lost_disks;
mod scale;
mod scripts;
mod seeds;
