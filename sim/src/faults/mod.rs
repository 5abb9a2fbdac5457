//! The fault models that change a node's files or its code. The faults of clocks, networks and
//! single calls belong to `environment`, and `world` injects all of them.

pub mod corruption;
pub mod damage;
pub(crate) mod kafka_writes;
pub mod planted;
pub(crate) mod power_loss;
