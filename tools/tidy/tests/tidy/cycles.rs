//! Sibling modules must not import each other in a cycle, at any directory level.
//!
//! A module counts together with its submodules. A parent and its children may refer to each other,
//! because a type's methods are often split across files. A name that the parent only re-exports
//! counts as a use of the module that defines it, unless the parent is the crate root.

use std::collections::{BTreeMap, BTreeSet};

use ottla_tidy::{Source, sources};
use proc_macro2::{Delimiter, Group, TokenTree};

use crate::report;
use crate::tokens::{production_tokens, tokenize};

/// A path from the crate root, or a path as it is written.
type ModulePath = Vec<String>;

/// The paths that a file mentions.
#[derive(Default)]
struct Paths {
    all: Vec<ModulePath>,
    /// The targets of its top-level `use` declarations, by the name that they introduce.
    imports: BTreeMap<String, ModulePath>,
}

impl Paths {
    fn of(source: &Source) -> Paths {
        let mut paths = Paths::default();
        let tokens = production_tokens(tokenize(source));
        paths.scan(&tokens, &[], false);
        for (at, _) in tokens.iter().enumerate().filter(|(_, it)| is(it, "use")) {
            let declaration = tokens[at + 1..].split(|it| is(it, ";")).next();
            paths.scan(declaration.unwrap_or_default(), &[], true);
        }
        paths
    }

    /// Records every path in `tokens`, and expands groups such as `a::{b, c::d}`.
    fn scan(&mut self, mut tokens: &[TokenTree], prefix: &[String], is_import: bool) {
        let mut path = prefix.to_vec();
        while let [first, rest @ ..] = tokens {
            tokens = rest;
            match first {
                TokenTree::Ident(name) => {
                    path.push(name.to_string());
                    match rest {
                        [a, b, more @ ..] if is(a, ":") && is(b, ":") => {
                            tokens = more;
                            continue;
                        }
                        [keyword, alias, more @ ..] if is_import && is(keyword, "as") => {
                            self.imports.insert(alias.to_string(), path.clone());
                            tokens = more;
                        }
                        _ if is_import => drop(self.imports.insert(name.to_string(), path.clone())),
                        _ => {}
                    }
                }
                TokenTree::Group(group) if is_visibility(group) => {}
                TokenTree::Group(group) => {
                    let is_list = group.delimiter() == Delimiter::Brace;
                    let prefix = if is_list { &path[..] } else { &[] };
                    self.scan(&production_tokens(group.stream()), prefix, is_import);
                }
                _ => {}
            }
            if path.len() > 1 {
                self.all.push(path);
            }
            path = prefix.to_vec();
        }
    }
}

/// Whether this is the `(in path)` of a `pub(in path)`.
fn is_visibility(group: &Group) -> bool {
    let first = group.stream().into_iter().next();
    first.is_some_and(|first| is(&first, "in"))
}

fn is(token: &TokenTree, text: &str) -> bool {
    !matches!(token, TokenTree::Group(_)) && token.to_string() == text
}

/// The modules of a crate that have their own file.
struct Modules(BTreeMap<ModulePath, Paths>);

impl Modules {
    fn of(src: &str, files: &[Source]) -> Modules {
        let module = |file: &Source| {
            let parts = file.path[src.len()..].trim_end_matches(".rs").split('/');
            let parts = parts.filter(|part| !["mod", "lib"].contains(part));
            (parts.map(str::to_owned).collect(), Paths::of(file))
        };
        Modules(files.iter().map(module).collect())
    }

    /// The module that defines what `path` names in the module `from`.
    fn resolve(&self, from: &[String], path: &[String], depth: u32) -> ModulePath {
        let mut module = from.to_vec();
        for segment in path {
            let child = [&module[..], std::slice::from_ref(segment)].concat();
            match segment.as_str() {
                "crate" => module.clear(),
                "super" => drop(module.pop()),
                "self" => {}
                _ if self.0.contains_key(&child) => module = child,
                _ if module.is_empty() => break,
                // The limit ends imports that name themselves, such as `use bytes::bytes`.
                _ => match self.0.get(&module).and_then(|it| it.imports.get(segment)) {
                    Some(target) if depth < 8 => return self.resolve(&module, target, depth + 1),
                    _ => break,
                },
            }
        }
        module
    }

    /// For each module, the siblings that it or its submodules use.
    fn sibling_uses(&self) -> BTreeMap<String, BTreeSet<String>> {
        let mut uses: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
        for (from, paths) in &self.0 {
            for path in &paths.all {
                let to = self.resolve(from, path, 0);
                if let Some(level) = from.iter().zip(&to).position(|(a, b)| a != b) {
                    let used = uses.entry(from[..=level].join("::")).or_default();
                    used.insert(to[..=level].join("::"));
                }
            }
        }
        uses
    }

    /// Each group of modules that can all reach each other, as the imports between them.
    fn cycles(&self) -> Vec<String> {
        let uses = self.sibling_uses();
        let mut graph = petgraph::graphmap::DiGraphMap::<&str, ()>::new();
        for (from, used) in &uses {
            graph.extend(used.iter().map(|to| (from.as_str(), to.as_str())));
        }
        let groups = petgraph::algo::tarjan_scc(&graph).into_iter();
        let describe = |group: Vec<&str>| {
            let edges = graph.all_edges();
            let inside = edges.filter(|(a, b, _)| group.contains(a) && group.contains(b));
            let inside: Vec<String> = inside.map(|(a, b, _)| format!("{a} -> {b}")).collect();
            inside.join(", ")
        };
        groups.filter(|it| it.len() > 1).map(describe).collect()
    }
}

#[test]
fn modules_have_no_cycles() {
    let mut violations = Vec::new();
    for manifest in sources("", "Cargo.toml") {
        let src = manifest.path.replace("Cargo.toml", "src/");
        let mut files = sources(&src, ".rs");
        files.retain(|file| !file.is_test() && !file.is_generated());
        let cycles = Modules::of(&src, &files).cycles();
        violations.extend(cycles.iter().map(|cycle| format!("{src}: {cycle}")));
    }
    report("modules must not import each other in a cycle", violations);
}

#[test]
fn cycles_are_found_at_every_level() {
    let cycles = |second: &str| {
        let files = [
            ("src/lib.rs", "mod a;"),
            (
                "src/a/mod.rs",
                "mod x; mod y; pub use x::X as Alias; struct A;",
            ),
            ("src/a/x.rs", "use super::{A, y::Y};"),
            ("src/a/y.rs", second),
        ];
        let files = files.map(|(path, text)| Source {
            path: path.to_owned(),
            text: text.to_owned(),
        });
        Modules::of("src/", &files).cycles()
    };
    for code in [
        "use super::x::X;",
        "use super::x::*;",
        "use crate::{a::{x::{self, X}}};",
        "use super::Alias;",
        "fn f() { assert!(crate::a::x::g()); }",
    ] {
        assert_eq!(cycles(code), ["a::x -> a::y, a::y -> a::x"], "{code}");
    }
    for code in [
        "use super::A;",
        "pub(in crate::a::x) struct Y;",
        "// super::x::X",
        "#[cfg(test)] mod tests { use crate::a::x::X; }",
    ] {
        assert!(cycles(code).is_empty(), "{code}");
    }
}
