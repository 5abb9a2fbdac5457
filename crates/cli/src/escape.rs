//! Keeps names from a cluster from controlling the terminal.

use std::borrow::Cow;
use std::io::{self, Write};

use ottla_operations::shell::is_control;

/// Replaces control characters, including line breaks, with escape sequences such as `\u{1b}`.
pub fn escape(text: &str) -> Cow<'_, str> {
    replace_controls(text, |c| c.escape_default().to_string())
}

/// Escapes the control characters that JSON allows in strings. The value stays the same.
pub fn escape_json(json: &str) -> Cow<'_, str> {
    replace_controls(json, |c| format!("\\u{:04x}", u32::from(c)))
}

fn replace_controls(text: &str, replacement: fn(char) -> String) -> Cow<'_, str> {
    if !text.contains(is_control) {
        return text.into();
    }
    let mut escaped = String::new();
    for c in text.chars() {
        match is_control(c) {
            true => escaped += &replacement(c),
            false => escaped.push(c),
        }
    }
    escaped.into()
}

/// Prints escaped text and a line break to standard error.
pub(crate) fn print_error(text: &str) {
    // If standard error is closed, the exit code still reports the result.
    let _ = io::stderr().write_all(format!("{text}\n").as_bytes());
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn control_characters_are_escaped() {
        let text = "ä\n\u{1b}[2J\u{9b}\u{202e}";
        assert_eq!(escape(text), r"ä\n\u{1b}[2J\u{9b}\u{202e}");
        let json = serde_json::to_string(text).unwrap();
        let json = escape_json(&json);
        assert!(!json.contains(is_control));
        assert_eq!(serde_json::from_str::<String>(&json).unwrap(), text);
    }
}
