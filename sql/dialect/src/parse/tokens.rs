//! Reads words, names, literals and durations from sqlparser's token stream. ksqlDB's keywords are
//! matched by their text, because sqlparser does not know them.

use datafusion::sql::sqlparser::parser::{Parser, ParserError};
use datafusion::sql::sqlparser::tokenizer::{Span, Token};

use crate::error::{Error, Position, Result};
use crate::name::Name;

/// About 100 years. Sums of a few durations and an event time cannot overflow.
const MAX_DURATION_MS: i64 = 36_600 * 86_400_000;

pub(super) trait Tokens {
    /// The span of the next token.
    fn span(&self) -> Span;
    /// The token `n` places ahead.
    fn token(&self, n: usize) -> &Token;
    /// Consumes a token.
    fn skip(&mut self);

    fn is_word(&self, n: usize, word: &str) -> bool {
        is_word(self.token(n), word)
    }

    /// Consumes a sequence of keywords, if all of them follow.
    fn eat(&mut self, words: &str) -> bool {
        let mut numbered = words.split(' ').enumerate();
        let found = numbered.all(|(n, word)| self.is_word(n, word));
        if found {
            words.split(' ').for_each(|_| self.skip());
        }
        found
    }

    fn eat_token(&mut self, token: &Token) -> bool {
        let found = self.token(0) == token;
        if found {
            self.skip();
        }
        found
    }

    fn require(&mut self, words: &str) -> Result<()> {
        if self.eat(words) {
            return Ok(());
        }
        Err(self.unexpected(words))
    }

    fn require_token(&mut self, token: &Token) -> Result<()> {
        if self.eat_token(token) {
            return Ok(());
        }
        Err(self.unexpected(&token.to_string()))
    }

    fn require_end(&self) -> Result<()> {
        let mut error = match self.token(0) {
            Token::EOF => return Ok(()),
            _ => self.unexpected("the end of the statement"),
        };
        if *self.token(0) == Token::Minus {
            error.message += "; put a name that contains - in backticks";
        }
        Err(error)
    }

    fn unexpected(&self, expected: &str) -> Error {
        let found = match self.token(0) {
            Token::EOF => "the end of the statement".to_owned(),
            token => token.to_string(),
        };
        Error::spanning(self.span(), format!("expected {expected}, found {found}"))
    }

    fn name(&mut self) -> Result<Name> {
        let name = match self.token(0) {
            Token::Word(word) if !word.value.is_empty() => Name {
                text: word.value.clone(),
                quoted: word.quote_style.is_some(),
                position: Position::of(self.span()),
            },
            _ => return Err(self.unexpected("a name")),
        };
        self.skip();
        Ok(name)
    }

    fn string(&mut self) -> Result<String> {
        let Token::SingleQuotedString(text) = self.token(0).clone() else {
            return Err(self.unexpected("a string in single quotes"));
        };
        self.skip();
        Ok(text)
    }

    fn integer(&mut self) -> Result<i64> {
        let number = match self.token(0) {
            Token::Number(digits, _) => digits.parse().ok(),
            _ => None,
        };
        let number = number.ok_or_else(|| self.unexpected("an integer"))?;
        self.skip();
        Ok(number)
    }

    /// Reads a duration such as `10 SECONDS`, in milliseconds.
    fn duration(&mut self) -> Result<i64> {
        let span = self.span();
        if let Some(duration) = unspaced_duration(self.token(0)) {
            self.skip();
            return Ok(duration);
        }
        let count = self.integer()?;
        let unit = match self.token(0) {
            Token::Word(word) => unit_ms(&word.value),
            _ => None,
        };
        let units = "MILLISECONDS, SECONDS, MINUTES, HOURS or DAYS";
        let unit = unit.ok_or_else(|| self.unexpected(units))?;
        self.skip();
        duration_ms(count, unit)
            .ok_or_else(|| Error::spanning(span, "a duration must be at most 100 years"))
    }

    /// Reads one or more items, with commas between them and parentheses around them.
    fn list<T>(&mut self, mut item: impl FnMut(&mut Self) -> Result<T>) -> Result<Vec<T>> {
        self.require_token(&Token::LParen)?;
        let mut items = vec![item(self)?];
        while self.eat_token(&Token::Comma) {
            items.push(item(self)?);
        }
        if !self.eat_token(&Token::RParen) {
            return Err(self.unexpected("a comma or )"));
        }
        Ok(items)
    }
}

impl Tokens for Parser<'_> {
    fn span(&self) -> Span {
        self.peek_token_ref().span
    }

    fn token(&self, n: usize) -> &Token {
        &self.peek_nth_token_ref(n).token
    }

    fn skip(&mut self) {
        self.advance_token();
    }
}

pub(super) fn is_word(token: &Token, word: &str) -> bool {
    matches!(token, Token::Word(it) if it.quote_style.is_none() && it.value.eq_ignore_ascii_case(word))
}

/// Parses a property's duration, such as `'10 seconds'`.
pub(super) fn parse_duration(text: &str) -> Option<i64> {
    let (count, unit) = text.trim().split_once(' ')?;
    duration_ms(count.parse().ok()?, unit_ms(unit.trim())?)
}

/// Parses a duration such as `10SECONDS`, which has the form of a name.
pub(super) fn unspaced_duration(token: &Token) -> Option<i64> {
    let Token::Word(word) = token else {
        return None;
    };
    let digits = word.value.find(|it: char| !it.is_ascii_digit())?;
    let (count, unit) = word.value.split_at(digits);
    duration_ms(count.parse().ok()?, unit_ms(unit)?)
}

fn duration_ms(count: i64, unit_ms: i64) -> Option<i64> {
    let duration = count.checked_mul(unit_ms)?;
    (0..=MAX_DURATION_MS)
        .contains(&duration)
        .then_some(duration)
}

fn unit_ms(unit: &str) -> Option<i64> {
    let unit = unit.to_ascii_uppercase();
    match unit.strip_suffix('S').unwrap_or(&unit) {
        "MILLISECOND" => Some(1),
        "SECOND" => Some(1_000),
        "MINUTE" => Some(60_000),
        "HOUR" => Some(3_600_000),
        "DAY" => Some(86_400_000),
        _ => None,
    }
}

/// sqlparser puts the position at the end of its message.
impl From<ParserError> for Error {
    fn from(error: ParserError) -> Error {
        let text = match error {
            ParserError::TokenizerError(text) | ParserError::ParserError(text) => text,
            ParserError::RecursionLimitExceeded => {
                return Error::new("the statement is nested too deeply; simplify it");
            }
        };
        let located = text.rsplit_once(" at Line: ").and_then(|(text, place)| {
            let (line, column) = place.split_once(", Column: ")?;
            let (line, column) = (line.parse().ok()?, column.parse().ok()?);
            Some((text, Some(Position { line, column })))
        });
        let (text, position) = located.unwrap_or((&text, None));
        let message = text
            .replacen("Expected: ", "expected ", 1)
            .replacen("found: EOF", "found the end of the statement", 1)
            .replacen("found: ", "found ", 1);
        Error { message, position }
    }
}

/// Carries an error of the dialect's own syntax through sqlparser.
impl From<Error> for ParserError {
    fn from(Error { message, position }: Error) -> ParserError {
        ParserError::ParserError(match position {
            Some(Position { line, column }) => {
                format!("{message} at Line: {line}, Column: {column}")
            }
            None => message,
        })
    }
}
