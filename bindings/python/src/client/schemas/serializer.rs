//! Finds the schema for a topic, and encodes values with it.

use std::sync::Arc;

use ottla::schemas::{Format, Options, Part, Serializer, Source, Subject, Value, Writer};
use pyo3::prelude::*;

use super::background::Background;
use super::registry::{Bundle, SchemaRegistry, definitions};
use super::value::SchemaValue;
use crate::client::call::Call;
use crate::error::schema_exception;

/// The validated arguments of `SchemaRegistry.serializer`.
#[derive(FromPyObject)]
#[pyo3(from_item_all)]
pub struct Arguments {
    schema: Option<Bundle>,
    register: bool,
    version: Option<i32>,
    id: Option<i32>,
    subject: Option<String>,
    strategy: String,
    normalize: bool,
    message: Option<String>,
}

/// A serializer for keys or for values.
#[pyclass(frozen, module = "ottla._ottla")]
pub struct SchemaSerializer(Arc<Serializer>);

#[pymethods]
impl SchemaSerializer {
    #[new]
    fn new(registry: &SchemaRegistry, given: Arguments, is_key: bool) -> PyResult<Self> {
        let (definition, referenced) = given.schema.map(definitions).transpose()?.unzip();
        let source = match (definition, given.id, given.version) {
            (Some(definition), ..) if given.register => Source::Register(definition),
            (Some(definition), ..) => Source::LookUp(definition),
            (None, Some(id), _) => Source::Id(id),
            (None, None, version) => version.map_or(Source::Latest, Source::Version),
        };
        let options = Options {
            part: if is_key { Part::Key } else { Part::Value },
            subject: match (given.subject, given.strategy.as_str()) {
                (Some(name), _) => Subject::Named(name),
                (None, "record") => Subject::Record,
                (None, "topic-record") => Subject::TopicRecord,
                (None, _) => Subject::Topic,
            },
            normalize: given.normalize,
            message: given.message,
            referenced: referenced.unwrap_or_default(),
        };
        let serializer = Serializer::new(&registry.0, source, options);
        Ok(SchemaSerializer(
            serializer.map_err(schema_exception)?.into(),
        ))
    }

    fn cached(&self, topic: &str) -> Option<SchemaWriter> {
        self.0.try_writer(topic).map(SchemaWriter)
    }

    fn load(&self, topic: String) -> PyResult<SchemaLoad> {
        let serializer = self.0.clone();
        SchemaLoad::start(move || serializer.writer(&topic).map(Some))
    }
}

/// The schema and the id for one topic.
#[pyclass(frozen, module = "ottla._ottla")]
pub struct SchemaWriter(Arc<Writer>);

#[pymethods]
impl SchemaWriter {
    #[getter]
    fn id(&self) -> i32 {
        self.0.id
    }

    #[getter]
    fn format(&self) -> &'static str {
        self.0.format().name()
    }

    /// Whether an Avro or JSON schema seems to declare a field with this name, at any depth.
    fn mentions(&self, name: &str) -> bool {
        let quoted = Value::String(name.into()).to_json();
        // A keyword such as `type`, or a title, is not a field.
        let declaration = match self.0.format() {
            Format::Json => format!("{quoted}:{{"),
            _ => format!("\"name\":{quoted}"),
        };
        self.0.resolved.schema.canonical().contains(&declaration)
    }

    /// Returns the record and a warning. `message` is the type of a generated Protobuf message.
    fn encode(
        &self,
        value: &SchemaValue,
        message: Option<&str>,
        is_strict: bool,
    ) -> PyResult<(Vec<u8>, Option<String>)> {
        let encoded = self.0.encode_checked(&value.0, message, is_strict);
        encoded.map_err(schema_exception)
    }
}

/// A request for a schema. That of a serializer has a writer as its result.
#[pyclass(frozen, generic, module = "ottla._ottla")]
pub struct SchemaLoad {
    request: Background<Option<Arc<Writer>>>,
    process: u32,
}

impl SchemaLoad {
    pub(super) fn start(
        work: impl FnOnce() -> ottla::schemas::Result<Option<Arc<Writer>>> + Send + 'static,
    ) -> PyResult<SchemaLoad> {
        let (request, process) = (Background::start(work)?, std::process::id());
        Ok(SchemaLoad { request, process })
    }
}

#[pymethods]
impl SchemaLoad {
    /// A forked child does not have the request's thread.
    #[getter]
    fn is_inherited(&self) -> bool {
        self.process != std::process::id()
    }

    #[getter]
    fn has_ended(&self) -> bool {
        self.request.has_ended()
    }

    fn ended(&self) -> Call {
        Call::new(self.request.ended())
    }

    fn result(&self) -> PyResult<Option<SchemaWriter>> {
        Ok(self.request.result()?.map(SchemaWriter))
    }
}
