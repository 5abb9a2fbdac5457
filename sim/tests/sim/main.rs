//! Tests that run complete simulations.

mod availability;
mod cluster;
mod jepsen;
mod lost_disks;
mod scripts;
mod seeds;
