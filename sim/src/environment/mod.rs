//! The surroundings of the nodes: virtual time, clocks, the network, disks and configuration.

pub mod agenda;
pub mod chance;
pub mod clock;
pub mod flaws;
pub mod net;
pub mod node_config;
pub mod storage;
