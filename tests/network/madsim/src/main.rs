//! Tests `ottla-io` under madsim, which runs ready tasks in random order, including the network
//! threads. `../src/lib.rs` describes the workload.

mod network;
mod order;

fn main() {
    ottla_network_tests::run_each(env!("CARGO_BIN_NAME"), order::run);
}
