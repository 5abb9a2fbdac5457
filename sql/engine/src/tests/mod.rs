//! Tests that drive a dataflow as a worker does, with statements, records and a state topic.

mod aggregates;
mod clocks;
mod encoding;
mod expressions;
mod joins;
mod merging;
mod recovery;
mod repairs;
mod replacing;
mod run;
mod spilling;
mod stateless;
mod store;
