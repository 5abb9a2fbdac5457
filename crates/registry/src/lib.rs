//! The Schema Registry: Confluent's REST API, with its state in the topic `_schemas`.
//!
//! `model` replays the topic's records, and `rules` decides requests; both are pure. `store` reads
//! and writes the topic through a listener, like any client, and `routes` connects them to HTTP.
//! `access` asks the brokers what a caller may read.
#![forbid(unsafe_code)]

mod access;
mod audit;
mod error;
mod limits;
mod listings;
mod model;
mod responses;
mod routes;
mod rules;
mod service;
mod store;

pub use service::serve;
pub use store::TOPIC;
