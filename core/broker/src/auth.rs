//! Authorized operations. Without an authorizer everything is allowed, so responses list all
//! operations.

/// The value of authorized operations that the client did not request.
pub(crate) const NOT_REQUESTED: i32 = i32::MIN;

/// On a topic: read, write, create, delete, alter, describe, describe and alter its configuration
/// (bits 3 to 8, 10, 11).
pub(crate) const TOPIC_OPERATIONS: i32 = 0b1101_1111_1000;

/// On the cluster: create, alter, describe, cluster action, describe and alter its configuration,
/// idempotent write (bits 5, 7 to 12).
pub(crate) const CLUSTER_OPERATIONS: i32 = 0b1_1111_1010_0000;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn operations_are_those_that_kafka_lists() {
        assert_eq!(TOPIC_OPERATIONS, 3576);
        assert_eq!(CLUSTER_OPERATIONS, 8096);
    }
}
