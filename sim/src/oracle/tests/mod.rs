//! Test support for the oracles. The tests themselves are in the file of each oracle.

pub(crate) mod rig;
pub(crate) mod rig_groups;
pub(crate) mod rig_transactions;
