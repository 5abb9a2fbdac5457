//! `ottla sql test`, which `docs/sql/testing.md` describes.
//!
//! `script` cuts a file into tests, `steps` lists their statements, and `command` parses those. A
//! `sandbox` runs one test on `topics` in memory, with the real planner, formats and engine, and one
//! `query` per persistent query. `assertions` compares rows, and `report` prints the results.

mod assertions;
mod command;
mod failure;
mod preload;
mod query;
mod report;
mod sandbox;
mod script;
mod steps;
mod topics;
mod words;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use ottla_cli::{Context, Error, Result, input};
use ottla_operations::units::count;
use ottla_sql_dialect::session_state;
use ottla_sql_query::Python;

use self::script::Test;
use crate::defines::Defines;

/// The arguments of `ottla sql test`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example of a test:
  CREATE STREAM orders (id INT KEY, total INT) WITH (KAFKA_TOPIC='orders', VALUE_FORMAT='JSON');
  CREATE STREAM large AS SELECT * FROM orders WHERE total > 100;

  --@test: only large orders pass
  INSERT INTO orders VALUES (1, 20), (2, 150);
  ASSERT VALUES large VALUES (2, 150);
  ASSERT NO VALUES large;")]
pub(crate) struct Args {
    /// Test scripts, directories with .sql files that contain `--@test`, or `-` for standard input
    #[arg(required = true, value_name = "PATH")]
    paths: Vec<PathBuf>,
    /// Run only the tests whose names contain this text
    #[arg(long, value_name = "TEXT")]
    filter: Option<String>,
    #[command(flatten)]
    defines: Defines,
    #[command(flatten)]
    python: Python,
}

/// Runs the tests, and fails if one of them does.
pub(crate) fn run(cx: &Context, args: &Args) -> Result {
    let mut tests = Vec::new();
    for path in &args.paths {
        match path.is_dir() {
            true => find_tests(path, &mut tests)?,
            false => tests.extend(script::tests(path, &input::read_text(path)?)?),
        }
    }
    tests.retain(|test| args.filter.as_ref().is_none_or(|it| test.name.contains(it)));
    if tests.is_empty() {
        return Err(Error::usage(match &args.filter {
            Some(text) => format!("no test has {text:?} in its name"),
            None => "found no tests: start each one with a line `--@test: NAME`".into(),
        }));
    }
    // Its threads have the deep stacks that planning needs.
    let runtime = ottla_sql_query::runtime().map_err(Error::failed)?;
    let state = Arc::new(session_state(Arc::default()).map_err(Error::failed)?);
    let variables = args.defines.variables()?;
    let (total, mut failed) = (tests.len(), 0);
    for test in tests {
        let (test, state) = (Arc::new(test), state.clone());
        let shared = test.clone();
        let variables = variables.clone();
        let python = args.python.clone();
        let running =
            runtime.spawn_blocking(move || sandbox::run(&state, &shared, variables, python));
        let failure = runtime.block_on(running).map_err(Error::failed)?.err();
        failed += usize::from(failure.is_some());
        report::print(&cx.out, &test, failure.as_deref())?;
    }
    let total = count(total, "test");
    match failed {
        0 => cx.out.line(format_args!("{total} passed")),
        _ => Err(Error::failed(format!("{failed} of {total} failed"))),
    }
}

/// Adds the tests below a directory, in the order of their paths.
fn find_tests(directory: &Path, tests: &mut Vec<Test>) -> Result {
    let entries = directory.read_dir().and_then(Iterator::collect);
    let mut entries: Vec<_> =
        entries.map_err(|why| Error::failed(why).within(directory.display()))?;
    entries.sort_by_key(std::fs::DirEntry::file_name);
    for path in entries.iter().map(|it| it.path()) {
        // A link could lead back to an enclosing directory.
        if path.is_dir() && !path.is_symlink() {
            find_tests(&path, tests)?;
        } else if path.extension().is_some_and(|it| it == "sql") {
            let text = input::read_text(&path)?;
            if script::has_tests(&text) {
                tests.extend(script::tests(&path, &text)?);
            }
        }
    }
    Ok(())
}
