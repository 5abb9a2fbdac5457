//! Tests of the binary and of in-process brokers over raw sockets. Tests with third-party clients
//! are in `tests/`.

mod check;
mod cleanup_crash_points;
mod client;
mod command_line;
mod configuration;
mod corruption;
mod crash_points;
mod data_directory;
mod docs;
mod dump;
mod durability;
mod embedded;
mod golden;
mod listeners;
mod log_repair;
mod many_brokers;
mod node;
mod process;
mod resource_limits;
mod secured_node;
mod security_settings;
mod supervisor;
