//! Reads the arguments of `send`. The usual types are converted here. All others go through
//! `python/ottla/_arguments.py`, which also raises the errors.

use std::borrow::Cow;

use ottla::client::{self, Outgoing, RecordHeader};
use pyo3::call::PyCallArgs;
use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyDict, PyInt, PyList, PyString, PyTuple};

/// The name and value of a header.
pub type Header = (String, Option<Vec<u8>>);

/// The arguments of `send`, as the application has passed them.
pub struct Arguments<'a, 'py> {
    pub topic: &'a Bound<'py, PyAny>,
    pub value: &'a Bound<'py, PyAny>,
    pub key: Option<&'a Bound<'py, PyAny>>,
    pub headers: Option<&'a Bound<'py, PyAny>>,
    pub timestamp: Option<&'a Bound<'py, PyAny>>,
    pub partition: Option<&'a Bound<'py, PyAny>>,
}

/// A record to send. It borrows from `bytes` and `str` objects, which are immutable.
pub struct Record<'a> {
    pub key: Option<Cow<'a, [u8]>>,
    pub value: Option<Cow<'a, [u8]>>,
    pub headers: Vec<Header>,
    pub timestamp: i64,
    pub partition: Option<i32>,
}

impl<'a> Arguments<'a, '_> {
    #[inline]
    pub fn topic(&self) -> PyResult<&'a str> {
        if !self.topic.is_instance_of::<PyString>() {
            check(self.topic.py(), "string", ("topic", self.topic))?;
        }
        self.topic.cast::<PyString>()?.to_str()
    }

    #[inline]
    pub fn record(&self) -> PyResult<Record<'a>> {
        let timestamp = self.timestamp.map(|it| integer("timestamp", it, i64::MAX));
        let partition = self
            .partition
            .map(|it| integer("partition", it, i32::MAX.into()));
        Ok(Record {
            key: self.key.map_or(Ok(None), |key| data("key", key))?,
            value: data("value", self.value)?,
            headers: self.headers.map_or(Ok(Vec::new()), headers)?,
            timestamp: timestamp.unwrap_or_else(|| Ok(client::Producer::now_ms()))?,
            partition: partition.transpose()?.map(|it| it as i32),
        })
    }
}

impl Record<'_> {
    pub fn into_owned(self) -> Record<'static> {
        Record {
            key: self.key.map(|it| it.into_owned().into()),
            value: self.value.map(|it| it.into_owned().into()),
            headers: self.headers,
            timestamp: self.timestamp,
            partition: self.partition,
        }
    }

    /// The argument for [`Record::outgoing`].
    #[inline]
    pub fn headers(&self) -> Vec<RecordHeader<'_>> {
        let headers = self.headers.iter().map(|(name, value)| RecordHeader {
            key: name.as_bytes(),
            value: value.as_deref(),
        });
        headers.collect()
    }

    #[inline]
    pub fn outgoing<'a>(&'a self, headers: &'a [RecordHeader<'a>]) -> Outgoing<'a> {
        Outgoing {
            key: self.key.as_deref(),
            value: self.value.as_deref(),
            headers,
            timestamp: self.timestamp,
            partition: self.partition,
        }
    }
}

#[cold]
fn check<'py>(
    py: Python<'py>,
    function: &str,
    arguments: impl PyCallArgs<'py>,
) -> PyResult<Bound<'py, PyAny>> {
    let module = py.import("ottla._arguments")?;
    module.call_method1(function, arguments)
}

#[inline]
fn data<'a>(name: &str, value: &'a Bound<'_, PyAny>) -> PyResult<Option<Cow<'a, [u8]>>> {
    if let Ok(bytes) = value.cast_exact::<PyBytes>() {
        Ok(Some(bytes.as_bytes().into()))
    } else if let Ok(text) = value.cast_exact::<PyString>() {
        Ok(Some(text.to_str()?.as_bytes().into()))
    } else if value.is_none() {
        Ok(None)
    } else {
        let bytes = check(value.py(), "data", (name, value))?;
        Ok(Some(bytes.cast::<PyBytes>()?.as_bytes().to_vec().into()))
    }
}

fn integer(name: &str, value: &Bound<'_, PyAny>, most: i64) -> PyResult<i64> {
    if value.is_exact_instance_of::<PyInt>()
        && let Ok(number) = value.extract::<i64>()
        && (0..=most).contains(&number)
    {
        return Ok(number);
    }
    check(value.py(), "integer", (name, value, 0, most))?.extract()
}

fn headers(all: &Bound<'_, PyAny>) -> PyResult<Vec<Header>> {
    let usual: Option<PyResult<_>> = match (all.cast_exact::<PyDict>(), all.cast_exact::<PyList>())
    {
        (Ok(dict), _) => Some(dict.items().iter().map(|it| header(&it)).collect()),
        (_, Ok(list)) => Some(list.iter().map(|it| header(&it)).collect()),
        _ => None,
    };
    if let Some(Ok(headers)) = usual {
        return Ok(headers);
    }
    let pairs = check(all.py(), "headers", (all,))?;
    pairs.try_iter()?.map(|it| header(&it?)).collect()
}

fn header(pair: &Bound<'_, PyAny>) -> PyResult<Header> {
    let (name, value): (String, Bound<'_, PyAny>) = pair.cast::<PyTuple>()?.extract()?;
    Ok((name, data("headers", &value)?.map(Cow::into_owned)))
}
