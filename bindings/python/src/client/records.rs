//! `ottla.ConsumerRecord` and `ottla.Batch`: views of fetched data that create Python objects only
//! for the fields that the application reads.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};

use ottla::client;
use ottla::schemas::Part;
use pyo3::IntoPyObjectExt;
use pyo3::exceptions::{PyIndexError, PyTypeError};
use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyCapsule};

use super::arrow;
use super::schemas::SchemaDeserializer;
use super::values::locked;

/// The functions that convert keys and values, indexed by [`Field`].
pub type Deserializers = Arc<[Option<Py<PyAny>>; 2]>;

#[derive(Clone, Copy)]
enum Field {
    Key,
    Value,
}

/// The schemas that deserializers have yet to request: the index of a [`Field`], and an encoded id.
type Missing = BTreeSet<(usize, Vec<u8>)>;

fn schema_header(record: &client::ConsumerRecord, field: Field) -> Option<&[u8]> {
    let name = [Part::Key, Part::Value][field as usize].header().as_bytes();
    record.headers().filter(|it| it.key == name).last()?.value
}

fn add_missing(
    py: Python<'_>,
    record: &client::ConsumerRecord,
    functions: &Deserializers,
    missing: &mut Missing,
) {
    for (field, data) in [(Field::Key, record.key()), (Field::Value, record.value())] {
        if let (Some(function), Some(data)) = (&functions[field as usize], data)
            && let Ok(it) = function.bind(py).cast::<SchemaDeserializer>()
            && let Some(id) = it.get().missing(data, schema_header(record, field))
        {
            missing.insert((field as usize, id));
        }
    }
}

/// The deserializers of a record and their results so far.
struct Deserialized {
    functions: Deserializers,
    results: Mutex<[Option<Py<PyAny>>; 2]>,
}

/// A fetched record. It keeps the buffer of its fetch alive.
#[pyclass(frozen, generic, module = "ottla")]
pub struct ConsumerRecord {
    pub(super) record: client::ConsumerRecord,
    deserialized: Option<Box<Deserialized>>,
}

impl ConsumerRecord {
    #[inline]
    pub fn new(record: client::ConsumerRecord, functions: Option<&Deserializers>) -> Self {
        let deserialized = functions.map(|functions| {
            Box::new(Deserialized {
                functions: functions.clone(),
                results: Mutex::default(),
            })
        });
        ConsumerRecord {
            record,
            deserialized,
        }
    }

    #[inline]
    fn field(&self, py: Python<'_>, field: Field, data: Option<&[u8]>) -> PyResult<Py<PyAny>> {
        let (Some(data), Some(state)) = (data, &self.deserialized) else {
            return data.into_py_any(py);
        };
        let Some(function) = &state.functions[field as usize] else {
            return data.into_py_any(py);
        };
        if let Some(result) = &locked(&state.results)[field as usize] {
            return Ok(result.clone_ref(py));
        }
        let result = match function.bind(py).cast::<SchemaDeserializer>() {
            Ok(it) => it
                .get()
                .decode(py, data, schema_header(&self.record, field)),
            Err(_) => function.call1(py, (data,)),
        };
        let result = result.map_err(|error| self.name_record(py, field, error))?;
        let raced = locked(&state.results)[field as usize].replace(result.clone_ref(py));
        drop(raced);
        Ok(result)
    }

    #[cold]
    fn name_record(&self, py: Python<'_>, field: Field, error: PyErr) -> PyErr {
        let note = format!(
            "while deserializing the {} of {} at offset {}",
            ["key", "value"][field as usize],
            self.record.topic_partition(),
            self.record.offset()
        );
        let noted = error.value(py).call_method1("add_note", (note,));
        noted.err().unwrap_or(error)
    }
}

#[pymethods]
impl ConsumerRecord {
    #[getter]
    fn topic(&self) -> &str {
        self.record.topic()
    }

    #[getter]
    fn partition(&self) -> i32 {
        self.record.partition()
    }

    #[getter]
    fn offset(&self) -> i64 {
        self.record.offset()
    }

    /// Milliseconds since the epoch.
    #[getter]
    fn timestamp(&self) -> i64 {
        self.record.timestamp()
    }

    /// How often a share group has delivered the record, including this time. Otherwise 0.
    #[getter]
    fn delivery_count(&self) -> i16 {
        self.record.delivery_count()
    }

    /// The key, after the consumer's `key_deserializer`.
    #[getter]
    fn key(&self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        self.field(py, Field::Key, self.record.key())
    }

    /// The value, after the consumer's `value_deserializer`. ``None`` is a tombstone.
    #[getter]
    fn value(&self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        self.field(py, Field::Value, self.record.value())
    }

    #[getter]
    fn raw_key(&self) -> Option<&[u8]> {
        self.record.key()
    }

    #[getter]
    fn raw_value(&self) -> Option<&[u8]> {
        self.record.value()
    }

    /// The names and values of the headers, in their original order.
    #[getter]
    fn headers<'py>(&self, py: Python<'py>) -> crate::values::Headers<'py> {
        let headers = self.record.headers().map(|it| {
            let name = String::from_utf8_lossy(it.key).into_owned();
            (name, it.value.map(|value| PyBytes::new(py, value)))
        });
        headers.collect()
    }

    #[inline]
    pub(super) fn _missing_schemas(&self, py: Python<'_>) -> Missing {
        let mut missing = Missing::new();
        if let Some(state) = &self.deserialized {
            add_missing(py, &self.record, &state.functions, &mut missing);
        }
        missing
    }

    fn __repr__(&self, py: Python<'_>) -> PyResult<String> {
        let reprlib = py.import("reprlib")?;
        let shown = |data: Option<&[u8]>| reprlib.call_method1("repr", (data,));
        Ok(format!(
            "<ottla.ConsumerRecord {} at offset {}, key={}, value={}>",
            self.record.topic_partition(),
            self.record.offset(),
            shown(self.record.key())?,
            shown(self.record.value())?
        ))
    }
}

/// The records of one poll, in offset order within each partition. It is also an Arrow table.
#[pyclass(frozen, generic, sequence, module = "ottla")]
pub struct Batch {
    pub batch: client::Batch,
    /// `None` for the batch of a share consumer.
    pub consumer: Option<client::Consumer>,
    pub deserializers: Option<Deserializers>,
}

impl Batch {
    /// What a transaction needs to commit the offsets.
    pub fn input(&self) -> PyResult<(client::Consumer, client::Batch)> {
        let why = "a transaction cannot acknowledge the batch of a share consumer";
        let consumer = self.consumer.clone();
        Ok((
            consumer.ok_or_else(|| PyTypeError::new_err(why))?,
            self.batch.clone(),
        ))
    }
}

#[pymethods]
impl Batch {
    fn __len__(&self) -> usize {
        self.batch.len()
    }

    fn __getitem__(&self, index: isize) -> PyResult<ConsumerRecord> {
        let index = usize::try_from(index)
            .ok()
            .or_else(|| self.batch.len().checked_add_signed(index));
        let record = index.and_then(|index| self.batch.get(index));
        let record = record.ok_or_else(|| PyIndexError::new_err("batch index out of range"))?;
        Ok(ConsumerRecord::new(record, self.deserializers.as_ref()))
    }

    fn __iter__(&self) -> BatchIterator {
        BatchIterator {
            records: Mutex::new(self.batch.iter().collect::<Vec<_>>().into_iter()),
            deserializers: self.deserializers.clone(),
        }
    }

    fn _missing_schemas(&self, py: Python<'_>) -> Missing {
        let mut missing = Missing::new();
        if let Some(functions) = &self.deserializers {
            for record in self.batch.iter() {
                add_missing(py, &record, functions, &mut missing);
            }
        }
        missing
    }

    /// Exports the records through the Arrow PyCapsule interface. The schema is fixed, which the
    /// interface allows.
    #[pyo3(signature = (requested_schema=None))]
    fn __arrow_c_stream__<'py>(
        &self,
        py: Python<'py>,
        requested_schema: Option<&Bound<'py, PyAny>>,
    ) -> PyResult<Bound<'py, PyCapsule>> {
        let _ = requested_schema;
        arrow::export(py, &self.batch)
    }

    fn __repr__(&self) -> String {
        format!("<ottla.Batch of {} records>", self.batch.len())
    }
}

/// An iterator over the records of a batch.
#[pyclass(frozen, module = "ottla._ottla")]
pub struct BatchIterator {
    records: Mutex<std::vec::IntoIter<client::ConsumerRecord>>,
    deserializers: Option<Deserializers>,
}

#[pymethods]
impl BatchIterator {
    fn __iter__(slf: Py<Self>) -> Py<Self> {
        slf
    }

    fn __next__(&self) -> Option<ConsumerRecord> {
        let record = locked(&self.records).next()?;
        Some(ConsumerRecord::new(record, self.deserializers.as_ref()))
    }
}
