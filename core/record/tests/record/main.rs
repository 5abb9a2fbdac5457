//! Tests of the public API against Kafka's own batches, round trips and malformed input.

mod building;
mod codecs;
mod hostile;
mod kafka;
mod rewriting;
mod samples;
mod vectors;
