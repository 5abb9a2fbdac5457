//! Converts the errors of the broker and the client to `ottla.KafkaError`.

use ottla::Error;
use pyo3::exceptions::PyException;
use pyo3::prelude::*;

pyo3::create_exception!(
    ottla,
    KafkaError,
    PyException,
    "A failed operation. `kind` classifies it, and `code` is the Kafka error name, if any."
);

/// The `KafkaError` for an error, with its `kind`, `code`, `recovery` and `outcome` attributes.
pub fn exception(py: Python<'_>, error: &Error) -> PyErr {
    let raised = KafkaError::new_err(error.to_string());
    let value = raised.value(py);
    let described = value
        .setattr("kind", error.kind().name())
        .and_then(|()| value.setattr("code", error.code()))
        .and_then(|()| value.setattr("recovery", error.recovery().name()))
        .and_then(|()| value.setattr("outcome", error.outcome().name()));
    described.err().unwrap_or(raised)
}
