//! Reads the scripts that `RUN SCRIPT` names, and parses a script with all that it runs.

use std::path::{Path, PathBuf};

use ottla_cli::{Error, Result, input};
use ottla_sql_dialect::{Statement, Variables, split};

/// The nesting of `RUN SCRIPT`.
const MAX_DEPTH: usize = 16;

/// A statement with its origin, for errors.
pub(crate) struct Step {
    pub(crate) statement: Statement,
    /// The file and the number of the statement in it, as far as they are needed.
    pub(crate) origin: Vec<String>,
}

/// The path of a file whose name is relative to a script.
pub(crate) fn beside(script: &Path, name: &str) -> PathBuf {
    script.parent().unwrap_or(Path::new("")).join(name)
}

/// Reads the script that `RUN SCRIPT` names in `script`, which is nested this deep.
pub(crate) fn read_nested(script: &Path, name: &str, depth: usize) -> Result<(PathBuf, String)> {
    if depth >= MAX_DEPTH {
        return Err(Error::usage(format!(
            "RUN SCRIPT is nested {MAX_DEPTH} deep: check that no script runs itself"
        )));
    }
    let path = beside(script, name);
    let text = input::read_text(&path)?;
    Ok((path, text))
}

pub(crate) struct Parser {
    pub(crate) variables: Variables,
    pub(crate) max_statement_bytes: usize,
}

impl Parser {
    /// Returns the statements of a script, with those of other scripts in the place of each
    /// `RUN SCRIPT`.
    pub(crate) fn parse(
        &mut self,
        script: &str,
        file: Option<&Path>,
        depth: usize,
    ) -> Result<Vec<Step>> {
        let name = Vec::from_iter(file.map(input::name));
        let texts = split(script);
        let mut steps = Vec::new();
        for (number, text) in (1..).zip(&texts) {
            let statement = self.variables.parse(*text, self.max_statement_bytes);
            let statement = statement.map_err(|why| within(Error::usage(why), &name))?;
            let mut origin = name.clone();
            if texts.len() > 1 {
                origin.push(format!("statement {number}"));
            }
            if let Statement::RunScript(nested) = &statement {
                let read = read_nested(file.unwrap_or(Path::new("")), nested, depth);
                let (path, text) = read.map_err(|why| within(why, &origin))?;
                steps.extend(self.parse(&text, Some(&path), depth + 1)?);
            } else {
                steps.push(Step { statement, origin });
            }
        }
        Ok(steps)
    }
}

/// Puts an origin before an error's message.
pub(crate) fn within(error: Error, origin: &[String]) -> Error {
    origin.iter().rev().fold(error, Error::within)
}
