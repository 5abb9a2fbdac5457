//! Collects the errors and notes of one log directory.

use std::fmt::Display;
use std::io::{self, Write};

/// The formatted errors and notes.
#[derive(Debug, Default)]
pub struct Findings {
    errors: Vec<String>,
    notes: Vec<String>,
}

impl Findings {
    /// Adds an error: durable data is lost or corrupt, or a broker could not start. `text` ends
    /// with the remedy.
    pub fn error(&mut self, file: impl Display, at: Option<u64>, text: impl Display) {
        self.errors.push(line("error", file, at, text));
    }

    /// Adds a note: the next start repairs this, or it may be intentional.
    pub fn note(&mut self, file: impl Display, at: Option<u64>, text: impl Display) {
        self.notes.push(line("note", file, at, text));
    }

    /// The number of errors.
    pub fn error_count(&self) -> usize {
        self.errors.len()
    }

    /// Prints one line per finding, notes first.
    pub fn print(&self, out: &mut impl Write) -> io::Result<()> {
        let mut lines = self.notes.iter().chain(&self.errors);
        lines.try_for_each(|line| writeln!(out, "{line}"))
    }
}

fn line(severity: &str, file: impl Display, at: Option<u64>, text: impl Display) -> String {
    match at {
        Some(at) => format!("{severity}: {file} at byte {at}: {text}"),
        None => format!("{severity}: {file}: {text}"),
    }
}
