//! Finds and reads the repository's source files. The rules that check them are in `tests/tidy`.
#![forbid(unsafe_code)]

use std::fs;
use std::path::{Path, PathBuf};

/// One source file.
#[derive(Clone, Debug)]
pub struct Source {
    /// Its path relative to the repository root.
    pub path: String,
    /// Its text.
    pub text: String,
}

impl Source {
    /// Whether a generator wrote it.
    pub fn is_generated(&self) -> bool {
        self.path.contains("/messages/")
    }

    /// Whether it is only compiled for tests.
    pub fn is_test(&self) -> bool {
        self.path.contains("/tests/")
            || self.path.ends_with("/tests.rs")
            || self.path.contains("_test.rs")
    }

    /// The text before the inline test module.
    pub fn without_tests(&self) -> &str {
        // `#[cfg(test)] mod tests;` declares another file, so production code may follow it.
        let is_inline = |(at, attribute): &(usize, &str)| {
            let next = self.text[at + attribute.len()..]
                .trim_start()
                .lines()
                .next();
            next.is_some_and(|line| line.ends_with('{'))
        };
        let end = self.text.match_indices("#[cfg(test)]").find(is_inline);
        &self.text[..end.map_or(self.text.len(), |(at, _)| at)]
    }

    /// The lines of [`Source::without_tests`] without comments, numbered from 1.
    pub fn code(&self) -> impl Iterator<Item = (usize, &str)> {
        self.without_tests()
            .lines()
            .enumerate()
            .map(|(at, line)| (at + 1, line.split("//").next().unwrap_or_default()))
    }

    /// Each function's name, first line and length. This relies on rustfmt: a function ends with a
    /// brace at its own indentation.
    pub fn functions(&self) -> Vec<(String, usize, usize)> {
        let lines: Vec<&str> = self.text.lines().collect();
        let mut found = Vec::new();
        for (at, line) in lines.iter().enumerate() {
            let Some(name) = function_name(line) else {
                continue;
            };
            let signature_end = lines[at..].iter().find(|l| l.ends_with(['{', ';', '}']));
            if signature_end.is_none_or(|l| l.ends_with(';')) {
                continue;
            }
            let indent = line.len() - line.trim_start().len();
            let closing = format!("{}}}", " ".repeat(indent));
            if let Some(length) = lines[at..].iter().position(|l| *l == closing) {
                found.push((name, at + 1, length + 1));
            }
        }
        found
    }
}

fn function_name(line: &str) -> Option<String> {
    let mut words = line
        .split_whitespace()
        .skip_while(|w| w.starts_with("pub") || ["const", "async", "unsafe"].contains(w));
    if words.next() != Some("fn") {
        return None;
    }
    let name: String = words
        .next()?
        .chars()
        .take_while(|c| c.is_alphanumeric() || *c == '_')
        .collect();
    Some(name)
}

/// The repository's root.
pub fn root() -> PathBuf {
    // Prefer the run-time value: a `target` copied from another checkout would check that one.
    let here = std::env::var("CARGO_MANIFEST_DIR");
    Path::new(here.as_deref().unwrap_or(env!("CARGO_MANIFEST_DIR")))
        .join("../..")
        .canonicalize()
        .expect("the repository root exists")
}

/// All files under `directory` whose names end in `suffix`, sorted by path.
pub fn sources(directory: &str, suffix: &str) -> Vec<Source> {
    let root = root();
    let mut found = Vec::new();
    walk(&root.join(directory), suffix, &mut |path| {
        let text =
            fs::read_to_string(path).unwrap_or_else(|why| panic!("{}: {why}", path.display()));
        let path = path
            .strip_prefix(&root)
            .expect("the file is in the repository")
            .to_string_lossy()
            .replace('\\', "/");
        found.push(Source { path, text });
    });
    found
}

fn walk(directory: &Path, suffix: &str, found: &mut dyn FnMut(&Path)) {
    let Ok(entries) = fs::read_dir(directory) else {
        return;
    };
    let mut paths: Vec<PathBuf> = entries.flatten().map(|entry| entry.path()).collect();
    paths.sort();
    for path in paths {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        if path.is_dir() {
            if !["target", "node_modules", ".git", ".cache", ".venv"].contains(&&*name) {
                walk(&path, suffix, found);
            }
        } else if name.ends_with(suffix) {
            found(&path);
        }
    }
}
