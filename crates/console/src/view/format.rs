//! Formats numbers, times and names for people.

use ottla_operations::records::write_printable;
use ottla_operations::{shell, units};

/// The text for a value that the user may not see, or that no broker has reported.
pub const UNKNOWN: &str = "–";

/// An exact integer with thousands separators.
pub fn number(value: impl TryInto<i128>) -> String {
    let value = value.try_into().unwrap_or_default();
    let mut text = value.unsigned_abs().to_string();
    for at in (1..text.len()).rev().skip(2).step_by(3) {
        text.insert(at, ',');
    }
    if value < 0 { format!("-{text}") } else { text }
}

/// A number with a regular noun.
pub fn count(value: impl TryInto<i128>, noun: &str) -> String {
    units::count(number(value), noun)
}

/// A number with at most three digits, such as `0.5`, `12` or `1.2k`.
pub fn compact(value: f64) -> String {
    let units = [(1e12, "T"), (1e9, "G"), (1e6, "M"), (1e3, "k")];
    let unit = units.into_iter().find(|it| it.0 * 0.9995 <= value);
    let (size, suffix) = unit.unwrap_or((1.0, ""));
    let decimals = usize::from(value / size < if size == 1.0 { 10.0 } else { 100.0 });
    let text = format!("{:.decimals$}", value / size);
    format!("{}{suffix}", text.trim_end_matches(".0"))
}

pub fn size(bytes: i64) -> String {
    units::bytes(bytes.max(0) as u64)
}

/// A duration, in seconds at the finest.
pub fn span(ms: i64) -> String {
    units::duration(ms.max(1000))
}

pub fn ago(at_ms: i64) -> String {
    format!("{} ago", span(units::now_ms().saturating_sub(at_ms)))
}

pub fn or_unknown<T>(value: Option<T>, format: impl FnOnce(T) -> String) -> String {
    value.map_or(UNKNOWN.to_owned(), format)
}

/// One line of text, with escapes for the characters that are invisible or reorder their context.
pub fn printable(bytes: impl AsRef<[u8]>) -> String {
    let mut text = Vec::new();
    write_printable(bytes.as_ref(), &mut text);
    String::from_utf8_lossy(&text).into_owned()
}

/// Escapes the unprintable characters, except for line feeds and tabs.
pub fn printable_lines(text: &str) -> String {
    let mut escaped = String::new();
    for c in text.chars() {
        match shell::is_control(c) && !matches!(c, '\n' | '\t') {
            true => escaped.extend(c.escape_default()),
            false => escaped.push(c),
        }
    }
    escaped
}

/// `broker 1`, or `brokers 1, 2`.
pub fn brokers(ids: impl IntoIterator<Item = i32>) -> String {
    let ids: Vec<String> = ids.into_iter().map(|id| id.to_string()).collect();
    format!(
        "broker{} {}",
        if ids.len() == 1 { "" } else { "s" },
        ids.join(", ")
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_grouped_and_shortened() {
        assert_eq!(
            [0, 999, 1000, -123_456].map(number),
            ["0", "999", "1,000", "-123,456"]
        );
        assert_eq!(number(i64::MAX), "9,223,372,036,854,775,807");
        let shortened = [0.0, 0.54, 12.4, 999.9, 12_500.0, 2e6].map(compact);
        assert_eq!(shortened, ["0", "0.5", "12", "1k", "12.5k", "2M"]);
    }
}
