//! The log directories, and what each has once for all its logs: checkpoints, an inventory, a
//! journal and disk space.

pub(crate) mod checkpoints;
pub(crate) mod disk_space;
mod inventory_append;
pub(crate) mod journals;
pub(crate) mod log_dir;
mod spare_space;
pub(crate) mod stored_inventory;
