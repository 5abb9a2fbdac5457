//! The interactive shell.

use std::fs::{DirBuilder, OpenOptions};
use std::io;
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::PathBuf;

use ottla_cli::{Context, Error, Result};
use ottla_sql_dialect::is_complete;
use rustyline::error::ReadlineError;
use rustyline::{Behavior, Config, DefaultEditor};

use crate::runner::Runner;

const HISTORY_ENTRIES: usize = 1000;
const HELP: &str =
    "End a statement with a semicolon. Ctrl-C cancels it, and Ctrl-D or `exit` quits.
  SHOW TOPICS;                          SHOW STREAMS;  SHOW TABLES;  SHOW QUERIES;
  DESCRIBE orders;                      the columns of a topic, stream or table
  SELECT * FROM orders LIMIT 10;        reads the records that exist now
  SELECT * FROM orders EMIT CHANGES;    continues with new records";

pub(crate) fn run(cx: &Context, runner: &mut Runner<'_>) -> Result {
    runner.session()?;
    let failed = |why: ReadlineError| Error::failed(why).within("cannot read from the terminal");
    let config = Config::builder()
        .max_history_size(HISTORY_ENTRIES)
        .map_err(failed)?;
    // The prompt stays out of redirected output.
    let config = match cx.out.is_terminal() {
        true => config.build(),
        false => config.behavior(Behavior::PreferTerm).build(),
    };
    let mut editor = DefaultEditor::with_config(config).map_err(failed)?;
    let mut history = History::open(cx, &mut editor);
    cx.out.note(format!(
        "Connected to {}. Type `help` for examples.",
        cx.cluster()?
    ));
    while let Some(input) = read(&mut editor).map_err(failed)? {
        history.add(&mut editor, &input);
        match word(&input).as_deref() {
            Some("help") => HELP.lines().for_each(|line| cx.out.note(line)),
            Some(_) => break,
            None => {
                if let Err(error) = runner.run(&input, None) {
                    error.report();
                }
                if !cx.interrupt().release() {
                    break;
                }
            }
        }
    }
    Ok(())
}

/// The shell's own command, if the input is one.
fn word(input: &str) -> Option<String> {
    let word = input.trim().trim_end_matches(';').to_ascii_lowercase();
    matches!(&*word, "help" | "exit" | "quit").then_some(word)
}

/// Reads lines until the statements are complete. Returns `None` at the end of the input.
fn read(editor: &mut DefaultEditor) -> rustyline::Result<Option<String>> {
    let mut input = String::new();
    loop {
        match editor.readline(if input.is_empty() { "sql> " } else { "...> " }) {
            Ok(line) if input.is_empty() && line.trim().is_empty() => {}
            Ok(line) => {
                input += &line;
                if is_complete(&input) || word(&input).is_some() {
                    return Ok(Some(input));
                }
                input.push('\n');
            }
            Err(ReadlineError::Interrupted) => input.clear(),
            Err(ReadlineError::Eof) => return Ok(None),
            Err(error) => return Err(error),
        }
    }
}

/// The file with earlier statements. The shell works without it.
struct History<'a> {
    cx: &'a Context,
    path: Option<PathBuf>,
}

impl<'a> History<'a> {
    fn open(cx: &'a Context, editor: &mut DefaultEditor) -> History<'a> {
        let variable = |name| {
            std::env::var_os(name)
                .map(PathBuf::from)
                .filter(|it| it.is_absolute())
        };
        let state =
            variable("XDG_STATE_HOME").or_else(|| Some(variable("HOME")?.join(".local/state")));
        let path = state.map(|it| it.join("ottla/sql-history"));
        let mut history = History { cx, path };
        history.with_file(|path| {
            // Statements can contain the data of records.
            let directory = path
                .parent()
                .ok_or(io::Error::from(io::ErrorKind::NotFound))?;
            DirBuilder::new()
                .recursive(true)
                .mode(0o700)
                .create(directory)?;
            OpenOptions::new()
                .append(true)
                .create(true)
                .mode(0o600)
                .open(path)?;
            editor.load_history(path)
        });
        history
    }

    fn add(&mut self, editor: &mut DefaultEditor, input: &str) {
        let added = editor.add_history_entry(input);
        self.with_file(|path| added.and_then(|_| editor.append_history(path)));
    }

    /// After a failure it warns, and leaves the file alone.
    fn with_file(&mut self, action: impl FnOnce(&PathBuf) -> rustyline::Result<()>) {
        if let Some(path) = &self.path
            && let Err(why) = action(path)
        {
            self.cx.out.warn(format!(
                "cannot keep the history in {}: {why}",
                path.display()
            ));
            self.path = None;
        }
    }
}
