//! Splits JAAS text into tokens, with the comments and escapes of Java's `StreamTokenizer`.

use std::fmt;

use crate::limits::MAX_JAAS_BYTES;

/// An error in a JAAS configuration. The caller adds the name of the setting or file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JaasError {
    /// The line, from 1.
    pub line: u32,
    /// The column in characters, from 1.
    pub column: u32,
    /// What is wrong, and what to do.
    pub message: String,
}

impl fmt::Display for JaasError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (line, column) = (self.line, self.column);
        write!(f, "line {line}, column {column}: {}", self.message)
    }
}

impl std::error::Error for JaasError {}

#[derive(Clone, Copy)]
pub(super) struct Position {
    line: u32,
    column: u32,
}

impl Position {
    pub fn error(self, message: impl Into<String>) -> JaasError {
        JaasError {
            line: self.line,
            column: self.column,
            message: message.into(),
        }
    }
}

#[derive(PartialEq, Eq)]
pub(super) enum Token {
    /// A word or a quoted string.
    Text(String),
    Symbol(char),
    End,
}

pub(super) struct Tokens<'a> {
    rest: &'a str,
    at: Position,
}

impl Tokens<'_> {
    pub fn new(text: &str) -> Result<Tokens<'_>, JaasError> {
        let at = Position { line: 1, column: 1 };
        if MAX_JAAS_BYTES < text.len() {
            return Err(at.error(format!("the configuration exceeds {MAX_JAAS_BYTES} bytes")));
        }
        let rest = text.strip_prefix('\u{feff}').unwrap_or(text);
        Ok(Tokens { rest, at })
    }

    pub fn read(&mut self) -> Result<(Position, Token), JaasError> {
        self.skip_blanks()?;
        let at = self.at;
        let token = match self.take_if(|_| true) {
            None => Token::End,
            Some(quote @ ('"' | '\'')) => Token::Text(
                self.string(quote)
                    .ok_or_else(|| at.error("this string has no closing quote on its line"))?,
            ),
            Some('\u{2018}' | '\u{2019}' | '\u{201c}' | '\u{201d}') => {
                return Err(at.error("replace this typographic quote with a straight one"));
            }
            Some(first) if is_word(first) => {
                let rest = std::iter::from_fn(|| self.take_if(is_word));
                Token::Text([first].into_iter().chain(rest).collect())
            }
            Some(symbol) => Token::Symbol(symbol),
        };
        Ok((at, token))
    }

    fn take_if(&mut self, accept: impl Fn(char) -> bool) -> Option<char> {
        let next = self.rest.chars().next().filter(|c| accept(*c))?;
        self.rest = &self.rest[next.len_utf8()..];
        if next == '\n' || (next == '\r' && !self.rest.starts_with('\n')) {
            (self.at.line, self.at.column) = (self.at.line + 1, 1);
        } else {
            self.at.column += 1;
        }
        Some(next)
    }

    fn skip_blanks(&mut self) -> Result<(), JaasError> {
        loop {
            while self.take_if(|c| c <= ' ').is_some() {}
            if self.rest.starts_with("//") {
                while self.take_if(|c| !is_line_end(c)).is_some() {}
            } else if let Some(comment) = self.rest.strip_prefix("/*") {
                let Some((_, after)) = comment.split_once("*/") else {
                    return Err(self.at.error("this comment has no closing */"));
                };
                while after.len() < self.rest.len() {
                    self.take_if(|_| true);
                }
            } else {
                return Ok(());
            }
        }
    }

    fn string(&mut self, quote: char) -> Option<String> {
        let mut text = String::new();
        loop {
            match self.take_if(|c| !is_line_end(c))? {
                '\\' => text.push(self.escape()?),
                c if c == quote => return Some(text),
                c => text.push(c),
            }
        }
    }

    fn escape(&mut self) -> Option<char> {
        Some(match self.take_if(|_| true)? {
            'a' => '\u{7}',
            'b' => '\u{8}',
            'f' => '\u{c}',
            'n' => '\n',
            'r' => '\r',
            't' => '\t',
            'v' => '\u{b}',
            first @ '0'..='7' => {
                let more = if first <= '3' { 2 } else { 1 };
                let rest = std::iter::from_fn(|| self.take_if(|c| c.is_digit(8))).take(more);
                let digits = [first].into_iter().chain(rest);
                char::from(digits.fold(0, |code, digit| code * 8 + (digit as u8 - b'0')))
            }
            other => other,
        })
    }
}

fn is_word(c: char) -> bool {
    c.is_ascii_alphanumeric() || ".-_$*".contains(c) || '\u{a0}' <= c
}

fn is_line_end(c: char) -> bool {
    c == '\n' || c == '\r'
}
