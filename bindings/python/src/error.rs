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

/// The `KafkaError` for an error, with its attributes.
pub fn exception(py: Python<'_>, error: &Error) -> PyErr {
    let raised = KafkaError::new_err(error.to_string());
    let value = raised.value(py);
    let described = value
        .setattr("kind", error.kind().name())
        .and_then(|()| value.setattr("code", error.code()))
        .and_then(|()| value.setattr("recovery", error.recovery().name()))
        .and_then(|()| value.setattr("outcome", error.outcome().name()))
        .and_then(|()| match error.partition() {
            Some(pair) => {
                let values = py.import("ottla.values")?;
                value.setattr("partition", values.call_method1("TopicPartition", pair)?)
            }
            None => Ok(()),
        });
    described.err().unwrap_or(raised)
}

pyo3::create_exception!(
    ottla,
    SchemaError,
    KafkaError,
    "A failure of a serializer, a deserializer or the Schema Registry. `reason` classifies it."
);

/// The `SchemaError` for an error, with its attributes.
#[cold]
pub fn schema_exception(error: ottla::schemas::Error) -> PyErr {
    Python::attach(|py| {
        let raised = SchemaError::new_err(error.to_string());
        let value = raised.value(py);
        let recovery = if error.is_retriable() {
            "retry"
        } else {
            "fatal"
        };
        let described = value
            .setattr("kind", "schema")
            .and_then(|()| value.setattr("code", py.None()))
            .and_then(|()| value.setattr("recovery", recovery))
            .and_then(|()| value.setattr("outcome", "not-written"))
            .and_then(|()| value.setattr("reason", error.kind.name()))
            .and_then(|()| value.setattr("registry_code", error.code));
        described.err().unwrap_or(raised)
    })
}
