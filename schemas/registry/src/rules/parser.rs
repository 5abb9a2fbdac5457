//! Parses schemas on demand, with their references, and caches the results.
//!
//! The cache's key is all the text that a result depends on, so no change invalidates an entry.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

use ottla_schemas::limits::{DEPENDENCIES, DEPENDENCY_BYTES, REFERENCE_DEPTH};
use ottla_schemas::{Dependency, Format, Incompatibility, Schema};

use crate::error::{Code, Error, Result, quoted};
use crate::limits::{CACHE_BYTES, CACHE_ENTRY_BYTES};
use crate::model::{Content, Reference, State};

/// The results of compatibility checks that one schema remembers.
const REMEMBERED_WRITERS: usize = 1024;

pub struct Parsed {
    pub schema: Schema,
    serial: u64,
    normalized: OnceLock<String>,
    /// The serials of the writers that it can read. A registration that has lost a race is decided
    /// again, and could never win if that took as long as the first time.
    reads: Mutex<BTreeSet<u64>>,
}

impl Parsed {
    /// The text that the registry stores and compares.
    pub fn text(&self, normalize: bool) -> &str {
        match normalize {
            true => self.normalized.get_or_init(|| self.schema.normalized()),
            false => self.schema.canonical(),
        }
    }

    pub fn incompatibilities(&self, writer: &Parsed) -> Vec<Incompatibility> {
        if locked(&self.reads).contains(&writer.serial) {
            return Vec::new();
        }
        let found = self.schema.incompatibilities(&writer.schema);
        let mut reads = locked(&self.reads);
        if found.is_empty() && reads.insert(writer.serial) && REMEMBERED_WRITERS < reads.len() {
            reads.pop_first();
        }
        found
    }
}

fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[derive(PartialEq, Eq, Hash)]
struct Source {
    format: Format,
    text: String,
    /// Names and texts.
    dependencies: Vec<(String, String)>,
}

/// Two generations: when the young one is full, it replaces the old one.
#[derive(Default)]
struct Cache {
    young: HashMap<Source, Arc<Parsed>>,
    old: HashMap<Source, Arc<Parsed>>,
    young_bytes: usize,
}

impl Cache {
    fn insert(&mut self, source: Source, parsed: Arc<Parsed>) {
        let referenced: usize = source
            .dependencies
            .iter()
            .map(|it| it.0.len() + it.1.len())
            .sum();
        let size = (source.text.len() + referenced).max(CACHE_ENTRY_BYTES);
        if CACHE_BYTES / 2 < self.young_bytes + size {
            (self.old, self.young_bytes) = (std::mem::take(&mut self.young), 0);
        }
        self.young_bytes += size;
        self.young.insert(source, parsed);
    }
}

#[derive(Default)]
pub struct Parser {
    cache: Mutex<Cache>,
    serials: AtomicU64,
}

impl Parser {
    pub fn parse(&self, state: &State, content: &Content) -> Result<Arc<Parsed>> {
        let mut resolver = Resolver {
            state,
            heights: BTreeMap::new(),
            names: BTreeSet::new(),
            found: Vec::new(),
            bytes: 0,
        };
        resolver.visit(&content.references, 1)?;
        let source = Source {
            format: content.format,
            text: content.text.clone(),
            dependencies: resolver.found,
        };
        let old = {
            let mut cache = locked(&self.cache);
            if let Some(parsed) = cache.young.get(&source) {
                return Ok(parsed.clone());
            }
            cache.old.remove(&source)
        };
        let parsed = old.map_or_else(|| self.parse_source(&source), Ok)?;
        locked(&self.cache).insert(source, parsed.clone());
        Ok(parsed)
    }

    fn parse_source(&self, source: &Source) -> Result<Arc<Parsed>> {
        let dependencies = source.dependencies.iter().cloned();
        let dependencies: Vec<_> = dependencies
            .map(|(name, text)| Dependency { name, text })
            .collect();
        Ok(Arc::new(Parsed {
            schema: Schema::parse(source.format, &source.text, &dependencies).map_err(invalid)?,
            serial: self.serials.fetch_add(1, Ordering::Relaxed),
            normalized: OnceLock::new(),
            reads: Mutex::default(),
        }))
    }

    /// A stored schema in the form that the `format` parameter names. `None` means its own text.
    pub fn formatted(
        &self,
        state: &State,
        content: &Content,
        output: &str,
    ) -> Result<Option<String>> {
        match content.format {
            Format::Avro if output.eq_ignore_ascii_case("resolved") => {}
            Format::Protobuf if output.eq_ignore_ascii_case("serialized") => {}
            _ => return Ok(None),
        }
        Ok(self.parse(state, content)?.schema.formatted(output))
    }
}

pub fn invalid(why: impl std::fmt::Display) -> Error {
    Code::InvalidSchema.with(format!("Invalid schema: {why}"))
}

pub fn missing(reference: &Reference) -> Error {
    let (name, subject) = (quoted(&reference.name), quoted(&reference.subject));
    invalid(format!(
        "reference {name} needs version {} of subject {subject}, which does not exist: register it first",
        reference.version
    ))
}

/// Collects the referenced schemas, each after its own references. The first use of a name wins.
struct Resolver<'a> {
    state: &'a State,
    /// The length of the longest chain that starts with each visited reference.
    heights: BTreeMap<(&'a str, &'a str, i32), usize>,
    names: BTreeSet<&'a str>,
    found: Vec<(String, String)>,
    bytes: usize,
}

impl<'a> Resolver<'a> {
    /// Returns the length of the longest chain. The depth limit also ends a cycle.
    fn visit(&mut self, references: &'a [Reference], depth: usize) -> Result<usize> {
        let mut longest = 0;
        for reference in references {
            let key = (&*reference.name, &*reference.subject, reference.version);
            let known = self.heights.get(&key).copied();
            if REFERENCE_DEPTH < depth + known.unwrap_or(1) - 1 {
                return Err(invalid(format!(
                    "its references are nested more than {REFERENCE_DEPTH} deep"
                )));
            }
            let height = known.map_or_else(|| self.add(reference, depth), Ok)?;
            self.heights.insert(key, height);
            if DEPENDENCIES < self.heights.len() || DEPENDENCY_BYTES < self.bytes {
                return Err(invalid(format!(
                    "it references more than {DEPENDENCIES} schemas or {DEPENDENCY_BYTES} bytes, directly or indirectly"
                )));
            }
            longest = longest.max(height);
        }
        Ok(longest)
    }

    fn add(&mut self, reference: &'a Reference, depth: usize) -> Result<usize> {
        let version = self.state.version(&reference.subject, reference.version);
        let content = &version.ok_or_else(|| missing(reference))?.entry.content;
        let height = self.visit(&content.references, depth + 1)? + 1;
        if self.names.insert(&reference.name) {
            self.bytes += reference.name.len() + content.text.len();
            self.found
                .push((reference.name.clone(), content.text.clone()));
        }
        Ok(height)
    }
}
