//! The worker's log, on standard error.

use std::fmt::Display;
use std::io::{self, Write};

use ottla_operations::units::{now_ms, time};

pub(crate) fn info(text: impl Display) {
    write("INFO", text);
}

pub(crate) fn warn(text: impl Display) {
    write("WARN", text);
}

fn write(level: &str, text: impl Display) {
    // Errors quote records, which may have control characters.
    let text = text.to_string();
    let line = format!("{} {level} {}\n", time(now_ms()), ottla_cli::escape(&text));
    let _closed = io::stderr().write_all(line.as_bytes());
}
