//! The Schema Registry: Confluent's REST API, with its state in the topic _schemas.
#![forbid(unsafe_code)]
