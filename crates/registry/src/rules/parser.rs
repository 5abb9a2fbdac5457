//! Parses schemas on demand, with their references, and caches the results.
//!
//! The cache's key is all the text that a result depends on, so no change invalidates an entry.
//! A subject's history can be larger than the cache, so the results of comparisons are remembered
//! separately. Otherwise each request would parse the history again, and a change that has lost a
//! race would do so while it holds up all others.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::hash::{BuildHasher, Hash, Hasher, RandomState};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, Weak};
use std::time::Instant;

use ottla_schemas::limits::{DEPENDENCIES, DEPENDENCY_BYTES, REFERENCE_DEPTH};
use ottla_schemas::{Dependency, Format, Incompatibility, Policy, Schema};

use crate::error::{Code, Error, Result, quoted};
use crate::limits::{CACHE_BYTES, CACHE_ENTRY_BYTES, REMEMBERED};
use crate::model::{Content, Entry, Reference, State};

pub struct Parsed {
    pub schema: Schema,
    /// The fingerprint of its [`Source`].
    source: u64,
    normalized: OnceLock<String>,
}

/// A text of a schema.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub enum Form {
    Canonical,
    Normalized,
    /// An Avro schema with its references inlined.
    Resolved,
    NormalizedResolved,
}

/// The role of a new schema in a compatibility check.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub enum Role {
    Reader,
    Writer,
}

impl Parsed {
    /// The text that the registry stores and compares.
    pub fn text(&self, normalize: bool) -> &str {
        match normalize {
            true => self.normalized.get_or_init(|| self.schema.normalized()),
            false => self.schema.canonical(),
        }
    }

    fn form(&self, form: Form) -> Cow<'_, str> {
        match form {
            Form::Resolved => self.schema.formatted("resolved").unwrap_or_default().into(),
            Form::NormalizedResolved => {
                self.schema.normalized_resolved().unwrap_or_default().into()
            }
            _ => self.text(form == Form::Normalized).into(),
        }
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

/// A stored schema, by its address, which the weak pointer keeps from being reused. The versions
/// that an entry references cannot change while it exists.
struct Stored(Weak<Entry>);

impl PartialEq for Stored {
    fn eq(&self, other: &Stored) -> bool {
        self.0.ptr_eq(&other.0)
    }
}

impl Eq for Stored {}

impl Hash for Stored {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        self.0.as_ptr().hash(hasher);
    }
}

#[derive(Default)]
struct Shared {
    cache: Mutex<Cache>,
    /// Makes fingerprints. Its random key keeps a caller from constructing a collision.
    hasher: RandomState,
    fingerprints: Mutex<HashMap<(Stored, Form), u64>>,
    /// The checks that have passed, by the new schema's source.
    compatible: Mutex<HashSet<(u64, Role, Policy, Stored)>>,
}

#[derive(Default)]
pub struct Parser {
    shared: Arc<Shared>,
    deadline: Option<Instant>,
    has_timed_out: AtomicBool,
}

fn timed_out() -> Error {
    Code::Timeout.with(
        "Timed out comparing the schema with the subject's versions: send the request again, \
         which continues the comparison",
    )
}

impl Parser {
    /// Runs a job that parses no stored versions after the deadline, and fails if it needed to.
    pub fn until<T>(&self, deadline: Instant, job: impl FnOnce(&Parser) -> Result<T>) -> Result<T> {
        let parser = Parser {
            shared: self.shared.clone(),
            deadline: Some(deadline),
            has_timed_out: AtomicBool::new(false),
        };
        let result = job(&parser);
        match parser.has_timed_out.into_inner() {
            true => Err(timed_out()),
            false => result,
        }
    }

    pub fn parse_stored(&self, state: &State, entry: &Entry) -> Result<Arc<Parsed>> {
        if self.deadline.is_some_and(|it| it <= Instant::now()) {
            self.has_timed_out.store(true, Ordering::Relaxed);
            return Err(timed_out());
        }
        self.parse(state, &entry.content)
    }

    pub fn fingerprint(&self, text: &str) -> u64 {
        self.shared.hasher.hash_one(text)
    }

    /// Whether a stored schema parses, and has this text and its fingerprint in this form.
    pub fn has_text(
        &self,
        state: &State,
        entry: &Arc<Entry>,
        form: Form,
        (text, fingerprint): (&str, u64),
    ) -> bool {
        let key = (Stored(Arc::downgrade(entry)), form);
        let known = locked(&self.shared.fingerprints).get(&key).copied();
        if known.is_some_and(|it| it != fingerprint) {
            return false;
        }
        self.parse_stored(state, entry).is_ok_and(|parsed| {
            let own = parsed.form(form);
            let fingerprint = self.fingerprint(&own);
            let mut fingerprints = locked(&self.shared.fingerprints);
            if REMEMBERED <= fingerprints.len() {
                fingerprints.clear();
            }
            fingerprints.insert(key, fingerprint);
            own == text
        })
    }

    /// Why a new schema cannot have this role for a stored one. Fails if that does not parse.
    pub fn incompatibilities(
        &self,
        state: &State,
        new: &Parsed,
        role: Role,
        policy: Policy,
        entry: &Arc<Entry>,
    ) -> Result<Vec<Incompatibility>> {
        let key = (new.source, role, policy, Stored(Arc::downgrade(entry)));
        if locked(&self.shared.compatible).contains(&key) {
            return Ok(Vec::new());
        }
        let old = self.parse_stored(state, entry)?;
        let found = match role {
            Role::Reader => new.schema.incompatibilities_under(policy, &old.schema),
            Role::Writer => old.schema.incompatibilities_under(policy, &new.schema),
        };
        if found.is_empty() {
            let mut compatible = locked(&self.shared.compatible);
            if REMEMBERED <= compatible.len() {
                compatible.clear();
            }
            compatible.insert(key);
        }
        Ok(found)
    }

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
            let mut cache = locked(&self.shared.cache);
            if let Some(parsed) = cache.young.get(&source) {
                return Ok(parsed.clone());
            }
            cache.old.remove(&source)
        };
        let parsed = old.map_or_else(|| self.parse_source(&source), Ok)?;
        locked(&self.shared.cache).insert(source, parsed.clone());
        Ok(parsed)
    }

    fn parse_source(&self, source: &Source) -> Result<Arc<Parsed>> {
        let dependencies = source.dependencies.iter().cloned();
        let dependencies: Vec<_> = dependencies
            .map(|(name, text)| Dependency { name, text })
            .collect();
        Ok(Arc::new(Parsed {
            schema: Schema::parse_stored(source.format, &source.text, &dependencies)
                .map_err(invalid)?,
            source: self.shared.hasher.hash_one(source),
            normalized: OnceLock::new(),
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
            Format::Protobuf if output.eq_ignore_ascii_case("ignore_extensions") => {
                let extends = |it: &str| {
                    let it = it.trim_start();
                    ["extend ", "extensions ", "option (", "("]
                        .iter()
                        .any(|word| it.starts_with(word))
                        || it.contains("[(")
                };
                if self.parse(state, content)?.text(false).lines().any(extends) {
                    return Err(invalid(
                        "format=ignore_extensions is not supported: leave it out",
                    ));
                }
                return Ok(None);
            }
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
