//! Chooses how the printed text refers to a type or an extension.
//!
//! A descriptor has only full names, so the choice cannot depend on the original spelling.

use std::collections::HashSet;

use prost_reflect::FileDescriptor;

/// A name that starts with one of these would be parsed as something else.
const KEYWORDS: &str = "bool bytes double enum extend extensions fixed32 fixed64 float group int32 \
    int64 map message oneof option optional repeated required reserved sfixed32 sfixed64 sint32 \
    sint64 stream string uint32 uint64";

pub struct Names {
    /// The full names of everything that can shadow a name.
    symbols: HashSet<String>,
    package: String,
}

impl Names {
    pub fn new(file: &FileDescriptor) -> Names {
        let pool = file.parent_pool();
        let mut symbols = HashSet::new();
        let mut add = |name: &str| {
            symbols.insert(name.to_owned());
        };
        for file in pool.files() {
            scopes(file.package_name()).for_each(&mut add);
        }
        for message in pool.all_messages() {
            add(message.full_name());
            message.fields().for_each(|it| add(it.full_name()));
            message.oneofs().for_each(|it| add(it.full_name()));
        }
        for enumeration in pool.all_enums() {
            add(enumeration.full_name());
            enumeration.values().for_each(|it| add(it.full_name()));
        }
        for service in pool.services() {
            add(service.full_name());
            service.methods().for_each(|it| add(it.full_name()));
        }
        pool.all_extensions().for_each(|it| add(it.full_name()));
        Names {
            symbols,
            package: file.package_name().into(),
        }
    }

    /// The shortest name of a type in this file's package, or else its qualified name.
    pub fn shortest(&self, scope: &str, full_name: &str, package: &str) -> String {
        let starts = full_name.rmatch_indices('.').map(|(dot, _)| dot + 1);
        let mut starts = starts.filter(|it| package == self.package && *it > package.len());
        match starts.find(|it| self.resolves(scope, full_name, *it)) {
            Some(start) => full_name[start..].into(),
            None => self.qualified(scope, full_name),
        }
    }

    /// The full name, with a leading dot only if it needs one.
    pub fn qualified(&self, scope: &str, full_name: &str) -> String {
        let resolves = self.resolves(scope, full_name, 0);
        format!("{}{full_name}", if resolves { "" } else { "." })
    }

    /// Whether `full_name[start..]` means `full_name`: the innermost scope that has the name's
    /// first component decides.
    fn resolves(&self, scope: &str, full_name: &str, start: usize) -> bool {
        let first = full_name[start..].split('.').next().unwrap_or_default();
        let found = scopes(scope).find(|it| self.symbols.contains(&format!("{it}.{first}")));
        let expected = start.checked_sub(1).map(|dot| &full_name[..dot]);
        found == expected && !KEYWORDS.split(' ').any(|it| it == first)
    }
}

/// `a.b.c`, `a.b` and `a`.
fn scopes(name: &str) -> impl Iterator<Item = &str> {
    let outer = name.rmatch_indices('.').map(|(dot, _)| &name[..dot]);
    std::iter::once(name).chain(outer)
}
