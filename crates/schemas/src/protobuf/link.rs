//! Resolves a file's imports, type names and options. Imports come only from the caller's
//! dependencies and the built-in files.

use std::collections::{BTreeSet, HashMap, HashSet};

use prost::Message;
use prost_reflect::prost_types::FileDescriptorProto;
use prost_reflect::{DescriptorError, DescriptorPool, FileDescriptor};

use super::source::Source;
use super::validate::{Findings, validate};
use super::{builtin, wire};
use crate::error::Error;
use crate::limits::{PROTOBUF_EXTENSIONS, REFERENCE_DEPTH};
use crate::reference::Dependency;

/// The numbers of the name, the imports, the positions and the syntax in `FileDescriptorProto`.
const HEADER: &[u32] = &[1, 3, 9, 10, 11, 12];
/// The longest chain of imports among the built-in files.
const BUILTIN_DEPTH: usize = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Visibility {
    Private,
    Public,
    Weak,
}

/// A valid file, in a pool with everything that it imports.
#[derive(Debug)]
pub struct Linked {
    pub file: FileDescriptor,
    /// The direct imports. Those of `file` include indirect public imports.
    pub imports: Vec<(String, Visibility)>,
    /// The map entry messages that the text declares instead of using `map<K, V>`.
    pub declared_entries: HashSet<String>,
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
        };
        let source = Source::parse(text)?;
        let mut name = String::from("default");
        while linker.texts.contains_key(&*name) {
            name.push('_');
        }
        let findings = validate(&source)?;
        let imports = linker.add(&name, source, &findings)?;
        let file = linker.pool.get_file_by_name(&name);
        let file = file.expect("the file has been added");
        check_extension_numbers(file.parent_pool())?;
        Ok(Linked {
            file,
            imports,
            declared_entries: findings.declared_entries,
        })
    }

    /// The file as an encoded `FileDescriptorProto`.
    pub fn descriptor(&self) -> Vec<u8> {
        let indexes = |visibility| {
            let found = (0..)
                .zip(&self.imports)
                .filter(|(_, it)| it.1 == visibility);
            found.map(|(index, _)| index).collect()
        };
        let header = FileDescriptorProto {
            name: Some(self.file.name().into()),
            dependency: self.imports.iter().map(|it| it.0.clone()).collect(),
            public_dependency: indexes(Visibility::Public),
            weak_dependency: indexes(Visibility::Weak),
            syntax: self.file.file_descriptor_proto().syntax.clone(),
            ..FileDescriptorProto::default()
        };
        with_header(&header, &self.file.encode_to_vec()).expect("the descriptor is well-formed")
    }
}

struct Linker<'a> {
    texts: HashMap<&'a str, &'a str>,
    pool: DescriptorPool,
    /// For each file in the pool, the files that importing it makes visible.
    exports: HashMap<String, BTreeSet<String>>,
    /// The imports in progress.
    stack: Vec<String>,
}

impl Linker<'_> {
    /// Links a file, and returns its imports.
    fn add(
        &mut self,
        name: &str,
        mut source: Source,
        findings: &Findings,
    ) -> Result<Vec<(String, Visibility)>, Error> {
        let mut imports = imports(&source)?;
        // The pool misses chains of public imports, or takes exponential time on them. So it gets
        // every visible file as a direct import.
        let mut visible = BTreeSet::new();
        let mut exports = BTreeSet::from([name.to_owned()]);
        for (import, visibility) in &imports {
            self.import(import).map_err(|error| {
                let index = source.file.dependency.iter().position(|it| it == import);
                let path = [3, index.unwrap_or_default() as i32];
                source.error(&path, format!("import {import:?}: {error}"))
            })?;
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
        let added = match &source.encoded {
            None => self.pool.add_file_descriptor_proto(file),
            Some(encoded) => {
                let header = FileDescriptorProto {
                    name: file.name,
                    dependency: file.dependency,
                    syntax: file.syntax,
                    ..FileDescriptorProto::default()
                };
                let encoded = with_header(&header, encoded).map_err(Error::new)?;
                self.pool.decode_file_descriptor_proto(&encoded[..])
            }
        };
        added.map_err(|error| link_error(&source, &error))?;
        self.exports.insert(name.into(), exports);
        Ok(imports)
    }

    fn import(&mut self, name: &str) -> Result<(), Error> {
        if self.exports.contains_key(name) {
            return Ok(());
        } else if self.stack.iter().any(|it| it == name) {
            return Err(Error::new("the file imports itself: remove the cycle"));
        } else if self.stack.len() >= REFERENCE_DEPTH + BUILTIN_DEPTH {
            return Err(Error::new(format!(
                "the chain of imports exceeds the limit of {REFERENCE_DEPTH}: shorten it"
            )));
        }
        let (findings, source) = if let Some(file) = builtin::well_known(name) {
            (Findings::default(), Source::from(file))
        } else {
            let given = self.texts.get(name).map(|it| (*it).to_owned());
            let missing = || Error::new("not found: add a reference with this name");
            let source =
                Source::parse(&given.or_else(|| builtin::text(name)).ok_or_else(missing)?)?;
            (validate(&source)?, source)
        };
        self.stack.push(name.into());
        self.add(name, source, &findings)?;
        self.stack.pop();
        Ok(())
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
    let mut message = error.to_string();
    if let Some(cause) = std::error::Error::source(error) {
        message = format!("{message}: {cause}");
    }
    source.error(error.path().unwrap_or_default(), message)
}
