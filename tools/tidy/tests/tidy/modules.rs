//! Finds the imports between the modules of a crate.
//!
//! A name that a module only re-exports resolves to the module that defines it. [`RootNames`]
//! decides whether that also applies to the crate root.

use std::collections::{BTreeMap, BTreeSet};

use ottla_tidy::{Source, sources};
use proc_macro2::{Delimiter, Group, TokenTree};

use crate::tokens::{production_tokens, tokenize};

/// The `src/` directory of each crate, with its handwritten production files.
pub fn crates() -> impl Iterator<Item = (String, Vec<Source>)> {
    sources("", "Cargo.toml").into_iter().map(|manifest| {
        let src = manifest.path.replace("Cargo.toml", "src/");
        let mut files = sources(&src, ".rs");
        files.retain(|file| !file.is_test() && !file.is_generated());
        (src, files)
    })
}

/// A path from the crate root, or a path as it is written.
pub type ModulePath = Vec<String>;

/// The keywords that precede the name of an item.
const ITEMS: [&str; 7] = ["const", "enum", "fn", "static", "struct", "trait", "type"];

/// The paths that a file mentions.
#[derive(Default)]
struct Paths {
    all: Vec<ModulePath>,
    /// The targets of its top-level `use` declarations, by the name that they introduce.
    imports: BTreeMap<String, ModulePath>,
    /// The modules of its top-level `use path::*` declarations.
    globs: Vec<ModulePath>,
    /// The names of its top-level items.
    items: BTreeSet<String>,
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
        for pair in tokens.windows(2) {
            if ITEMS.iter().any(|keyword| is(&pair[0], keyword)) {
                paths.items.insert(pair[1].to_string());
            }
        }
        paths
    }

    fn has_name(&self, name: &str) -> bool {
        self.items.contains(name) || self.imports.contains_key(name)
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
                TokenTree::Punct(_) if is_import && is(first, "*") => self.globs.push(path.clone()),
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

/// Whether a token is this word or punctuation.
pub fn is(token: &TokenTree, text: &str) -> bool {
    !matches!(token, TokenTree::Group(_)) && token.to_string() == text
}

/// The owner of a name that the crate root imports or re-exports.
#[derive(Clone, Copy, PartialEq)]
pub enum RootNames {
    OfRoot,
    OfDefiningModule,
}

/// The modules of a crate that have their own file.
pub struct Modules {
    files: BTreeMap<ModulePath, Paths>,
    root_names: RootNames,
}

impl Modules {
    pub fn of(src: &str, files: &[Source], root_names: RootNames) -> Modules {
        let module = |file: &Source| {
            let parts = file.path[src.len()..].trim_end_matches(".rs").split('/');
            let parts = parts.filter(|part| !["mod", "lib"].contains(part));
            (parts.map(str::to_owned).collect(), Paths::of(file))
        };
        let files = files.iter().map(module).collect();
        Modules { files, root_names }
    }

    /// The module that defines what `path` names in the module `from`.
    pub fn resolve(&self, from: &[String], path: &[String], depth: u32) -> ModulePath {
        let mut module = from.to_vec();
        for segment in path {
            let child = [&module[..], std::slice::from_ref(segment)].concat();
            match segment.as_str() {
                "crate" => module.clear(),
                "super" => drop(module.pop()),
                "self" => {}
                _ if self.files.contains_key(&child) => module = child,
                _ if module.is_empty() && self.root_names == RootNames::OfRoot => break,
                // The limit ends imports that name themselves, such as `use bytes::bytes`.
                _ => match self.import(&module, segment) {
                    Some(target) if depth < 8 => return self.resolve(&module, &target, depth + 1),
                    _ => break,
                },
            }
        }
        module
    }

    /// The path through which `module` imports `name`. Only the crate root's globs count.
    fn import(&self, module: &[String], name: &str) -> Option<ModulePath> {
        let file = self.files.get(module)?;
        if !module.is_empty() || file.has_name(name) {
            return file.imports.get(name).cloned();
        }
        let mut globs = file.globs.iter();
        globs.find_map(|glob| {
            // The root's `crate::a`, `self::a` and `a` are the same module.
            let is_prefix = |segment: &&String| ["crate", "self"].contains(&segment.as_str());
            let mut path: ModulePath = glob.iter().skip_while(is_prefix).cloned().collect();
            let is_found = self.files.get(&path)?.has_name(name);
            path.push(name.to_owned());
            is_found.then_some(path)
        })
    }

    /// Every path that the crate mentions, after the module that mentions it.
    pub fn paths(&self) -> impl Iterator<Item = (&ModulePath, &ModulePath)> {
        let modules = self.files.iter();
        modules.flat_map(|(from, paths)| paths.all.iter().map(move |path| (from, path)))
    }
}
