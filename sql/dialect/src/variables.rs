//! The variables of `DEFINE`, and their substitution for `${name}` before a statement is parsed.
//!
//! A value never changes the structure of a statement: inside quotes it is escaped, and outside it
//! must be one name or literal.

use std::collections::BTreeMap;

use crate::error::{Error, Result};
use crate::script::{StatementText, piece};
use crate::statement::Statement;

/// The text that variables may add to one script. Definitions that each repeat the previous one
/// would otherwise fill the memory.
const MAX_INSERTED_BYTES: usize = 16 << 20;

const QUOTES: [char; 3] = ['\'', '"', '`'];

/// Variables, whose names match in any case. Use a clone for each script.
#[derive(Clone, Debug, Default)]
pub struct Variables {
    /// By the name in upper case.
    values: BTreeMap<String, String>,
    inserted_bytes: usize,
}

impl Variables {
    /// Defines a variable, or removes it.
    pub fn set(&mut self, name: &str, value: Option<&str>) -> Result<()> {
        if !is_name(name) {
            return Err(Error::new(format!(
                "{name:?} is not a valid name of a variable; use letters, digits and _, and do \
                 not start with a digit"
            )));
        }
        match value {
            Some(value) => self.values.insert(name.to_uppercase(), value.to_owned()),
            None => self.values.remove(&name.to_uppercase()),
        };
        Ok(())
    }

    /// The names and the values, ordered by name.
    pub fn iter(&self) -> impl Iterator<Item = (&String, &String)> {
        self.values.iter()
    }

    /// Parses the next statement of a script, and applies it if it is `DEFINE` or `UNDEFINE`.
    pub fn parse(&mut self, text: StatementText<'_>, max_bytes: usize) -> Result<Statement> {
        let sql = &self.substitute(text)?;
        let statement = StatementText { sql, ..text }.parse(max_bytes)?;
        if let Statement::Define(name, value) = &statement {
            let defined = self.set(&name.text, value.as_deref());
            defined.map_err(|it| it.at(name.position))?;
        }
        Ok(statement)
    }

    /// Replaces the references to defined variables, except in comments and between `$$`.
    pub fn substitute(&mut self, text: StatementText<'_>) -> Result<String> {
        let located = |error: Error| error.at(Some(text.start));
        let mut result = String::new();
        let mut rest = text.sql;
        while let Some(first) = rest.chars().next() {
            if let Some((name, after)) = reference(rest)
                && let Some(value) = self.take(name).map_err(located)?
            {
                push_token(name, value, &mut result).map_err(located)?;
                rest = after;
                continue;
            }
            let (next, after) = rest.split_at(piece(rest).0);
            if QUOTES.contains(&first) {
                self.push_quoted(next, first, &mut result)
                    .map_err(located)?;
            } else {
                result += next;
            }
            rest = after;
        }
        Ok(result)
    }

    fn push_quoted(&mut self, mut rest: &str, quote: char, result: &mut String) -> Result<()> {
        while let Some(start) = rest.find('$') {
            *result += &rest[..start];
            rest = &rest[start..];
            if let Some((name, after)) = reference(&rest[1..])
                && self.values.contains_key(&name.to_uppercase())
            {
                // Only a defined variable needs this escape. Other text must stay as it is.
                *result += &format!("${{{name}}}");
                rest = after;
            } else if let Some((name, after)) = reference(rest)
                && let Some(value) = self.take(name)?
            {
                *result += &value.replace(quote, &format!("{quote}{quote}"));
                rest = after;
            } else {
                result.push('$');
                rest = &rest[1..];
            }
        }
        *result += rest;
        Ok(())
    }

    /// Returns a variable's value, and counts its size.
    fn take(&mut self, name: &str) -> Result<Option<&str>> {
        let value = self.values.get(&name.to_uppercase());
        self.inserted_bytes += value.map_or(0, String::len);
        if self.inserted_bytes > MAX_INSERTED_BYTES {
            let message = "the variables add more than 16 MiB to the script; split it";
            return Err(Error::new(message));
        }
        Ok(value.map(String::as_str))
    }
}

fn is_name_part(character: char) -> bool {
    character.is_ascii_alphanumeric() || character == '_'
}

fn is_name(name: &str) -> bool {
    name.chars().all(is_name_part) && name.starts_with(|it: char| !it.is_ascii_digit())
}

/// Splits `${name}` from the start of a text.
fn reference(text: &str) -> Option<(&str, &str)> {
    let inner = text.strip_prefix("${")?;
    let (name, after) = inner.split_at(inner.find(|it| !is_name_part(it))?);
    let after = after.strip_prefix('}')?;
    is_name(name).then_some((name, after))
}

/// Appends a value outside quotes.
fn push_token(name: &str, value: &str, result: &mut String) -> Result<()> {
    let is_word = value
        .chars()
        .all(|it| it.is_alphanumeric() || "_.".contains(it));
    let is_quoted = QUOTES.into_iter().any(|quote| {
        let inner = value
            .strip_prefix(quote)
            .and_then(|it| it.strip_suffix(quote));
        inner.is_some_and(|it| !it.replace(&format!("{quote}{quote}"), "").contains(quote))
    });
    if !is_word && !is_quoted && value.parse::<f64>().is_err() {
        return Err(Error::new(format!(
            "the variable {name} is not one name or literal; write '${{{name}}}' for a string, or \
             `${{{name}}}` for a name"
        )));
    }
    // Two minus signs would start a comment.
    if result.ends_with('-') {
        result.push(' ');
    }
    *result += value;
    Ok(())
}
