//! Writes the lines of a dump, as text or as one JSON object each.

use std::io::{self, Write};

use serde_json::{Value, json};

/// The output and its format.
pub struct Printer<'o, W> {
    out: &'o mut W,
    json: bool,
    /// The file being printed.
    file: String,
    found_corruption: bool,
}

/// The fields of a line of JSON, in order.
pub type Fields = Vec<(&'static str, Value)>;

impl<'o, W: Write> Printer<'o, W> {
    /// Creates a printer that writes to `out`.
    pub fn new(out: &'o mut W, json: bool) -> Printer<'o, W> {
        Printer {
            out,
            json,
            file: String::new(),
            found_corruption: false,
        }
    }

    /// Starts the next file.
    pub fn begin(&mut self, file: String) -> io::Result<()> {
        self.file = file;
        match self.json {
            true => Ok(()),
            false => writeln!(self.out, "{}", self.file),
        }
    }

    /// Prints one item. `what` is its kind in JSON. Only the closure for the chosen format runs.
    pub fn line(
        &mut self,
        what: &str,
        text: impl FnOnce() -> String,
        fields: impl FnOnce() -> Fields,
    ) -> io::Result<()> {
        if !self.json {
            return writeln!(self.out, "  {}", text());
        }
        // Built by hand, because a `serde_json` map would sort the fields alphabetically.
        let named = [("file", self.file.as_str().into()), ("what", what.into())];
        let pairs: Vec<String> = named
            .into_iter()
            .chain(fields())
            .map(|(name, value)| format!("{}:{value}", Value::from(name)))
            .collect();
        writeln!(self.out, "{{{}}}", pairs.join(","))
    }

    /// Reports corruption. Its JSON kind is `damage`.
    pub fn corruption(&mut self, position: Option<u64>, why: &str) -> io::Result<()> {
        self.found_corruption = true;
        let text = || match position {
            Some(position) => format!("corruption at byte {position}: {why}"),
            None => format!("corruption: {why}"),
        };
        let fields = || vec![("position", position.into()), ("why", why.into())];
        self.line("damage", text, fields)
    }

    /// Flushes the output.
    pub fn end(&mut self) -> io::Result<()> {
        self.out.flush()
    }

    /// Whether any corruption was reported.
    pub fn found_corruption(&self) -> bool {
        self.found_corruption
    }
}

/// Bytes as a JSON string if they are UTF-8, otherwise as `{"hex": ..}`.
pub fn json_bytes(bytes: Option<&[u8]>) -> Value {
    match bytes.map(std::str::from_utf8) {
        None => Value::Null,
        Some(Ok(text)) => text.into(),
        Some(Err(_)) => json!({"hex": hex::encode(bytes.unwrap_or_default())}),
    }
}

/// Bytes as a quoted string with ASCII escapes.
pub fn quoted(bytes: Option<&[u8]>) -> String {
    match bytes {
        None => "null".to_owned(),
        Some(bytes) => format!("\"{}\"", bytes.escape_ascii()),
    }
}
