//! Parses the statements that name a topic or a schema directly: `PRINT` and `ASSERT`.

use datafusion::sql::sqlparser::parser::Parser;
use datafusion::sql::sqlparser::tokenizer::Token;

use super::properties::Properties;
use super::tokens::Tokens;
use crate::error::{Error, Result};
use crate::name::is_topic_name;
use crate::statement::{Assert, Asserted, Print};

const DEFAULT_TIMEOUT_MS: i64 = 1_000;

/// Parses the text after `PRINT`.
pub(super) fn print(parser: &mut Parser) -> Result<Print> {
    let mut print = Print {
        topic: topic(parser)?,
        from_beginning: parser.eat("FROM BEGINNING"),
        interval: 1,
        limit: None,
    };
    if parser.eat("INTERVAL") || parser.eat("SAMPLE") {
        print.interval = positive(parser)?;
    }
    if parser.eat("LIMIT") {
        print.limit = Some(positive(parser)?);
    }
    Ok(print)
}

/// Parses the text after `ASSERT`.
pub(super) fn assert(parser: &mut Parser) -> Result<Assert> {
    let exists = !parser.eat("NOT EXISTS");
    let subject = if parser.eat("TOPIC") {
        asserted_topic(parser)?
    } else if parser.eat("SCHEMA") {
        asserted_schema(parser)?
    } else {
        let mut error = parser.unexpected("TOPIC or SCHEMA");
        error.message += "; `ottla sql test` has the other assertions";
        return Err(error);
    };
    let timeout_ms = match parser.eat("TIMEOUT") {
        true => parser.duration()?,
        false => DEFAULT_TIMEOUT_MS,
    };
    Ok(Assert {
        subject,
        exists,
        timeout_ms,
    })
}

fn asserted_topic(parser: &mut Parser) -> Result<Asserted> {
    let name = topic(parser)?;
    let span = parser.span();
    let mut with = Properties::parse(parser)?;
    let mut count = |key| {
        let parsed = with.text(key)?.map(|it| it.parse()).transpose();
        parsed.map_err(|_| Error::spanning(span, format!("{key} takes a positive integer")))
    };
    let partitions = count("PARTITIONS")?;
    let replicas = count("REPLICAS")?;
    with.finish("ASSERT TOPIC")?;
    Ok(Asserted::Topic {
        name,
        partitions,
        replicas,
    })
}

fn asserted_schema(parser: &mut Parser) -> Result<Asserted> {
    let subject = parser.eat("SUBJECT").then(|| text(parser)).transpose()?;
    let id = parser.eat("ID").then(|| positive(parser)).transpose()?;
    if subject.is_none() && id.is_none() {
        return Err(parser.unexpected("SUBJECT or ID"));
    }
    Ok(Asserted::Schema { subject, id })
}

/// A string, or a name with dots. Both keep their case.
fn text(parser: &mut Parser) -> Result<String> {
    if let Token::SingleQuotedString(_) = parser.token(0) {
        return parser.string();
    }
    let mut text = parser.name()?.text;
    while parser.eat_token(&Token::Period) {
        text = format!("{text}.{}", parser.name()?);
    }
    Ok(text)
}

fn topic(parser: &mut Parser) -> Result<String> {
    let span = parser.span();
    let name = text(parser)?;
    if !is_topic_name(&name) {
        let message = "a topic's name has 1 to 249 letters, digits, '.', '_' and '-'";
        return Err(Error::spanning(span, message));
    }
    Ok(name)
}

fn positive<T: TryFrom<i64>>(parser: &mut Parser) -> Result<T> {
    let span = parser.span();
    let number = parser.integer()?;
    match T::try_from(number) {
        Ok(converted) if number > 0 => Ok(converted),
        _ => Err(Error::spanning(span, format!("{number} is out of range"))),
    }
}
