//! Parses a TOML configuration file into key-value pairs. Nested tables are joined with dots to form
//! Kafka's keys, and arrays become comma-separated lists.

use ottla_formats::properties::Pair;
use toml::Spanned;
use toml::de::{DeTable, DeValue};

use crate::encoding::decode;

/// Returns the file's pairs. The error is a line number and a message.
pub fn parse(bytes: &[u8]) -> Result<Vec<Pair>, (usize, String)> {
    let text = &decode(bytes)?;
    let table = DeTable::parse(text).map_err(|error| {
        let span = error.span().unwrap_or_default();
        let message = error.message().replace('\n', " ");
        let line = line_of(text, span.start);
        match advice(&message, text.get(span).unwrap_or_default()) {
            Some(advice) => (line, format!("{message}: {advice}")),
            None => (line, message),
        }
    })?;
    let mut pairs = Vec::new();
    add(text, "", table.get_ref(), &mut pairs)?;
    Ok(pairs)
}

/// How to fix the syntax errors that Kafka's settings provoke. `token` is the offending text.
fn advice(message: &str, token: &str) -> Option<&'static str> {
    if !message.starts_with("cannot extend value") && !message.starts_with("duplicate key") {
        return None;
    }
    Some(match token {
        "log" => {
            "TOML does not allow log = \"LEVEL\" beside log.* settings, or a second [log] table; \
             write log.level = \"LEVEL\""
        }
        _ => {
            "set each key once; if one setting's name is a prefix of another's, quote both names, \
             as in \"max.connections\" and \"max.connections.per.ip\""
        }
    })
}

fn add(
    text: &str,
    prefix: &str,
    table: &DeTable,
    pairs: &mut Vec<Pair>,
) -> Result<(), (usize, String)> {
    for (name, value) in table {
        let key = format!("{prefix}{}", name.get_ref());
        if let DeValue::Table(inner) = value.get_ref() {
            add(text, &format!("{key}."), inner, pairs)?;
            continue;
        }
        let line = line_of(text, value.span().start);
        if let Some(other) = pairs.iter().find(|pair| pair.key == key) {
            let (first, second) = (line.min(other.line), line.max(other.line));
            return Err((second, format!("{key} is already set on line {first}")));
        }
        match scalar_or_list(value) {
            Some(value) => pairs.push(Pair { key, value, line }),
            None => {
                return Err((
                    line,
                    format!("{key}: expected a string, a number, a boolean or an array of these"),
                ));
            }
        }
    }
    Ok(())
}

fn scalar_or_list(value: &Spanned<DeValue>) -> Option<String> {
    let DeValue::Array(items) = value.get_ref() else {
        return scalar(value.get_ref());
    };
    let items: Option<Vec<String>> = items.iter().map(|item| scalar(item.get_ref())).collect();
    let items = items?;
    let trimmed: Vec<&str> = items.iter().map(|item| item.trim()).collect();
    Some(trimmed.join(","))
}

fn scalar(value: &DeValue) -> Option<String> {
    match value {
        DeValue::String(text) => Some(text.to_string()),
        DeValue::Integer(number) => i64::from_str_radix(number.as_str(), number.radix())
            .ok()
            .map(|number| number.to_string()),
        DeValue::Float(number) => Some(number.as_str().to_owned()),
        DeValue::Boolean(value) => Some(value.to_string()),
        DeValue::Datetime(_) | DeValue::Array(_) | DeValue::Table(_) => None,
    }
}

fn line_of(text: &str, at: usize) -> usize {
    1 + text.as_bytes()[..at.min(text.len())]
        .iter()
        .filter(|&&b| b == b'\n')
        .count()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tables_join_to_kafkas_keys() {
        let text = "listen = [\"a:1\", \"b:2\"]\nnum.partitions = 0x10\n\n[log.retention]\nms = 1_000\n\
                    [\"log.cleaner\"]\nenable = true\nmin.cleanable.ratio = 0.25\n";
        let mut pairs: Vec<(String, String, usize)> = parse(text.as_bytes())
            .unwrap()
            .into_iter()
            .map(|p| (p.key, p.value, p.line))
            .collect();
        pairs.sort();
        let expected = [
            ("listen", "a:1,b:2", 1),
            ("log.cleaner.enable", "true", 7),
            ("log.cleaner.min.cleanable.ratio", "0.25", 8),
            ("log.retention.ms", "1000", 5),
            ("num.partitions", "16", 2),
        ];
        assert_eq!(
            pairs,
            expected.map(|(k, v, line)| (k.to_owned(), v.to_owned(), line))
        );
    }

    #[test]
    fn invalid_value_is_reported_with_its_line() {
        let (line, why) = parse(b"a = 1\nb.c = 2020-01-01\n").unwrap_err();
        assert!(line == 2 && why.starts_with("b.c: expected"), "{why}");
        let (line, why) = parse(b"a = 1\n\nb = [[1]]\n").unwrap_err();
        assert!(line == 3 && why.starts_with("b: expected"), "{why}");
        assert_eq!(parse(b"a = 1\nb = \n").unwrap_err().0, 2);
        assert_eq!(parse(b"a = 1\na = 2\n").unwrap_err().0, 2);
        assert_eq!(parse(b"a = 1\nb = \"\xff\"").unwrap_err().0, 2);
        assert!(parse(b"a = 99999999999999999999").is_err());
    }
}
