//! Converts between the client's types and plain Python values.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use ottla::client::{self, Start, TopicPartition};
use pyo3::exceptions::{PyRuntimeError, PyValueError};
use pyo3::prelude::*;

use super::tokens::TokenRequests;
use crate::error::exception;

/// The names and values of settings, and the requests for a token provider.
pub type Settings = (Vec<(String, String)>, Option<Py<TokenRequests>>);
/// A topic and a partition.
pub type Partition = (String, i32);
/// The name of a kind of [`Start`], and its offset or timestamp.
pub type Place = (String, i64);
/// A partition, and the offset and metadata to commit for it.
pub type Commit = (Partition, i64, String);
/// The fields of `ottla.PartitionStatus`.
type PartitionStatus = (
    String,
    i32,
    Option<i32>,
    usize,
    Option<i64>,
    Option<i64>,
    Option<String>,
);
/// The fields of `ottla.Status`.
pub type Status = (String, Option<String>, usize, Vec<PartitionStatus>);

/// Locks a mutex that is only held to move values, so that poisoning means nothing.
#[inline]
pub fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The `KafkaError` for an error of the client.
#[cold]
pub fn raised(error: client::Error) -> PyErr {
    Python::attach(|py| exception(py, &error.into()))
}

/// The error for a subclass that has skipped the constructor of its base class.
#[cold]
pub fn not_started() -> PyErr {
    PyRuntimeError::new_err("the client has not been started: call super().__init__()")
}

/// Python has checked that the number is not negative. A timeout of decades means none.
pub fn duration(seconds: f64) -> Duration {
    match seconds < 1e9 {
        true => Duration::try_from_secs_f64(seconds).unwrap_or_default(),
        false => Duration::MAX,
    }
}

pub fn partition((topic, index): Partition) -> TopicPartition {
    TopicPartition::new(topic, index)
}

pub fn partitions(all: &[TopicPartition]) -> Vec<Partition> {
    let pair = |it: &TopicPartition| (it.topic.to_string(), it.partition);
    all.iter().map(pair).collect()
}

pub fn commits(all: Vec<Commit>) -> Vec<client::OffsetCommit> {
    let convert = |(id, offset, metadata): Commit| client::OffsetCommit {
        partition: partition(id),
        offset: offset.into(),
        metadata,
    };
    all.into_iter().map(convert).collect()
}

/// The metrics as JSON.
pub fn metrics(metrics: Result<client::Metrics, client::Error>) -> PyResult<String> {
    Ok(serde_json::json!(metrics.map_err(raised)?).to_string())
}

pub fn start((kind, number): Place) -> PyResult<Start> {
    Ok(match &*kind {
        "committed" => Start::Committed,
        "earliest" => Start::Earliest,
        "latest" => Start::Latest,
        "offset" => Start::Offset(number),
        "timestamp" => Start::Timestamp(number),
        _ => return Err(PyValueError::new_err(format!("unknown start {kind}"))),
    })
}

pub fn status(status: Result<client::Status, client::Error>) -> PyResult<Status> {
    let status = status.map_err(raised)?;
    let partitions = status.partitions.into_iter().map(|it| {
        (
            it.topic,
            it.partition,
            it.leader,
            it.buffered_records,
            it.position,
            it.lag,
            it.waiting,
        )
    });
    Ok((
        status.state,
        status.waiting,
        status.buffered_bytes,
        partitions.collect(),
    ))
}
