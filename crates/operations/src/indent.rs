//! Lays out JSON for reading.

/// Indents a JSON object or array. It copies each token, so that no number is rounded.
pub fn indent_json(text: &str) -> Option<String> {
    // The parser limits the depth, and with it the size of the result.
    let value: serde_json::Value = serde_json::from_str(text).ok()?;
    if !value.is_object() && !value.is_array() {
        return None;
    }
    let (mut out, mut depth, mut previous) = (String::new(), 0, ' ');
    let (mut is_quoted, mut is_escaped) = (false, false);
    for c in text.chars() {
        if is_quoted {
            (is_quoted, is_escaped) = (is_escaped || c != '"', !is_escaped && c == '\\');
        } else if c.is_ascii_whitespace() {
            continue;
        } else {
            let (has_opened, closes) = (matches!(previous, '{' | '['), matches!(c, '}' | ']'));
            depth = depth + usize::from(has_opened) - usize::from(closes);
            if previous == ',' || has_opened != closes {
                out += &format!("\n{}", "  ".repeat(depth.min(20)));
            } else if previous == ':' {
                out.push(' ');
            }
            (is_quoted, previous) = (c == '"', c);
        }
        out.push(c);
    }
    Some(out)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn indented_json_keeps_every_token() {
        let text = r#"{"b":9007199254740993123456, "a":[{},"x\\",",{\""]}"#;
        let indented = "{\n  \"b\": 9007199254740993123456,\n  \"a\": [\n    {},\n    \
                        \"x\\\\\",\n    \",{\\\"\"\n  ]\n}";
        assert_eq!(indent_json(text).unwrap(), indented);
        assert_eq!(["}", "7", "{"].map(indent_json), [None, None, None]);
    }
}
