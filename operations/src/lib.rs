//! Operations on any Kafka cluster, shared by the command line and the console.
#![forbid(unsafe_code)]

pub mod records;
