//! Consumer groups (KIP-848).

pub mod driver;
mod heartbeats;
mod kafka_replay;
mod migration;
mod offsets;
mod random;
mod records;
mod regexes;
