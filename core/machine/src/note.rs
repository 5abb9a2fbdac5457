//! Messages for the operator's log. The core has no logger, so the driver prints them.

/// The severity of a log message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Level {
    /// Detail for troubleshooting.
    Debug,
    /// A notable state change.
    Info,
    /// A problem that was repaired, or input that was rejected.
    Warn,
    /// A problem that persists.
    Error,
}

/// A log message that states what happened, where, and what to do about it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Note {
    /// The severity.
    pub level: Level,
    /// The message text.
    pub text: String,
}

/// The maximum number of characters of a user-supplied string to include in a log message.
const SHOWN_CHARS: usize = 100;

/// Quotes, escapes and truncates a user-supplied string, such as a group ID or client ID, for use
/// in a log message.
pub fn quoted(text: &str) -> String {
    let mut chars = text.chars();
    let shown: String = chars
        .by_ref()
        .take(SHOWN_CHARS)
        .flat_map(char::escape_debug)
        .collect();
    let rest = if chars.next().is_some() { ".." } else { "" };
    format!("\"{shown}{rest}\"")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quoted_escapes_and_truncates_user_input() {
        assert_eq!(quoted("orders"), "\"orders\"");
        assert_eq!(
            quoted("a\nERROR \u{1b}[31m\"b\""),
            r#""a\nERROR \u{1b}[31m\"b\"""#
        );
        assert_eq!(quoted(&"x".repeat(5_000)).len(), SHOWN_CHARS + 4);
    }
}
