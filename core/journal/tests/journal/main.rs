//! Runs a journal on an in-memory disk, with operations in any order that the contract allows.

mod crashes;
mod replaced;
mod rig;
mod syncs;
