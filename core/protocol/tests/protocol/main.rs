//! Tests the codec against independent data: samples generated from the specs, Kafka's recorded
//! traffic, data directories and schemas, KafkaJS captures, and malformed input.

mod decoding_cost;
mod error_responses;
mod exchanges;
mod hostile;
mod kafkajs;
mod keys;
mod recode;
mod samples;
mod schemas;
mod stored;
mod writing;

use ottla_generator::{Message, read_specs, workspace};

/// The specs of every message here.
pub fn specs() -> Vec<Message> {
    read_specs(&workspace()).expect("the specs are in the repository")
}

/// Decodes a hexadecimal string.
pub fn unhex(text: &str) -> Vec<u8> {
    hex::decode(text).expect("the text is hexadecimal")
}
