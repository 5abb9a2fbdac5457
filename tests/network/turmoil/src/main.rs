//! Tests `ottla-io` on turmoil's simulated network, with partitions, half-open connections and host
//! crashes in an order that a seed determines. `../src/lib.rs` describes the workload.

mod network;
mod partitions;

fn main() {
    ottla_network_tests::run_each(env!("CARGO_BIN_NAME"), partitions::run);
}
