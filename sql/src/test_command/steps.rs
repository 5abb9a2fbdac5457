//! Lists the statements of a test. It substitutes variables, and replaces each `RUN SCRIPT` with
//! the statements of its file.

use std::path::{Path, PathBuf};

use ottla_sql_dialect::{
    Catalog, MAX_STATEMENT_BYTES, Position, Statement, StatementText, Variables, split,
};

use super::command::{self, Command};
use super::failure::{Failure, Outcome};
use super::script::Test;
use super::words::Words;
use crate::script_file::read_nested;

/// A statement with its place.
pub(super) struct Step {
    pub(super) file: PathBuf,
    pub(super) start: Position,
    sql: String,
}

impl Step {
    /// The meaning depends on the types and the functions that earlier steps have created.
    pub(super) fn parse(&self, catalog: &Catalog) -> Outcome<Command> {
        let text = StatementText {
            sql: &self.sql,
            start: self.start,
        };
        command::parse(text, catalog)
    }

    /// The topic and the partition of a valid `PRODUCE`.
    pub(super) fn produced_partition(&self) -> Option<(String, usize)> {
        if !self
            .sql
            .get(.."PRODUCE".len())?
            .eq_ignore_ascii_case("PRODUCE")
        {
            return None;
        }
        match self.parse(&Catalog::default()) {
            Ok(Command::Produce {
                topic, partition, ..
            }) => Some((topic, partition)),
            _ => None,
        }
    }
}

/// Returns the steps, and the error that ends the test after them if there is one.
pub(super) fn of(test: &Test, variables: Variables) -> (Vec<Step>, Outcome) {
    let mut reader = Reader {
        variables,
        steps: Vec::new(),
    };
    let setup = reader.read(&test.file, &test.setup, 1, 0);
    let end = setup.and_then(|()| reader.read(&test.file, &test.body, test.line, 0));
    (reader.steps, end)
}

struct Reader {
    variables: Variables,
    steps: Vec<Step>,
}

impl Reader {
    /// Appends the statements of a text that starts in `line`.
    fn read(&mut self, file: &Path, script: &str, line: u64, depth: usize) -> Outcome {
        for mut text in split(script) {
            text.start.line += line - 1;
            self.statement(file, text, depth)
                .map_err(|it| it.at(file, text.start))?;
        }
        Ok(())
    }

    fn statement(&mut self, file: &Path, text: StatementText<'_>, depth: usize) -> Outcome {
        let catalog = Catalog::default();
        let mut words = Words::new(text, &catalog);
        if !["DEFINE", "UNDEFINE", "RUN"]
            .iter()
            .any(|it| words.accept(it))
        {
            self.steps.push(Step {
                file: file.to_owned(),
                start: text.start,
                sql: self.variables.substitute(text)?,
            });
        } else if let Statement::RunScript(name) =
            self.variables.parse(text, MAX_STATEMENT_BYTES)?
        {
            let (path, script) = read_nested(file, &name, depth).map_err(Failure::error)?;
            self.read(&path, &script, 1, depth + 1)?;
        }
        Ok(())
    }
}
