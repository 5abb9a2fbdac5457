//! Checks that the contract host does all that CONTRACT.md allows. See also `host::conformance`.

mod connections;
mod disk;
mod faults;

use super::super::rig::{
    DONE, Disk, ROOT, Rig, bytes, make_dir, open, opened, read, remove, sync, write,
};
