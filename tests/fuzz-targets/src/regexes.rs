//! The regular expressions with which consumers subscribe to topics.

use ottla_coordinator::TopicRegex;

/// Compiles an expression. A valid one must match the same names inside a group.
pub(crate) fn topic_regex(bytes: &[u8]) {
    let text = String::from_utf8_lossy(bytes);
    let Ok(regex) = TopicRegex::new(&text) else {
        return;
    };
    // The parentheses can exceed a limit, or fall into an unterminated quotation.
    let grouped = TopicRegex::new(&format!("({text})")).ok();
    for name in ["a", "orders.EU-west_1", &"ab".repeat(20)] {
        let matches = regex.matches(name);
        assert!(
            grouped
                .as_ref()
                .is_none_or(|it| it.matches(name) == matches)
        );
    }
}
