//! The result of a request that may change the registry.

use crate::model::Record;

/// The response holds once all the records are appended, as one batch.
#[derive(Debug)]
pub struct Decision<T> {
    pub response: T,
    pub records: Vec<Record>,
}

impl<T> Decision<T> {
    pub fn new(response: T, records: Vec<Record>) -> Decision<T> {
        Decision { response, records }
    }

    pub fn unchanged(response: T) -> Decision<T> {
        Decision::new(response, Vec::new())
    }
}
