//! Selects records by a substring or by comparing one field. A filter is data, never code, and
//! takes time in proportion to the record.

use std::borrow::Cow;
use std::cmp::Ordering;
use std::str::FromStr;

use memchr::memmem;
use ottla_machine::quoted;

use super::json_text::{elements, members, string};
use super::position::parse_time;
use super::record::{Form, Record};

/// Each step of a path reads the rest of the document again.
const MAX_PATH: usize = 32;

/// A condition such as `timeout`, `key=42`, `header.source~web` or `value.order.total>=100`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Filter {
    field: Field,
    test: Test,
    is_negated: bool,
    operand: String,
    /// Whether the operand was quoted, so that it is neither null nor a number.
    is_text: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Field {
    /// The key, the value, or the name or value of a header.
    Any,
    Key(Vec<String>),
    Value(Vec<String>),
    Header(String),
    Partition,
    Offset,
    Timestamp,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Test {
    Contains,
    Equals,
    Is(Ordering),
    IsOrEquals(Ordering),
}

/// Longer operators come first. The flag negates the test.
const OPERATORS: [(&str, Test, bool); 9] = [
    ("!=", Test::Equals, true),
    ("!~", Test::Contains, true),
    ("<=", Test::IsOrEquals(Ordering::Less), false),
    (">=", Test::IsOrEquals(Ordering::Greater), false),
    ("==", Test::Equals, false),
    ("=", Test::Equals, false),
    ("~", Test::Contains, false),
    ("<", Test::Is(Ordering::Less), false),
    (">", Test::Is(Ordering::Greater), false),
];

impl FromStr for Filter {
    type Err = String;

    fn from_str(text: &str) -> Result<Filter, String> {
        let (name, rest) = text.split_at(text.find(['!', '=', '~', '<', '>']).unwrap_or(0));
        let name = name.trim();
        let is_name = |c: char| c.is_alphanumeric() || "._-$@".contains(c);
        let operator = OPERATORS.iter().find(|it| rest.starts_with(it.0));
        let (field, (symbol, test, is_negated)) = match (operator, Field::parse(name)?) {
            (Some(operator), Some(field)) => (field, *operator),
            (Some(operator @ (_, Test::Contains, _)), _) if name.is_empty() => {
                (Field::Any, *operator)
            }
            (Some(_), _) if !name.is_empty() && name.chars().all(is_name) => {
                return Err(format!(
                    "unknown field {}: use key, value, value.{name} for a JSON field, header.NAME, \
                     partition, offset or timestamp, or put ~ first to search for the whole text",
                    quoted(name)
                ));
            }
            _ => return Ok(Filter::containing(text)),
        };
        let operand = rest[symbol.len()..].trim();
        let unquoted = string(operand);
        let mut filter = Filter {
            is_text: unquoted.is_some(),
            operand: unquoted.unwrap_or_else(|| operand.to_owned()),
            field,
            test,
            is_negated,
        };
        match (&filter.field, filter.operand.parse::<i64>()) {
            (Field::Timestamp, Err(_)) => {
                (filter.operand, filter.is_text) = (parse_time(&filter.operand)?.to_string(), false)
            }
            (Field::Partition | Field::Offset, Err(_)) => {
                return Err(format!("{name} needs an integer, not {}", quoted(operand)));
            }
            _ => {}
        }
        Ok(filter)
    }
}

impl Field {
    fn parse(name: &str) -> Result<Option<Field>, String> {
        let path = |text: &str| {
            let steps: Vec<_> = text.split('.').map(String::from).collect();
            if MAX_PATH < steps.len() || steps.iter().any(String::is_empty) {
                let name = quoted(name);
                return Err(format!(
                    "{name} must have 1 to {MAX_PATH} names between dots"
                ));
            }
            Ok(steps)
        };
        Ok(Some(match (name, name.split_once('.')) {
            ("key", _) => Field::Key(Vec::new()),
            ("value", _) => Field::Value(Vec::new()),
            ("partition", _) => Field::Partition,
            ("offset", _) => Field::Offset,
            ("timestamp", _) => Field::Timestamp,
            (_, Some(("key", rest))) => Field::Key(path(rest)?),
            (_, Some(("value", rest))) => Field::Value(path(rest)?),
            (_, Some(("header" | "headers", rest))) => Field::Header(rest.to_owned()),
            _ => return Ok(None),
        }))
    }
}

impl Filter {
    /// Matches the records that have `text` in their key, value or headers.
    pub fn containing(text: &str) -> Filter {
        Filter {
            field: Field::Any,
            test: Test::Contains,
            is_negated: false,
            operand: text.to_owned(),
            is_text: true,
        }
    }

    /// Whether a record meets the condition. A missing field counts as null.
    pub fn matches(&self, record: &Record<'_>) -> bool {
        let (key, value) = (record.key.as_deref(), record.value.as_deref());
        let text = |bytes: Option<&[u8]>| self.passes(bytes, false);
        let number = |number: i64| self.passes(Some(number.to_string().as_bytes()), true);
        let nested = |bytes, form, path| match select(bytes, form, path) {
            Some((found, is_number)) => self.passes(Some(&found), is_number),
            None => text(None),
        };
        let mut headers = record.headers.iter();
        let passes = match &self.field {
            Field::Any => {
                text(key) || text(value) || headers.any(|it| text(Some(it.key)) || text(it.value))
            }
            Field::Key(path) => nested(key, &record.key_form, path),
            Field::Value(path) => nested(value, &record.value_form, path),
            Field::Header(name) => {
                let mut named = headers.filter(|it| it.key == name.as_bytes()).peekable();
                match named.peek() {
                    Some(_) => named.any(|it| text(it.value)),
                    None => text(None),
                }
            }
            Field::Partition => number(record.partition.into()),
            Field::Offset => number(record.offset),
            Field::Timestamp => number(record.timestamp),
        };
        passes != self.is_negated
    }

    fn passes(&self, found: Option<&[u8]>, is_number: bool) -> bool {
        let operand = self.operand.as_bytes();
        if self.test == Test::Equals && !self.is_text && operand == b"null" {
            return found.is_none();
        }
        found.is_some_and(|found| match self.test {
            Test::Contains => memmem::find(found, operand).is_some(),
            Test::Equals if is_number => self.compare(found) == Some(Ordering::Equal),
            Test::Equals => found == operand,
            Test::Is(order) => self.compare(found) == Some(order),
            Test::IsOrEquals(order) => self.compare(found).is_some_and(|it| it != order.reverse()),
        })
    }

    /// Compares as numbers if the operand is one. Integers are exact, even above 2^53.
    fn compare(&self, found: &[u8]) -> Option<Ordering> {
        let float = |text: &str| text.parse::<f64>().ok().filter(|it| it.is_finite());
        let Some(operand) = float(&self.operand).filter(|_| !self.is_text) else {
            return Some(found.cmp(self.operand.as_bytes()));
        };
        let found = str::from_utf8(found).ok()?;
        match (found.parse::<i128>(), self.operand.parse::<i128>()) {
            (Ok(found), Ok(operand)) => Some(found.cmp(&operand)),
            _ => float(found)?.partial_cmp(&operand),
        }
    }
}

/// The part of a JSON document at a path, and whether it is a number. An empty path selects all.
fn select<'a>(
    bytes: Option<&'a [u8]>,
    form: &Form<'_>,
    path: &[String],
) -> Option<(Cow<'a, [u8]>, bool)> {
    if path.is_empty() && !matches!(form, Form::Decoded(_)) {
        return Some((bytes?.into(), false));
    }
    let mut text = str::from_utf8(bytes?).ok()?;
    for step in path {
        text = match members(text) {
            Some(members) => members.into_iter().rfind(|it| it.0 == *step)?.1,
            None => elements(text)?.get(step.parse::<usize>().ok()?)?,
        };
    }
    let is_number = text.starts_with(|c: char| c == '-' || c.is_ascii_digit());
    match string(text) {
        Some(contents) => Some((contents.into_bytes().into(), false)),
        None => (text != "null").then(|| (text.as_bytes().into(), is_number)),
    }
}

#[cfg(test)]
mod tests {
    use ottla_client::RecordHeader;

    use super::*;

    #[test]
    fn filters_select_by_each_field() {
        let value = r#"{"id":9007199254740993,"total":10.50,"tags":["a","b"],"s":"null","n":null}"#;
        let header = |value: &'static str| RecordHeader {
            key: b"via",
            value: Some(value.as_bytes()),
        };
        let record = Record {
            offset: 7,
            timestamp: 86_400_000,
            key: Some(b"007".into()),
            value: Some(value.as_bytes().into()),
            headers: vec![header("web"), header("a=b")],
            ..Record::default()
        };
        let matching = r#"tags|web|via|~a=b|!~nothing|"s":"null"|key=007|key>6|key!=null|value~total
            |value.id=9007199254740993|value.id>9007199254740992|value.total=10.5|value.total >= 9
            |value.tags.1=b|value.s="null"|value.n=null|value.x.y=null|value.x!=1|header.via=a=b
            |header.other=null|offset<=7|partition=0|timestamp>=1970-01-02|value.tags.0<b"#;
        let failing = r#"nothing|!~web|<tag>|key=7|key=null|value.id=9007199254740992|value.s=null
            |value.total<9|value.tags.2~|value.s>1|value.x<1|header.via!=web|offset>7|key.a=1"#;
        for (texts, expected) in [(matching, true), (failing, false)] {
            for text in texts.split('|').map(str::trim) {
                let filter: Filter = text.parse().unwrap();
                assert_eq!(filter.matches(&record), expected, "{text}");
            }
        }
    }

    #[test]
    fn likely_mistakes_are_errors() {
        for text in ["status=paid", "offset=x", "timestamp>soon", "value..a=1"] {
            assert!(text.parse::<Filter>().is_err(), "{text}");
        }
    }
}
