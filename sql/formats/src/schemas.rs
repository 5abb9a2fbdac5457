//! The source of the schemas of `AVRO`, `PROTOBUF` and `JSON_SR`.
//!
//! Only the registry's own verdict is final. Any other failure may come from a proxy, a restart or
//! rotated credentials, so it is retriable, and never means that a schema does not exist.

use std::collections::BTreeMap;
use std::ops::Deref;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use ottla_schema_client::{
    self as client, Definition, Dependency, ErrorKind, Registry, Resolved, Schema, SchemaId, Which,
};

use crate::error::{Error, Invalid, Result};

/// The newest versions of a subject that are searched for a renamed field.
const MAX_VERSIONS: usize = 100;
/// The registry's error code for a write while its mode is `READONLY` or `IMPORT`.
const NOT_WRITABLE: i32 = 42205;

/// A Schema Registry, or a replacement for one. Clones share their caches.
#[derive(Clone, Debug, Default)]
pub struct Schemas {
    source: Source,
    pub(crate) has_connect_types: bool,
}

#[derive(Clone, Debug, Default)]
enum Source {
    #[default]
    None,
    Registry(Registry),
    Memory(Arc<Mutex<Memory>>),
}

#[derive(Debug, Default)]
struct Memory {
    /// A schema's id is its position, from 1.
    schemas: Vec<Arc<Schema>>,
    /// The ids of each subject's versions, oldest first.
    subjects: BTreeMap<String, Vec<i32>>,
}

/// A parsed schema.
#[derive(Clone, Debug)]
pub(crate) enum Shared {
    Registered(Arc<Resolved>),
    Local(Arc<Schema>),
}

/// The versions of one subject.
pub(crate) struct History {
    subject: String,
    /// The id of each version that has been requested.
    ids: BTreeMap<i32, i32>,
}

impl Schemas {
    /// Uses this registry. Without one, the formats that need it return an error.
    pub fn new(registry: Option<Registry>) -> Schemas {
        Schemas {
            source: registry.map_or(Source::None, Source::Registry),
            has_connect_types: false,
        }
    }

    /// An empty registry in memory, for tests. It does not check compatibility.
    pub fn in_memory() -> Schemas {
        Schemas {
            source: Source::Memory(Arc::default()),
            has_connect_types: false,
        }
    }

    /// The same schemas, with or without the logical types of Kafka Connect and Debezium. A relation
    /// that is sampled with them records that, so no stored one changes its meaning.
    pub fn with_connect_types(&self, has_connect_types: bool) -> Schemas {
        Schemas {
            source: self.source.clone(),
            has_connect_types,
        }
    }

    /// Adds a schema without references to a subject. `format` is `AVRO`, `PROTOBUF` or `JSON`.
    pub fn add(&self, subject: &str, format: &str, text: &str) -> Result<()> {
        let format = format.parse().map_err(Error::new)?;
        self.register(subject, &Definition::new(format, text))?;
        Ok(())
    }

    pub(crate) fn is_configured(&self) -> bool {
        !matches!(self.source, Source::None)
    }

    /// The schema with this id. The inner error means that it does not exist, or is unusable.
    pub(crate) fn find(&self, id: SchemaId) -> Result<std::result::Result<Shared, Invalid>> {
        match &self.source {
            Source::None => Err(unconfigured()),
            Source::Registry(registry) => match registry.schema(&id) {
                Ok(resolved) => Ok(Ok(Shared::Registered(resolved))),
                Err(error) if is_final(&error) => Ok(Err(Invalid::new(error))),
                Err(error) if error.status == Some(404) && lacks_guids(registry, id) => {
                    Ok(Err(Invalid::new(error)))
                }
                Err(error) => Err(Error::outage(error)),
            },
            Source::Memory(memory) => {
                let memory = lock(memory);
                let found = (1..)
                    .zip(&memory.schemas)
                    .find(|it| SchemaId::Id(it.0) == id);
                let found = found.map(|it| Shared::Local(it.1.clone()));
                Ok(found.ok_or_else(|| Invalid::new(format!("schema {id} not found"))))
            }
        }
    }

    /// A schema that must exist.
    pub(crate) fn by_id(&self, id: i32) -> Result<Shared> {
        self.find(id.into())?.map_err(Error::invalid)
    }

    /// The id of the subject's latest version, if the subject exists.
    pub(crate) fn latest(&self, subject: &str) -> Result<Option<i32>> {
        match &self.source {
            Source::None => Err(unconfigured()),
            Source::Registry(registry) => {
                let latest = registry.version(subject, Which::Latest, false);
                Ok(existing(latest, "load the latest schema of", subject)?.map(|it| it.id))
            }
            Source::Memory(memory) => {
                let memory = lock(memory);
                Ok(memory
                    .subjects
                    .get(subject)
                    .and_then(|it| it.last().copied()))
            }
        }
    }

    pub(crate) fn register(&self, subject: &str, definition: &Definition) -> Result<i32> {
        match &self.source {
            Source::None => Err(unconfigured()),
            Source::Registry(registry) => (registry.register(subject, definition, false))
                .map_err(|error| in_subject(error, "register a schema in", subject)),
            Source::Memory(memory) => {
                let schema = Schema::parse(definition.format, &definition.text, &[]);
                Ok(lock(memory).register(subject, schema.map_err(Error::new)?))
            }
        }
    }

    /// The schemas that a schema references, directly or indirectly.
    pub(crate) fn dependencies(&self, schema: &Shared) -> Result<Vec<Dependency>> {
        match (&self.source, schema) {
            (Source::Registry(registry), Shared::Registered(resolved)) => {
                let references = &resolved.definition.references;
                registry.dependencies(references).map_err(classified)
            }
            _ => Ok(Vec::new()),
        }
    }
}

impl Memory {
    fn register(&mut self, subject: &str, schema: Schema) -> i32 {
        let is_same = |it: &Arc<Schema>| {
            it.format() == schema.format() && it.canonical() == schema.canonical()
        };
        let position = self.schemas.iter().position(is_same);
        let id = position.unwrap_or(self.schemas.len()) as i32 + 1;
        if position.is_none() {
            self.schemas.push(schema.into());
        }
        let versions = self.subjects.entry(subject.to_owned()).or_default();
        if !versions.contains(&id) {
            versions.push(id);
        }
        id
    }
}

impl History {
    pub fn new(subject: &str) -> History {
        History {
            subject: subject.to_owned(),
            ids: BTreeMap::new(),
        }
    }

    /// The current versions with their ids, newest first.
    pub fn load(&mut self, schemas: &Schemas) -> Result<Vec<(i32, Shared)>> {
        let mut versions = Vec::new();
        for id in self.current_ids(schemas)? {
            // No readable record has a schema that is unusable.
            if let Ok(schema) = schemas.find(id.into())? {
                versions.push((id, schema));
            }
        }
        Ok(versions)
    }

    fn current_ids(&mut self, schemas: &Schemas) -> Result<Vec<i32>> {
        let subject = &self.subject;
        let registry = match &schemas.source {
            Source::None => return Err(unconfigured()),
            Source::Registry(registry) => registry,
            Source::Memory(memory) => {
                let ids = lock(memory).subjects.get(subject).cloned();
                return Ok(ids.into_iter().flatten().rev().collect());
            }
        };
        let action = "load the versions of";
        let numbers = existing(registry.versions(subject, false), action, subject)?;
        let mut numbers = numbers.unwrap_or_default();
        numbers.sort_unstable();
        let mut ids = Vec::new();
        for number in numbers.into_iter().rev().take(MAX_VERSIONS) {
            if !self.ids.contains_key(&number) {
                let version = registry.version(subject, Which::Number(number), false);
                let version = existing(version, action, subject)?;
                self.ids.extend(version.map(|it| (number, it.id)));
            }
            ids.extend(self.ids.get(&number));
        }
        Ok(ids)
    }
}

impl Shared {
    /// The schema as it is registered, with its references.
    pub fn definition(&self) -> Definition {
        match self {
            Shared::Registered(resolved) => resolved.definition.clone(),
            Shared::Local(schema) => Definition::new(schema.format(), schema.canonical()),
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

fn lock(memory: &Mutex<Memory>) -> MutexGuard<'_, Memory> {
    memory.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Whether the registry itself reports that a subject, a version or a schema does not exist.
fn is_missing(error: &client::Error) -> bool {
    error.status == Some(404) && matches!(error.code, Some(40401..=40499))
}

/// Whether the same request would fail in the same way until the schemas change.
fn is_final(error: &client::Error) -> bool {
    match (error.status, error.code) {
        (Some(409 | 422), Some(code)) => code != NOT_WRITABLE,
        _ => is_missing(error) || error.kind == ErrorKind::Schema,
    }
}

/// Whether a registry that works has no route for GUIDs. Any value that starts with the byte 1
/// looks like a GUID, and must not block its query on such a registry.
fn lacks_guids(registry: &Registry, id: SchemaId) -> bool {
    let works = || (registry.definition(&i32::MAX.into())).is_err_and(|it| is_missing(&it));
    let is_unknown = || (registry.definition(&id)).is_err_and(|it| it.status == Some(404));
    matches!(id, SchemaId::Guid(_)) && works() && is_unknown() && works()
}

fn classified(error: client::Error) -> Error {
    match is_final(&error) {
        true => Error::new(error),
        false => Error::outage(error),
    }
}

fn existing<T>(result: client::Result<T>, action: &str, subject: &str) -> Result<Option<T>> {
    match result {
        Ok(found) => Ok(Some(found)),
        Err(error) if is_missing(&error) => Ok(None),
        Err(error) => Err(in_subject(error, action, subject)),
    }
}

fn in_subject(error: client::Error, action: &str, subject: &str) -> Error {
    let message = format!("cannot {action} subject {subject:?}: {error}");
    classified(client::Error { message, ..error })
}

fn unconfigured() -> Error {
    Error::new(
        "the formats AVRO, PROTOBUF and JSON_SR need a Schema Registry: pass --registry URL, or \
         set OTTLA_REGISTRY",
    )
}
