//! Sibling modules must not import each other in a cycle, at any directory level.
//!
//! A module counts together with its submodules. A parent and its children may refer to each other,
//! because a type's methods are often split across files. A name that the parent only re-exports
//! counts as a use of the module that defines it, unless the parent is the crate root.

use std::collections::{BTreeMap, BTreeSet};

use ottla_tidy::Source;

use crate::modules::{Modules, RootNames, crates};
use crate::report;

/// For each module, the siblings that it or its submodules use.
fn sibling_uses(modules: &Modules) -> BTreeMap<String, BTreeSet<String>> {
    let mut uses: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for (from, path) in modules.paths() {
        let to = modules.resolve(from, path, 0);
        if let Some(level) = from.iter().zip(&to).position(|(a, b)| a != b) {
            let used = uses.entry(from[..=level].join("::")).or_default();
            used.insert(to[..=level].join("::"));
        }
    }
    uses
}

/// Each group of modules that can all reach each other, as the imports between them.
fn cycles(modules: &Modules) -> Vec<String> {
    let uses = sibling_uses(modules);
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

#[test]
fn modules_have_no_cycles() {
    let mut violations = Vec::new();
    for (src, files) in crates() {
        let cycles = cycles(&Modules::of(&src, &files, RootNames::OfRoot));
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
        cycles(&Modules::of("src/", &files, RootNames::OfRoot))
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
