//! The imports between a crate's top-level modules follow the map in its `lib.rs`, if it has one.
//!
//! The map is a table in the crate's header, with its rows ordered from the bottom layer up. A row
//! has one or more modules, which may import each other. Its last column is `nothing`, `all above`,
//! or modules of earlier rows. Tests may import anything, and any module may use the items that the
//! crate root defines. A name that the root only imports or re-exports belongs to its own module.

use std::collections::{BTreeMap, BTreeSet};

use ottla_tidy::Source;

use crate::modules::{Modules, RootNames, crates, is};
use crate::report;
use crate::tokens::tokenize;

const HEADER: &str = "//! | Subsystem | Purpose | May import |";

/// For each top-level module, the modules that it may import.
type Map<'a> = BTreeMap<&'a str, BTreeSet<&'a str>>;

/// The names in a cell such as `` `a`, `b` ``.
fn names(cell: &str) -> Result<Vec<&str>, String> {
    let names = cell.split(',');
    let names = names.map(|name| name.trim().strip_prefix('`')?.strip_suffix('`'));
    let names: Option<Vec<&str>> = names.collect();
    names.ok_or_else(|| format!("\"{cell}\" is not a list of names in backticks"))
}

fn parse(lib: &str) -> Result<Map<'_>, String> {
    let rows = lib.lines().skip_while(|line| *line != HEADER).skip(2);
    let mut map = Map::new();
    for row in rows.take_while(|line| line.starts_with("//! |")) {
        let cells: Vec<&str> = row.split('|').map(str::trim).collect();
        let [_, modules, _purpose, imports, _] = cells[..] else {
            return Err(format!("this row does not have three columns: {row}"));
        };
        let imports = match imports {
            "nothing" => Vec::new(),
            "all above" => map.keys().copied().collect(),
            list => names(list)?,
        };
        if let Some(name) = imports.iter().find(|name| !map.contains_key(*name)) {
            return Err(format!("`{name}` is not in a row above {modules}"));
        }
        let modules = names(modules)?;
        for module in &modules {
            let allowed = imports.iter().chain(&modules).copied().collect();
            if map.insert(module, allowed).is_some() {
                return Err(format!("`{module}` is in the map twice"));
            }
        }
    }
    Ok(map)
}

/// The modules that the crate root declares, except `tests`.
fn declared(lib: &Source) -> BTreeSet<String> {
    let tokens: Vec<_> = tokenize(lib).into_iter().collect();
    let declarations = tokens.windows(2).filter(|pair| is(&pair[0], "mod"));
    let names = declarations.map(|pair| pair[1].to_string());
    names.filter(|name| name != "tests").collect()
}

fn wrong_imports(map: &Map<'_>, modules: &Modules) -> BTreeSet<String> {
    let mut wrong = BTreeSet::new();
    for (from, path) in modules.paths() {
        let Some(allowed) = from.first().and_then(|top| map.get(top.as_str())) else {
            continue;
        };
        // Each prefix counts: a re-export involves both its own module and the defining one.
        for length in 1..=path.len() {
            let to = modules.resolve(from, &path[..length], 0);
            let to = to.first().map(String::as_str);
            if let Some(to) = to.filter(|to| map.contains_key(to) && !allowed.contains(to)) {
                wrong.insert(format!("{} may not import `{to}`", from.join("::")));
            }
        }
    }
    wrong
}

/// The violations in one crate, or `None` if it has no map.
fn check(src: &str, files: &[Source]) -> Option<Vec<String>> {
    let path = format!("{src}lib.rs");
    let lib = files.iter().find(|file| file.path == path)?;
    lib.text.lines().find(|line| *line == HEADER)?;
    let map = match parse(&lib.text) {
        Ok(map) => map,
        Err(why) => return Some(vec![why]),
    };
    let declared = declared(lib);
    let missing = declared.iter().filter(|it| !map.contains_key(it.as_str()));
    let missing = missing.map(|name| format!("`{name}` is missing from the map"));
    let unknown = map.keys().filter(|name| !declared.contains(**name));
    let unknown = unknown.map(|name| format!("`{name}` is in the map, but is not a module"));
    let modules = Modules::of(src, files, RootNames::OfDefiningModule);
    let wrong = wrong_imports(&map, &modules);
    Some(missing.chain(unknown).chain(wrong).collect())
}

#[test]
fn imports_follow_the_map() {
    let (mut mapped, mut violations) = (Vec::new(), Vec::new());
    for (src, files) in crates() {
        if let Some(found) = check(&src, &files) {
            violations.extend(found.iter().map(|it| format!("{src}: {it}")));
            mapped.push(src);
        }
    }
    // A typo in a table's header would otherwise turn the rule off.
    for src in ["core/broker/src/", "core/shard/src/", "sim/src/"] {
        assert!(mapped.iter().any(|it| it == src), "{src}lib.rs has no map");
    }
    report("imports follow the map in the crate's lib.rs", violations);
}

const ROWS: &str = "\
//! | `a`, `b` | The bottom. | nothing |
//! | `c` | The middle. | `a` |
//! | `d` | The top. | all above |";

/// Checks a crate with the modules `a` to `d`, of which `module` has a file with `code`.
fn check_example(rows: &str, module: &str, code: &str) -> Vec<String> {
    let modules = "mod a; pub mod b; mod c; mod d; #[cfg(test)] mod tests;";
    let names = "pub use d::{D, inner as renamed}; use self::c::*; pub use other::O; struct Root;";
    let lib = format!("{HEADER}\n//! |---|---|---|\n{rows}\n{modules}\n{names}");
    let inner = format!("{module}/inner");
    let files = [
        ("lib", lib.as_str()),
        ("a/mod", ""),
        ("b/mod", ""),
        (
            "c/mod",
            "pub use crate::a::A; use crate::Root; pub struct C;",
        ),
        ("d/mod", ""),
        (inner.as_str(), code),
    ];
    let files = files.map(|(name, text)| Source {
        path: format!("src/{name}.rs"),
        text: text.to_owned(),
    });
    check("src/", &files).expect("the example has a map")
}

#[test]
fn import_against_the_map_is_rejected() {
    for (from, code, to) in [
        ("a", "use crate::c::C;", "c"),
        ("a", "use crate::{b, d::{self, D}};", "d"),
        ("a", "use super::super::d::*;", "d"),
        ("a", "use crate::D;", "d"),
        ("a", "use crate::renamed::E;", "d"),
        ("a", "fn f(_: crate::C) {}", "c"),
        ("b", "use crate::c::A;", "c"),
        ("c", "fn f() { crate::b::g(); }", "b"),
    ] {
        let expected = format!("{from}::inner may not import `{to}`");
        assert_eq!(check_example(ROWS, from, code), [expected], "{code}");
    }
    for (from, code) in [
        ("a", "use crate::b::B;"),
        ("a", "use crate::{O, Root};"),
        ("a", "#[cfg(test)] mod tests { use crate::d::D; }"),
        ("c", "use crate::a::A;"),
        ("d", "use crate::{a::A, b::B, c::C};"),
        ("d", "use crate::{C, D};"),
    ] {
        assert!(check_example(ROWS, from, code).is_empty(), "{code}");
    }
}

#[test]
fn wrong_map_is_rejected() {
    for (old, new, expected) in [
        ("`a`, `b`", "`a`", "`b` is missing from the map"),
        ("`d`", "`d`, `e`", "`e` is in the map, but is not a module"),
        ("`d`", "`d`, `b`", "`b` is in the map twice"),
        ("| `a` |", "| `d` |", "`d` is not in a row above `c`"),
        ("all above", "all", "\"all\" is not a list of names"),
        (" The top. |", "", "this row does not have three columns"),
    ] {
        let found = check_example(&ROWS.replace(old, new), "a", "");
        assert!(
            matches!(&found[..], [only] if only.starts_with(expected)),
            "{found:?}"
        );
    }
}
