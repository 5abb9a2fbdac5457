//! Cuts a file into tests at its directives, which are comments such as `--@test: NAME`.

use std::path::{Path, PathBuf};

use ottla_cli::{Result, input};

/// One test of a file.
#[derive(Debug)]
pub(super) struct Test {
    pub(super) file: PathBuf,
    pub(super) name: String,
    /// The statements before the file's first test.
    pub(super) setup: String,
    /// The number of the first line of `body`.
    pub(super) line: u64,
    pub(super) body: String,
    /// A part of the error with which a statement must fail.
    pub(super) expected_error: Option<String>,
}

/// The name and the value of the directive in a line.
fn directive(line: &str) -> Option<(&str, &str)> {
    let text = line.trim().strip_prefix("--@")?;
    let (name, value) = text.split_once(':').unwrap_or((text, ""));
    Some((name.trim(), value.trim()))
}

pub(super) fn has_tests(text: &str) -> bool {
    text.lines().filter_map(directive).any(|it| it.0 == "test")
}

/// The tests of a file. Without `--@test`, the whole file is one.
pub(super) fn tests(file: &Path, text: &str) -> Result<Vec<Test>> {
    let test = |name: &str, setup: &str, line| Test {
        file: file.to_owned(),
        name: name.to_owned(),
        setup: setup.to_owned(),
        line,
        body: String::new(),
        expected_error: None,
    };
    let (mut setup, mut tests) = (test(&input::name(file), "", 1), Vec::<Test>::new());
    for (number, line) in (1..).zip(text.lines()) {
        let invalid = |why: &str| input::at(file, number as usize, why);
        if let Some(("test", name)) = directive(line) {
            tests.push(test(name, &setup.body, number));
        }
        let current = tests.last_mut().unwrap_or(&mut setup);
        match directive(line) {
            Some(("test", "")) => return Err(invalid("the test needs a name: `--@test: NAME`")),
            Some(("test", _)) | None => {}
            Some(("expected.message", text)) => current.expected_error = Some(text.to_owned()),
            // Its value is a Java class in ksqlDB's tests, so any error matches.
            Some(("expected.error", _)) => drop(current.expected_error.get_or_insert_default()),
            Some(_) => {
                let known = "--@test, --@expected.message or --@expected.error";
                return Err(invalid(&format!("unknown directive: use {known}")));
            }
        }
        current.body.extend([line, "\n"]);
    }
    match (tests.is_empty(), &setup.expected_error) {
        (true, _) => Ok(vec![setup]),
        (false, None) => Ok(tests),
        (false, Some(_)) => Err(input::at(file, 1, "put --@expected after its --@test line")),
    }
}
