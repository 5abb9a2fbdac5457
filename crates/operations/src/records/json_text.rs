//! Splits JSON objects and arrays into the source text of their parts. Unlike a parsed tree, the
//! text keeps the digits of every number and the order of all members.

use serde::de::IgnoredAny;

/// The names and values of an object, or `None` if `text` is not exactly one valid object.
pub(super) fn members(text: &str) -> Option<Vec<(String, &str)>> {
    sequence(text, ('{', '}'), |rest| {
        let name = string(value(rest)?)?;
        *rest = rest.trim_ascii_start().strip_prefix(':')?;
        Some((name, value(rest)?))
    })
}

/// The elements of an array, or `None` if `text` is not exactly one valid array.
pub(super) fn elements(text: &str) -> Option<Vec<&str>> {
    sequence(text, ('[', ']'), value)
}

/// The contents of a string, or `None` if `text` is anything else.
pub(super) fn string(text: &str) -> Option<String> {
    text.starts_with('"')
        .then(|| serde_json::from_str(text).ok())?
}

fn sequence<'a, T>(
    text: &'a str,
    (open, close): (char, char),
    mut item: impl FnMut(&mut &'a str) -> Option<T>,
) -> Option<Vec<T>> {
    let inner = text.trim_ascii().strip_prefix(open)?.strip_suffix(close)?;
    let (mut rest, mut items) = (inner.trim_ascii(), Vec::new());
    while !rest.is_empty() {
        if !items.is_empty() {
            rest = rest.trim_ascii_start().strip_prefix(',')?;
        }
        items.push(item(&mut rest)?);
    }
    Some(items)
}

/// Takes the first value from `rest`.
fn value<'a>(rest: &mut &'a str) -> Option<&'a str> {
    let text = rest.trim_ascii_start();
    let mut values = serde_json::Deserializer::from_str(text).into_iter::<IgnoredAny>();
    values.next()?.ok()?;
    let (first, after) = text.split_at_checked(values.byte_offset())?;
    *rest = after;
    Some(first)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_keep_their_source_text() {
        let found = members(r#" { "b" : 1.10 , "a":[1, {"c":"}"}],"b":null } "#).unwrap();
        let found: Vec<_> = found.iter().map(|(name, it)| (&**name, *it)).collect();
        let expected = [("b", "1.10"), ("a", r#"[1, {"c":"}"}]"#), ("b", "null")];
        assert_eq!(found, expected);
        assert_eq!(elements("[ ]"), Some(vec![]));
    }

    #[test]
    fn malformed_objects_are_rejected() {
        for text in ["", "{", "{,}", r#"{"a":1,}"#, r#"{"a" 1}"#, "{1:1}", "{}{}"] {
            assert_eq!(members(text), None, "{text}");
        }
    }
}
