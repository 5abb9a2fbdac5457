//! Resolves a file's imports, type names and options. Imports come only from the caller's
//! dependencies and the built-in files.

use std::collections::{BTreeSet, HashMap, HashSet};

use prost::Message;
use prost_reflect::prost_types::FileDescriptorProto;
use prost_reflect::{DescriptorError, DescriptorPool, FileDescriptor};

use super::conflicts::{Conflicts, is_proto3};
use super::opaque::{self, Opaque};
use super::source::Source;
use super::validate::{Findings, validate};
use super::{builtin, wire};
use crate::defects::Defects;
use crate::error::Error;
use crate::limits::{PROTOBUF_EXTENSIONS, REFERENCE_DEPTH};
use crate::reference::Dependency;

/// The numbers of the name, the imports, the positions and the syntax in `FileDescriptorProto`.
const HEADER: &[u32] = &[1, 3, 9, 10, 11, 12];
/// The longest chain of imports among the built-in files.
const BUILTIN_DEPTH: usize = 3;
/// The options that are set aside one by one, each after a failed attempt to link. Then all custom
/// options of the file are.
const ATTEMPTS: usize = 8;

const META_OPTIONS: [&str; 5] = [
    "(confluent.file_meta)",
    "(confluent.message_meta)",
    "(confluent.field_meta)",
    "(confluent.enum_meta)",
    "(confluent.enum_value_meta)",
];

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Visibility {
    Private,
    Public,
    Weak,
}

/// A file, in a pool with everything that it imports.
#[derive(Debug)]
pub struct Linked {
    pub file: FileDescriptor,
    /// The direct imports. Those of `file` include indirect public imports.
    pub imports: Vec<(String, Visibility)>,
    /// The map entry messages that the text declares instead of using `map<K, V>`.
    pub declared_entries: HashSet<String>,
    pub opaque: Opaque,
    pub defects: Defects,
    conflicts: Conflicts,
}

impl Linked {
    pub fn new(text: &str, dependencies: &[Dependency]) -> Result<Linked, Error> {
        let mut linker = Linker {
            texts: dependencies
                .iter()
                .map(|it| (&*it.name, &*it.text))
                .collect(),
            pool: DescriptorPool::new(),
            exports: HashMap::new(),
            stack: Vec::new(),
            conflicts: Conflicts::default(),
        };
        let source = Source::parse(text)?;
        let mut name = String::from("default");
        while linker.texts.contains_key(&*name) {
            name.push('_');
        }
        let mut findings = validate(&source)?;
        let (imports, opaque) = linker.add(&name, source, &mut findings)?;
        let file = linker.pool.get_file_by_name(&name);
        let file = file.expect("the file has been added");
        check_extension_numbers(file.parent_pool())?;
        Ok(Linked {
            file,
            imports,
            declared_entries: findings.declared_entries,
            opaque,
            defects: findings.defects,
            conflicts: linker.conflicts,
        })
    }

    /// The file as an encoded `FileDescriptorProto`. It leaves out the imports that do not exist,
    /// with which no client could load it.
    pub fn descriptor(&self) -> Vec<u8> {
        let pool = self.file.parent_pool();
        let imports = self.imports.iter();
        let imports = imports.filter(|it| pool.get_file_by_name(&it.0).is_some());
        let indexes = |visibility| {
            let found = (0..)
                .zip(imports.clone())
                .filter(|(_, it)| it.1 == visibility);
            found.map(|(index, _)| index).collect()
        };
        let header = FileDescriptorProto {
            name: Some(self.file.name().into()),
            dependency: imports.clone().map(|it| it.0.clone()).collect(),
            public_dependency: indexes(Visibility::Public),
            weak_dependency: indexes(Visibility::Weak),
            syntax: is_proto3(&self.file).then(|| "proto3".into()),
            ..FileDescriptorProto::default()
        };
        let file = with_header(&header, &self.file.encode_to_vec());
        (self.conflicts).restore(file.expect("the descriptor is well-formed"))
    }
}

struct Linker<'a> {
    texts: HashMap<&'a str, &'a str>,
    pool: DescriptorPool,
    /// For each file in the pool, the files that importing it makes visible.
    exports: HashMap<String, BTreeSet<String>>,
    /// The imports in progress.
    stack: Vec<String>,
    conflicts: Conflicts,
}

impl Linker<'_> {
    /// Links a file, and returns its imports and the options that it has set aside.
    fn add(
        &mut self,
        name: &str,
        mut source: Source,
        findings: &mut Findings,
    ) -> Result<(Vec<(String, Visibility)>, Opaque), Error> {
        let mut imports = imports(&source)?;
        // The pool misses chains of public imports, or takes exponential time on them. So it gets
        // every visible file as a direct import.
        let mut visible = BTreeSet::new();
        let mut exports = BTreeSet::from([name.to_owned()]);
        let mut missing = None;
        for (import, visibility) in &imports {
            let located = |error: &dyn std::fmt::Display| {
                let index = source.file.dependency.iter().position(|it| it == import);
                let path = [3, index.unwrap_or_default() as i32];
                source.error(&path, format!("import {import:?}: {error}"))
            };
            if !self.import(import).map_err(|it| located(&it))? {
                missing
                    .get_or_insert_with(|| located(&"not found: add a reference with this name"));
                continue;
            }
            visible.extend(self.exports[import].iter().cloned());
            if *visibility == Visibility::Public {
                exports.extend(self.exports[import].iter().cloned());
            }
        }
        // Confluent's converter for Kafka Connect writes these options without their import.
        if findings.uses_meta && source.file.package() != "confluent" {
            let known = self.pool.get_extension_by_name("confluent.field_meta");
            let meta = known.map_or(builtin::META.into(), |it| {
                it.parent_file().name().to_owned()
            });
            self.import(&meta)?;
            if visible.insert(meta.clone()) {
                imports.push((meta, Visibility::Private));
            }
        }
        if self.pool.all_extensions().len() + findings.extensions > PROTOBUF_EXTENSIONS {
            return Err(Error::new(format!(
                "the schema and its imports have more than {PROTOBUF_EXTENSIONS} extensions: \
                 remove some"
            )));
        }
        let mut file = std::mem::take(&mut source.file);
        file.name = Some(name.into());
        file.dependency = visible.into_iter().collect();
        (file.public_dependency, file.weak_dependency) = (Vec::new(), Vec::new());
        // A missing import is the likely cause of any other problem.
        findings.defects.serious = missing.clone().or(findings.defects.serious.take());
        (self.conflicts).resolve(&mut file, source.encoded.is_none(), &mut findings.defects);
        let linked = match &source.encoded {
            None => self.add_text(file, &source, &mut findings.defects),
            Some(encoded) => self
                .add_descriptor(file, encoded, &source)
                .map(|()| Opaque::new()),
        };
        let opaque = linked.map_err(|error| missing.unwrap_or(error))?;
        self.exports.insert(name.into(), exports);
        Ok((imports, opaque))
    }

    fn add_descriptor(
        &mut self,
        file: FileDescriptorProto,
        encoded: &[u8],
        source: &Source,
    ) -> Result<(), Error> {
        let header = FileDescriptorProto {
            name: file.name,
            dependency: file.dependency,
            syntax: file.syntax,
            source_code_info: file.source_code_info,
            ..FileDescriptorProto::default()
        };
        let encoded = with_header(&header, encoded).map_err(Error::new)?;
        let added = self.pool.decode_file_descriptor_proto(&encoded[..]);
        added.map_err(|error| link_error(source, &error))
    }

    /// Returns the options that the pool cannot interpret.
    fn add_text(
        &mut self,
        mut file: FileDescriptorProto,
        source: &Source,
        defects: &mut Defects,
    ) -> Result<Opaque, Error> {
        let (mut aside, mut attempts) = (Opaque::new(), 0);
        if !self.stack.is_empty() {
            // No other option of an import affects records, and no attempt may have to be repeated:
            // each copies the pool.
            let is_unused = |it: &str| !["allow_alias", "map_entry", "packed"].contains(&it);
            opaque::set_aside(&mut file, &is_unused, &mut aside);
            let added = self.pool.add_file_descriptor_proto(file);
            return added.map(|()| aside).map_err(|it| link_error(source, &it));
        }
        loop {
            // The pool's own rollback drops the extensions of earlier files from their messages.
            let mut pool = self.pool.clone();
            let Err(cause) = pool.add_file_descriptor_proto(file.clone()) else {
                self.pool = pool;
                return Ok(aside);
            };
            let error = link_error(source, &cause);
            let Some(name) = opaque::name_at(&mut file, cause.path().unwrap_or_default()) else {
                return Err(error);
            };
            attempts += 1;
            if META_OPTIONS.contains(&name.as_str()) {
                // Java's serializer writes this name also where `io.confluent` shadows it.
                opaque::make_absolute(&mut file, &name);
            } else if name.starts_with('(') {
                let is_last = attempts > ATTEMPTS;
                let select = |it: &str| it == name || is_last && it.starts_with('(');
                opaque::set_aside(&mut file, &select, &mut aside);
                defects.add_minor(error);
            } else if attempts <= 2 * ATTEMPTS && cause.to_string().ends_with("is not defined") {
                opaque::set_aside(&mut file, &|it| it == name, &mut aside);
                defects.add_serious(error);
            } else {
                return Err(error);
            }
        }
    }

    /// Returns whether the file exists.
    fn import(&mut self, name: &str) -> Result<bool, Error> {
        if self.exports.contains_key(name) {
            return Ok(true);
        } else if self.stack.iter().any(|it| it == name) {
            return Err(Error::new("the file imports itself: remove the cycle"));
        } else if self.stack.len() >= REFERENCE_DEPTH + BUILTIN_DEPTH {
            return Err(Error::new(format!(
                "the chain of imports exceeds the limit of {REFERENCE_DEPTH}: shorten it"
            )));
        }
        let (mut findings, source) = if let Some(file) = builtin::well_known(name) {
            (Findings::default(), Source::from(file))
        } else {
            let given = self.texts.get(name).map(|it| (*it).to_owned());
            let Some(text) = given.or_else(|| builtin::text(name)) else {
                return Ok(false);
            };
            let source = Source::parse(&text)?;
            (validate(&source)?, source)
        };
        self.stack.push(name.into());
        self.add(name, source, &mut findings)?;
        self.stack.pop();
        Ok(true)
    }
}

fn imports(source: &Source) -> Result<Vec<(String, Visibility)>, Error> {
    let file = &source.file;
    let names = file.dependency.iter();
    let mut imports: Vec<_> = names.map(|it| (it.clone(), Visibility::Private)).collect();
    for (indexes, visibility) in [
        (&file.weak_dependency, Visibility::Weak),
        (&file.public_dependency, Visibility::Public),
    ] {
        for index in indexes {
            let import = imports.get_mut(*index as usize);
            let invalid = || Error::new(format!("the descriptor has no import with index {index}"));
            import.ok_or_else(invalid)?.1 = visibility;
        }
    }
    let mut seen = HashSet::new();
    imports.retain(|it| seen.insert(it.0.clone()));
    Ok(imports)
}

/// Works on the encoded form, which is the only one that holds custom options.
fn with_header(header: &FileDescriptorProto, file: &[u8]) -> Result<Vec<u8>, &'static str> {
    Ok([header.encode_to_vec(), wire::without(file, HEADER)?].concat())
}

fn check_extension_numbers(pool: &DescriptorPool) -> Result<(), Error> {
    let mut seen = HashMap::new();
    for extension in pool.all_extensions() {
        let (message, number) = (extension.containing_message(), extension.number());
        let key = (message.full_name().to_owned(), number);
        if let Some(other) = seen.insert(key, extension.clone()) {
            return Err(Error::new(format!(
                "{} and {} both extend {} with the number {number}: change one of them",
                other.full_name(),
                extension.full_name(),
                message.full_name(),
            )));
        }
    }
    Ok(())
}

fn link_error(source: &Source, error: &DescriptorError) -> Error {
    let mut message = error.to_string().replace('\0', " of ");
    if let Some(cause) = std::error::Error::source(error) {
        message = format!("{message}: {cause}");
    }
    source.error(error.path().unwrap_or_default(), message)
}
