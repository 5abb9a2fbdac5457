//! Headers, names and lengths of files and functions.

use ottla_tidy::{Source, sources};

use crate::report;

fn rust_files() -> Vec<Source> {
    [
        "core", "crates", "bindings", "examples", "server", "sql", "tests", "tools",
    ]
    .iter()
    .flat_map(|folder| sources(folder, ".rs"))
    .filter(|s| !s.is_generated())
    .collect()
}

#[test]
fn files_have_a_header_and_are_short() {
    let mut violations = Vec::new();
    for source in rust_files() {
        if !source.text.starts_with("//!") {
            violations.push(format!("{} does not start with //!", source.path));
        }
        let lines = source.text.lines().count();
        if lines > 1000 {
            violations.push(format!(
                "{} has {lines} lines; the limit is 1000",
                source.path
            ));
        }
    }
    report("every file has a header and at most 1000 lines", violations);
}

#[test]
fn functions_fit_a_screen() {
    let mut violations = Vec::new();
    for source in rust_files().into_iter().filter(|s| !s.is_test()) {
        for (name, at, lines) in source.functions() {
            if lines > 70 {
                violations.push(format!("{}:{at}: {name} has {lines} lines", source.path));
            }
        }
    }
    report("a function has at most 70 lines", violations);
}

#[test]
fn file_names_are_specific() {
    let vague = [
        "utils", "util", "common", "manager", "helper", "helpers", "misc",
    ];
    let violations = rust_files()
        .iter()
        .filter(|s| s.path.split(['/', '.']).any(|part| vague.contains(&part)))
        .map(|s| s.path.clone())
        .collect();
    report("name a file after what it contains", violations);
}

#[test]
fn no_unfinished_code() {
    let banned = ["todo!(", "unimplemented!(", "FIXME", "#[ignore"];
    let mut violations = Vec::new();
    for source in rust_files()
        .into_iter()
        .filter(|s| !s.path.starts_with("tools/tidy"))
    {
        for (at, line) in source.text.lines().enumerate() {
            if let Some(word) = banned.iter().find(|word| line.contains(**word)) {
                violations.push(format!("{}:{}: {word}", source.path, at + 1));
            }
        }
    }
    report("no unfinished code or ignored tests", violations);
}
