//! Parses the types of declarations and casts.

use datafusion::sql::sqlparser::parser::Parser;
use datafusion::sql::sqlparser::tokenizer::{Span, Token};

use super::tokens::Tokens;
use crate::error::{Error, Result};
use crate::limits::MAX_NESTING;
use crate::name::Name;
use crate::types::SqlType;

const BUILT_IN: &str = "ARRAY BIGINT BOOL BOOLEAN BYTES DATE DECIMAL DOUBLE FLOAT INT INTEGER MAP \
                        NUMERIC STRING STRUCT TEXT TIME TIMESTAMP VARCHAR";

pub(super) fn is_built_in(name: &Name) -> bool {
    BUILT_IN
        .split(' ')
        .any(|it| it.eq_ignore_ascii_case(&name.text))
}

pub(crate) fn unknown_type(name: &Name) -> Error {
    name.error(format!(
        "the type {name} is not supported; use BOOLEAN, INT, BIGINT, DOUBLE, DECIMAL, STRING, \
         BYTES, DATE, TIME, TIMESTAMP, ARRAY, MAP, STRUCT, or one of SHOW TYPES"
    ))
}

/// Parses a type. `folds` turns the unquoted names of fields into upper case. `unknown` gets the
/// names that are not built in.
pub(super) fn parse(
    parser: &mut Parser,
    folds: bool,
    unknown: &mut Vec<(Name, Span)>,
) -> Result<SqlType> {
    let mut reader = Reader {
        parser,
        folds,
        unknown,
        has_pending_bracket: false,
    };
    let sql_type = reader.sql_type(0)?;
    if reader.has_pending_bracket {
        let span = reader.parser.get_current_token().span;
        return Err(Error::spanning(span, "the type has an extra >"));
    }
    Ok(sql_type)
}

struct Reader<'a, 'b> {
    parser: &'a mut Parser<'b>,
    folds: bool,
    unknown: &'a mut Vec<(Name, Span)>,
    /// The tokenizer reads `>>` as one token, which closes two types.
    has_pending_bracket: bool,
}

impl Reader<'_, '_> {
    fn sql_type(&mut self, depth: usize) -> Result<SqlType> {
        if !matches!(self.parser.token(0), Token::Word(_)) {
            return Err(self.parser.unexpected("a type"));
        }
        let span = self.parser.span();
        let name = self.parser.name()?;
        if depth > MAX_NESTING {
            return Err(name.error(format!("the type has more than {MAX_NESTING} levels")));
        }
        Ok(match name.text.to_ascii_uppercase().as_str() {
            "BOOLEAN" | "BOOL" => SqlType::Boolean,
            "INT" | "INTEGER" => SqlType::Int,
            "BIGINT" => SqlType::BigInt,
            "DOUBLE" | "FLOAT" => {
                self.parser.eat("PRECISION");
                SqlType::Double
            }
            "DECIMAL" | "NUMERIC" => self.decimal()?,
            "STRING" | "VARCHAR" | "TEXT" => {
                // ksqlDB's DESCRIBE prints `VARCHAR(STRING)`.
                if *self.parser.token(0) == Token::LParen {
                    self.parser.list(|it| it.require("STRING")).map_err(|_| {
                        name.error(format!("{name} has no length; write STRING instead"))
                    })?;
                }
                SqlType::String
            }
            "BYTES" => SqlType::Bytes,
            "DATE" => SqlType::Date,
            "TIME" => SqlType::Time,
            "TIMESTAMP" => SqlType::Timestamp,
            "ARRAY" => SqlType::Array(Box::new(self.bracketed(|it| it.sql_type(depth + 1))?)),
            "MAP" => self.bracketed(|it| it.map(depth + 1))?,
            "STRUCT" => self.bracketed(|it| it.fields(depth + 1))?,
            _ if *self.parser.token(0) == Token::LParen => return Err(unknown_type(&name)),
            _ => {
                self.unknown.push((name, span));
                SqlType::String
            }
        })
    }

    fn decimal(&mut self) -> Result<SqlType> {
        let span = self.parser.get_current_token().span;
        match self.parser.list(Tokens::integer).as_deref() {
            Ok(&[precision @ 1..=38, scale]) if scale <= precision => {
                Ok(SqlType::Decimal(precision as u8, scale as i8))
            }
            _ => Err(Error::spanning(
                span,
                "DECIMAL needs a precision from 1 to 38 and a scale of at most the precision, \
                 as in DECIMAL(12, 2)",
            )),
        }
    }

    fn map(&mut self, depth: usize) -> Result<SqlType> {
        let span = self.parser.span();
        let key = self.sql_type(depth)?;
        if let SqlType::Array(_) | SqlType::Map(..) | SqlType::Struct(_) = key {
            let message = format!("a MAP with keys of type {key} is not supported");
            return Err(Error::spanning(span, message));
        }
        self.parser.require_token(&Token::Comma)?;
        Ok(SqlType::Map(Box::new(key), Box::new(self.sql_type(depth)?)))
    }

    fn fields(&mut self, depth: usize) -> Result<SqlType> {
        let mut fields: Vec<(String, SqlType)> = Vec::new();
        loop {
            let name = self.parser.name()?;
            let text = name.spelled(self.folds);
            if fields.iter().any(|(other, _)| *other == text) {
                return Err(name.error(format!("the STRUCT has two fields named {text}")));
            }
            fields.push((text, self.sql_type(depth)?));
            if self.has_pending_bracket || !self.parser.eat_token(&Token::Comma) {
                return Ok(SqlType::Struct(fields));
            }
        }
    }

    fn bracketed<T>(&mut self, inner: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        if *self.parser.token(0) == Token::Neq {
            let message = "a type with nothing between < and > is not supported";
            return Err(Error::spanning(self.parser.span(), message));
        }
        self.parser.require_token(&Token::Lt)?;
        let result = inner(self)?;
        if !std::mem::take(&mut self.has_pending_bracket) {
            self.has_pending_bracket = self.parser.eat_token(&Token::ShiftRight);
            if !self.has_pending_bracket {
                self.parser.require_token(&Token::Gt)?;
            }
        }
        Ok(result)
    }
}
