//! The text syntax of messages and their fields.
//!
//! An example is `{GroupId: "g", Protocols: [{Name: "range", Metadata: "any bytes"}]}`. A call such
//! as `repeat("x", 5000)` abbreviates a long value. `$name` is a value kept from an earlier
//! response; inside quotes, it expands to that value's text.

use std::collections::BTreeMap;

/// The value of a field.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Value {
    /// `null`
    Null,
    /// `true`, `false`
    Bool(bool),
    /// A number of any width.
    Number(i64),
    /// A string. In a bytes field, its UTF-8 encoding.
    Text(String),
    /// Bytes that are not text: `hex("00ff")`
    Bytes(Vec<u8>),
    /// A placeholder in the output. Scripts cannot contain one.
    Placeholder(String),
    /// `[..]`
    List(Vec<Value>),
    /// `{Name: .., ..}` in wire order
    Fields(Vec<(String, Value)>),
    /// `$name`
    Variable(String),
    /// `name(..)`
    Call(String, Vec<Value>),
}

/// The values of variables.
pub type Variables = BTreeMap<String, Value>;

/// The maximum line length of the output.
const WIDTH: usize = 130;

impl Value {
    /// Parses a complete value.
    pub fn parse(text: &str) -> Result<Value, String> {
        let mut parser = Parser { text, at: 0 };
        let value = parser.value()?;
        parser.space();
        match parser.rest() {
            "" => Ok(value),
            rest => Err(format!("unexpected trailing text {rest:?}")),
        }
    }

    /// The value at a path such as `Members.0.MemberId`. `Members.#` is the array's length.
    pub fn at(&self, path: &str) -> Option<Value> {
        let mut here = self.clone();
        for part in path.split('.') {
            here = match here {
                Value::Fields(fields) => fields.into_iter().find(|(name, _)| name == part)?.1,
                Value::List(list) if part == "#" => Value::Number(list.len() as i64),
                Value::List(list) => list.into_iter().nth(part.parse().ok()?)?,
                _ => return None,
            };
        }
        Some(here)
    }

    /// Substitutes all variables.
    pub fn filled(&self, variables: &Variables) -> Result<Value, String> {
        let each = |list: &[Value]| {
            list.iter()
                .map(|v| v.filled(variables))
                .collect::<Result<Vec<_>, _>>()
        };
        Ok(match self {
            Value::Variable(name) => known(variables, name)?.clone(),
            Value::Text(text) => Value::Text(interpolated(text, variables)?),
            Value::List(list) => Value::List(each(list)?),
            Value::Call(name, arguments) => Value::Call(name.clone(), each(arguments)?),
            Value::Fields(fields) => {
                let filled = fields
                    .iter()
                    .map(|(name, value)| Ok((name.clone(), value.filled(variables)?)));
                Value::Fields(filled.collect::<Result<_, String>>()?)
            }
            other => other.clone(),
        })
    }

    /// Formats the value on one line.
    pub fn line(&self) -> String {
        let joined = |values: &[Value]| {
            values
                .iter()
                .map(Value::line)
                .collect::<Vec<_>>()
                .join(", ")
        };
        match self {
            Value::Null => "null".into(),
            Value::Bool(value) => value.to_string(),
            Value::Number(value) => value.to_string(),
            Value::Text(text) => quoted(text),
            Value::Bytes(bytes) => match std::str::from_utf8(bytes) {
                Ok(text) if !text.contains(|c: char| c.is_control()) => quoted(text),
                _ => format!("hex({})", quoted(&hex::encode(bytes))),
            },
            Value::Placeholder(text) => text.clone(),
            Value::List(list) => format!("[{}]", joined(list)),
            Value::Fields(fields) => {
                let fields: Vec<String> = fields
                    .iter()
                    .map(|(name, value)| format!("{name}: {}", value.line()))
                    .collect();
                format!("{{{}}}", fields.join(", "))
            }
            Value::Variable(name) => format!("${name}"),
            Value::Call(name, arguments) => format!("{name}({})", joined(arguments)),
        }
    }

    /// Formats the value on one line if it fits, and otherwise on several.
    pub fn lines(&self) -> String {
        self.broken(0, 0)
    }

    /// The first line starts at `column`, and the others at `indent`.
    fn broken(&self, indent: usize, column: usize) -> String {
        let line = self.line();
        if column + line.chars().count() <= WIDTH {
            return line;
        }
        let inner = indent + 2;
        let (open, close, parts): (_, _, Vec<String>) = match self {
            Value::List(list) => {
                let parts = list.iter().map(|value| value.broken(inner, inner));
                ('[', ']', parts.collect())
            }
            Value::Fields(fields) => {
                let part = |(name, value): &(String, Value)| {
                    let column = inner + name.len() + 2;
                    format!("{name}: {}", value.broken(inner, column))
                };
                ('{', '}', fields.iter().map(part).collect())
            }
            _ => return line,
        };
        let pad = " ".repeat(indent);
        let body: String = parts.iter().map(|v| format!("{pad}  {v}\n")).collect();
        format!("{open}\n{body}{pad}{close}")
    }
}

fn known<'v>(variables: &'v Variables, name: &str) -> Result<&'v Value, String> {
    variables
        .get(name)
        .ok_or(format!("unknown variable ${name}"))
}

/// Whether a character is allowed in a name.
fn in_name(letter: char) -> bool {
    letter.is_ascii_alphanumeric() || letter == '_'
}

/// Substitutes every `$name` in a string.
fn interpolated(text: &str, variables: &Variables) -> Result<String, String> {
    let mut parts = text.split('$');
    let mut out = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let end = part.find(|c| !in_name(c)).unwrap_or(part.len());
        match known(variables, &part[..end])? {
            Value::Text(value) => out.push_str(value),
            other => out.push_str(&other.line()),
        }
        out.push_str(&part[end..]);
    }
    Ok(out)
}

fn quoted(text: &str) -> String {
    format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\""))
}

struct Parser<'t> {
    text: &'t str,
    at: usize,
}

impl<'t> Parser<'t> {
    fn rest(&self) -> &'t str {
        &self.text[self.at..]
    }

    fn space(&mut self) {
        self.at = self.text.len() - self.rest().trim_start().len();
    }

    /// Consumes the next character if it is `letter`.
    fn consume(&mut self, letter: char) -> bool {
        self.space();
        let found = self.rest().starts_with(letter);
        self.at += if found { letter.len_utf8() } else { 0 };
        found
    }

    fn word(&mut self) -> &'t str {
        self.space();
        let rest = self.rest();
        let end = rest.find(|c| !in_name(c) && c != '-').unwrap_or(rest.len());
        self.at += end;
        &rest[..end]
    }

    fn value(&mut self) -> Result<Value, String> {
        if self.consume('{') {
            return self
                .until('}', |parser| {
                    let name = parser.word().to_owned();
                    if name.is_empty() || !parser.consume(':') {
                        return Err(format!(
                            "expected a field name and a colon, got {:?}",
                            parser.rest()
                        ));
                    }
                    Ok((name, parser.value()?))
                })
                .map(Value::Fields);
        }
        if self.consume('[') {
            return self.until(']', Parser::value).map(Value::List);
        }
        if self.consume('"') {
            return self.quoted();
        }
        if self.consume('$') {
            return Ok(Value::Variable(self.word().to_owned()));
        }
        match self.word() {
            "" => Err(format!("expected a value, got {:?}", self.rest())),
            "null" => Ok(Value::Null),
            "true" => Ok(Value::Bool(true)),
            "false" => Ok(Value::Bool(false)),
            word => match word.parse() {
                Ok(number) => Ok(Value::Number(number)),
                Err(_) if self.consume('(') => {
                    let arguments = self.until(')', Parser::value)?;
                    Ok(Value::Call(word.to_owned(), arguments))
                }
                Err(_) => Err(format!("invalid value {word:?}")),
            },
        }
    }

    /// Parses comma-separated items up to the closing character.
    fn until<T>(
        &mut self,
        close: char,
        mut one: impl FnMut(&mut Self) -> Result<T, String>,
    ) -> Result<Vec<T>, String> {
        let mut found = Vec::new();
        while !self.consume(close) {
            found.push(one(self)?);
            if !self.consume(',') && !self.rest().trim_start().starts_with(close) {
                return Err(format!(
                    "expected a comma or {close}, got {:?}",
                    self.rest()
                ));
            }
        }
        Ok(found)
    }

    /// Parses a string after its opening quote.
    fn quoted(&mut self) -> Result<Value, String> {
        let mut text = String::new();
        let mut letters = self.rest().char_indices();
        while let Some((at, letter)) = letters.next() {
            match letter {
                '"' => {
                    self.at += at + 1;
                    return Ok(Value::Text(text));
                }
                '\\' => text.extend(letters.next().map(|(_, letter)| letter)),
                _ => text.push(letter),
            }
        }
        Err("unterminated string".into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn value_round_trips() {
        let line = r#"{A: "x\"\\y", B: [1, -2, null], C: {}, D: hex("00ff"), E: $e, F: true}"#;
        assert_eq!(Value::parse(line).unwrap().line(), line);
        for wrong in [
            "",
            "{A}",
            "{A: 1 B: 2}",
            "[1",
            "\"x",
            "word",
            "1 2",
            "{: 1}",
        ] {
            assert!(Value::parse(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn variables_are_substituted() {
        let variables = Variables::from([
            ("id".to_owned(), Value::Text("m-1".into())),
            ("n".to_owned(), Value::Number(7)),
        ]);
        let filled = Value::parse(r#"[$id, $n, "<$id/$n>"]"#)
            .unwrap()
            .filled(&variables);
        assert_eq!(filled.unwrap().line(), r#"["m-1", 7, "<m-1/7>"]"#);
        assert!(
            Value::parse("$x").unwrap().filled(&variables).is_err(),
            "an unset variable is an error"
        );
    }

    #[test]
    fn paths() {
        let value = Value::parse(r#"{A: [{B: 1}, {B: 2}]}"#).unwrap();
        assert_eq!(value.at("A.1.B"), Some(Value::Number(2)));
        assert_eq!(value.at("A.#"), Some(Value::Number(2)));
        assert_eq!(value.at("A.2.B"), None);
        assert_eq!(value.at("B"), None);
    }

    #[test]
    fn long_values_wrap() {
        let long = Value::List(vec![Value::Text("x".repeat(100)); 2]);
        let broken = Value::Fields(vec![("A".into(), long)]).lines();
        let ends: Vec<&str> = broken
            .lines()
            .map(|line| &line[..line.len().min(5)])
            .collect();
        assert_eq!(ends, ["{", "  A: ", "    \"", "    \"", "  ]", "}"]);
    }
}
