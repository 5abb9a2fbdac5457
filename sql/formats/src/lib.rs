//! Converts between Kafka records and rows.
