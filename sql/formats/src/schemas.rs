//! The source of the schemas of `AVRO`, `PROTOBUF` and `JSON_SR`.

use std::ops::Deref;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use ottla_schema_client::{
    Definition, Dependency, Error, ErrorKind, Registry, Resolved, Result, Schema, SchemaId, Which,
};

/// A Schema Registry, or a replacement for one. Clones share their caches.
#[derive(Clone, Debug, Default)]
pub struct Schemas(Source);

#[derive(Clone, Debug, Default)]
enum Source {
    #[default]
    None,
    Registry(Registry),
    Memory(Arc<Mutex<Versions>>),
}

/// Subjects and their schemas. A schema's id is its position, from 1.
type Versions = Vec<(String, Arc<Schema>)>;

/// A parsed schema.
#[derive(Clone, Debug)]
pub(crate) enum Shared {
    Registered(Arc<Resolved>),
    Local(Arc<Schema>),
}

impl Schemas {
    /// Uses this registry. Without one, the formats that need it return an error.
    pub fn new(registry: Option<Registry>) -> Schemas {
        Schemas(registry.map_or(Source::None, Source::Registry))
    }

    /// An empty registry in memory, for tests. It does not check compatibility.
    pub fn in_memory() -> Schemas {
        Schemas(Source::Memory(Arc::default()))
    }

    /// Adds a schema without references to a subject. `format` is `AVRO`, `PROTOBUF` or `JSON`.
    pub fn add(&self, subject: &str, format: &str, text: &str) -> crate::error::Result<()> {
        let format = format.parse().map_err(crate::error::Error::new)?;
        self.register(subject, &Definition::new(format, text))?;
        Ok(())
    }

    pub(crate) fn is_configured(&self) -> bool {
        !matches!(self.0, Source::None)
    }

    pub(crate) fn by_id(&self, id: SchemaId) -> Result<Shared> {
        match &self.0 {
            Source::None => Err(unconfigured()),
            Source::Registry(registry) => registry.schema(&id).map(Shared::Registered),
            Source::Memory(versions) => {
                let versions = lock(versions);
                let found = (1..).zip(&*versions).find(|it| SchemaId::Id(it.0) == id);
                let missing = || Error::new(ErrorKind::NotFound, format!("schema {id} not found"));
                Ok(Shared::Local(found.ok_or_else(missing)?.1.1.clone()))
            }
        }
    }

    /// The id of the subject's latest version, if the subject exists.
    pub(crate) fn latest(&self, subject: &str) -> Result<Option<i32>> {
        match &self.0 {
            Source::None => Err(unconfigured()),
            Source::Registry(registry) => match registry.version(subject, Which::Latest, false) {
                Ok(version) => Ok(Some(version.id)),
                Err(error) if error.kind == ErrorKind::NotFound => Ok(None),
                Err(error) => Err(in_subject(error, "load the latest schema of", subject)),
            },
            Source::Memory(versions) => {
                let position = lock(versions).iter().rposition(|it| it.0 == subject);
                Ok(position.map(|it| it as i32 + 1))
            }
        }
    }

    pub(crate) fn register(&self, subject: &str, definition: &Definition) -> Result<i32> {
        match &self.0 {
            Source::None => Err(unconfigured()),
            Source::Registry(registry) => (registry.register(subject, definition, false))
                .map_err(|error| in_subject(error, "register a schema in", subject)),
            Source::Memory(versions) => {
                let schema = Schema::parse(definition.format, &definition.text, &[]);
                let schema = schema.map_err(|error| Error::new(ErrorKind::Schema, error))?;
                let mut versions = lock(versions);
                versions.push((subject.to_owned(), schema.into()));
                Ok(versions.len() as i32)
            }
        }
    }

    /// The schemas that a schema references, directly or indirectly.
    pub(crate) fn dependencies(&self, schema: &Shared) -> Result<Vec<Dependency>> {
        match (&self.0, schema) {
            (Source::Registry(registry), Shared::Registered(resolved)) => {
                registry.dependencies(&resolved.definition.references)
            }
            _ => Ok(Vec::new()),
        }
    }
}

impl Deref for Shared {
    type Target = Schema;

    fn deref(&self) -> &Schema {
        match self {
            Shared::Registered(resolved) => &resolved.schema,
            Shared::Local(schema) => schema,
        }
    }
}

fn lock(versions: &Mutex<Versions>) -> MutexGuard<'_, Versions> {
    versions.lock().unwrap_or_else(PoisonError::into_inner)
}

fn in_subject(error: Error, action: &str, subject: &str) -> Error {
    let message = format!("cannot {action} subject {subject:?}: {error}");
    Error { message, ..error }
}

fn unconfigured() -> Error {
    let message = "the formats AVRO, PROTOBUF and JSON_SR need a Schema Registry: \
                   pass --registry URL, or set OTTLA_REGISTRY";
    Error::new(ErrorKind::Settings, message)
}
