//! Bounds a `.proto` text before the parser sees it.
//!
//! The parser recurses into option values and copies names and options, without limits of its own.
//! The scan also removes comments, so that both agree on which brackets count.

use crate::error::Error;
use crate::limits::{PROTOBUF_DEPTH, PROTOBUF_NAME_BYTES, SCHEMA_BYTES};

pub const EDITIONS: &str = "Protobuf editions are not supported: use the syntax proto2 or proto3";

/// An error at a byte offset of `text`.
pub fn error_at(text: &str, offset: usize, message: impl std::fmt::Display) -> Error {
    let before = &text[..text.floor_char_boundary(offset)];
    let line = before.matches('\n').count() + 1;
    let column = before.chars().rev().take_while(|it| *it != '\n').count() + 1;
    Error::new(format!("line {line}, column {column}: {message}"))
}

/// Checks the limits, and returns the text with spaces in place of its comments.
pub fn scan(text: &str) -> Result<String, Error> {
    let mut out = String::with_capacity(text.len());
    let mut bounds = Bounds::default();
    let mut offset = 0;
    while offset < text.len() {
        let rest = &text[offset..];
        let fail = |message| error_at(text, offset, message);
        let token = &rest[..token_length(rest).map_err(|it| fail(it.to_owned()))?];
        if token.starts_with('#') || token.starts_with("//") || token.starts_with("/*") {
            out.extend(token.chars().map(|it| if it == '\n' { it } else { ' ' }));
        } else {
            if !token.trim_ascii().is_empty() {
                bounds.on_token(token).map_err(fail)?;
            }
            out.push_str(token);
        }
        offset += token.len();
    }
    if bounds.previous.is_empty() {
        return Err(Error::new("the schema is empty: provide a .proto file"));
    }
    Ok(out)
}

pub fn is_word(character: char) -> bool {
    character.is_ascii_alphanumeric() || character == '_'
}

pub fn token_length(rest: &str) -> Result<usize, &'static str> {
    let first = rest.chars().next().unwrap_or_default();
    if first == '#' || rest.starts_with("//") {
        Ok(rest.find('\n').unwrap_or(rest.len()))
    } else if let Some(comment) = rest.strip_prefix("/*") {
        let end = comment.find("*/").ok_or("the comment has no closing */")?;
        Ok(end + 4)
    } else if first == '"' || first == '\'' {
        let mut escaped = false;
        for (index, character) in rest.char_indices().skip(1) {
            if character == '\n' || character == '\0' {
                break;
            } else if character == first && !escaped {
                return Ok(index + 1);
            }
            escaped = character == '\\' && !escaped;
        }
        Err("the string has no closing quote")
    } else if is_word(first) {
        Ok(rest.find(|it| !is_word(it)).unwrap_or(rest.len()))
    } else {
        Ok(first.len_utf8())
    }
}

#[derive(Default)]
struct Bounds<'a> {
    previous: &'a str,
    /// The closing bracket of each open one.
    open: Vec<&'static str>,
    /// The size of the current dotted name, and its dots.
    name: (usize, usize),
    /// The ranges in the current `extensions` statement, whose options the parser copies for each.
    ranges: usize,
    in_range_options: bool,
    copied_bytes: usize,
}

impl<'a> Bounds<'a> {
    fn on_token(&mut self, token: &'a str) -> Result<(), String> {
        if self.previous.is_empty() && token == "edition" {
            return Err(EDITIONS.into());
        }
        match token {
            "{" => self.open.push("}"),
            "<" => self.open.push(">"),
            "[" => self.open.push("]"),
            _ if self.open.last().is_some_and(|it| *it == token) => drop(self.open.pop()),
            _ => {}
        }
        if self.open.len() > PROTOBUF_DEPTH {
            return Err(format!(
                "the nesting exceeds the limit of {PROTOBUF_DEPTH} levels: flatten the schema"
            ));
        }
        self.bound_name(token)?;
        self.bound_ranges(token)?;
        self.previous = token;
        Ok(())
    }

    fn bound_name(&mut self, token: &str) -> Result<(), String> {
        if token == "." {
            self.name = (self.name.0 + 1, self.name.1 + 1);
        } else if token.starts_with(is_word) {
            let continued = matches!(self.previous, "." | "(");
            let (bytes, dots) = if continued { self.name } else { (0, 0) };
            self.name = (bytes + token.len(), dots);
        } else if token != ")" && !(token == "(" && self.previous == ".") {
            self.name = (0, 0);
        }
        if self.name.0 > PROTOBUF_NAME_BYTES || self.name.1 > 2 * PROTOBUF_DEPTH {
            return Err(format!(
                "the name exceeds the limit of {PROTOBUF_NAME_BYTES} bytes or {} dots: shorten it",
                2 * PROTOBUF_DEPTH
            ));
        }
        Ok(())
    }

    fn bound_ranges(&mut self, token: &str) -> Result<(), String> {
        if self.in_range_options {
            self.copied_bytes += self.ranges * (token.len() + 1);
            if token == "]" && !self.open.contains(&"]") {
                (self.ranges, self.in_range_options) = (0, false);
            }
        } else if self.previous == "extensions" && token.starts_with(|it: char| it.is_numeric()) {
            self.ranges = 1;
        } else if self.ranges > 0 {
            self.in_range_options = token == "[";
            self.ranges += usize::from(token == ",");
            if token == ";" {
                self.ranges = 0;
            }
        }
        if self.copied_bytes > SCHEMA_BYTES {
            return Err("the extension ranges have too many options: shorten them".into());
        }
        Ok(())
    }
}
