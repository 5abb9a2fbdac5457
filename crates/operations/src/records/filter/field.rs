//! The part of a record that a condition tests.

use std::borrow::Cow;

use ottla_machine::quoted;
use ottla_schema_client::Value;

use crate::records::json_text::{elements, members, string};
use crate::records::record::Form;

/// Each step of a path reads the rest of the document again.
const MAX_PATH: usize = 32;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Field {
    /// The key, the value, or the name or value of a header.
    Any,
    Key(Vec<String>),
    Value(Vec<String>),
    Header(String),
    Partition,
    Offset,
    Timestamp,
}

impl Field {
    /// Returns `None` if the name does not start like a field.
    pub fn parse(name: &str) -> Result<Option<Field>, String> {
        let bracket = || {
            format!(
                "{} has brackets: write a path as in value.items.0",
                quoted(name)
            )
        };
        let path = |text: &str| {
            let steps: Vec<_> = text.split('.').map(String::from).collect();
            if MAX_PATH < steps.len() || steps.iter().any(String::is_empty) {
                let name = quoted(name);
                return Err(format!(
                    "{name} must have 1 to {MAX_PATH} names between dots"
                ));
            }
            match steps.iter().any(|it| it.ends_with(']')) {
                true => Err(bracket()),
                false => Ok(steps),
            }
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
            _ => match name.split_once('[') {
                Some(("key" | "value" | "header" | "headers", _)) => return Err(bracket()),
                _ => return Ok(None),
            },
        }))
    }
}

/// Whether a word is a field, or a malformed attempt at one.
pub fn is_field(word: &str) -> bool {
    Field::parse(word) != Ok(None)
}

/// Whether a text is one word such as `value.paid`.
pub fn is_path(text: &str) -> bool {
    text.contains('.') && !text.contains(' ') && is_field(text)
}

/// The part of a JSON document at a path, and whether it is a number. An empty path selects all.
pub fn select<'a>(bytes: Option<&'a [u8]>, form: &Form<'_>, path: &[String]) -> Found<'a> {
    let bytes = bytes?;
    if path.is_empty() && !matches!(form, Form::Decoded(_)) {
        return Some((bytes.into(), false));
    }
    follow(str::from_utf8(bytes).ok()?, path).unwrap_or_else(|Invalid| {
        let valid = Value::from_stored_json(bytes).ok()?.to_json();
        let (found, is_number) = follow(&valid, path).ok()??;
        Some((found.into_owned().into(), is_number))
    })
}

/// The document is not strict JSON.
struct Invalid;

type Found<'a> = Option<(Cow<'a, [u8]>, bool)>;

fn follow<'a>(mut text: &'a str, path: &[String]) -> Result<Found<'a>, Invalid> {
    for (depth, step) in path.iter().enumerate() {
        let child = if let Some(members) = members(text) {
            members.into_iter().rfind(|it| it.0 == *step).map(|it| it.1)
        } else if let Some(elements) = elements(text) {
            step.parse()
                .ok()
                .and_then(|at: usize| elements.get(at).copied())
        } else if depth == 0 || text.starts_with('{') {
            return Err(Invalid);
        } else {
            None
        };
        match child {
            Some(child) => text = child,
            None => return Ok(None),
        }
    }
    if text.starts_with('"') {
        return Ok(Some((
            string(text).ok_or(Invalid)?.into_bytes().into(),
            false,
        )));
    }
    let is_number = text.starts_with(|c: char| c == '-' || c.is_ascii_digit());
    Ok((text != "null").then(|| (text.as_bytes().into(), is_number)))
}
