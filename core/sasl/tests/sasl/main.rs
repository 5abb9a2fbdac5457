//! Tests the mechanisms, JWT validation and the configuration parsers.

mod configuration;
mod exchanges;
mod jwt;
