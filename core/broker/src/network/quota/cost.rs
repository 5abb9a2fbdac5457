//! The CPU time that `request_percentage` charges, in nanoseconds. The core has no clock within a
//! turn, so this is a model.
//!
//! The costs of batches and record bytes come from the broker thread's CPU time in
//! `docs/benchmarks.md`, split evenly between producing and fetching: about 25 µs for a batch of one
//! record, and about 2 ns per byte in large batches. The other two costs are estimates.

/// Receiving a request and sending its response, including the system calls.
pub const REQUEST_NS: f64 = 20_000.0;

/// Appending to a partition or reading from it.
const PARTITION_NS: f64 = 12_000.0;

/// Copying or checksumming a byte of records.
const RECORD_BYTE_NS: f64 = 1.0;

/// Decoding or encoding any other byte, and the lookups for the field that it belongs to.
const FIELD_BYTE_NS: f64 = 20.0;

/// The cost of a Produce or a Fetch.
pub fn of_records(partitions: usize, bytes: usize) -> f64 {
    REQUEST_NS + partitions as f64 * PARTITION_NS + bytes as f64 * RECORD_BYTE_NS
}

/// The cost of a request's or a response's body, for the other APIs.
pub fn of_fields(bytes: usize) -> f64 {
    bytes as f64 * FIELD_BYTE_NS
}
