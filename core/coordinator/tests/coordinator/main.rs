//! Tests the coordinators on their runtime: requests, responses, and the state after a crash.

mod consumers;
mod list_groups;
mod members;
mod new_partitions;
mod offsets;
mod share_groups;
mod share_state;
mod static_members;
mod streams;
mod transactions;
mod world;
