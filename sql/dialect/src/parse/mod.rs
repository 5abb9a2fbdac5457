//! Parses the text of a statement. Only the statements listed here exist: DataFusion's own, such as
//! `COPY` and `CREATE EXTERNAL TABLE`, cannot be reached.

mod create;
mod depth;
mod digit_names;
mod expression;
mod properties;
mod select;
mod sql_type;
mod tokens;

use datafusion::sql::sqlparser::parser::Parser;
use datafusion::sql::sqlparser::tokenizer::{Location, Span, Token, TokenWithSpan, Tokenizer};

use self::expression::Ksql;
use self::tokens::{Tokens, is_word};
use crate::clauses::{OnError, Start};
use crate::error::{Error, Position, Result};
use crate::limits::{MAX_STATEMENT_BYTES, with_deep_stack};
use crate::name::Name;
use crate::script::{StatementText, split};
use crate::statement::{Control, DropObject, Listing, Statement};

/// Parses a script that has exactly one statement, of at most [`MAX_STATEMENT_BYTES`].
pub fn parse(sql: &str) -> Result<Statement> {
    match split(sql)[..] {
        [text] => text.parse(MAX_STATEMENT_BYTES),
        [] => Err(Error::new("expected a statement, found none")),
        [_, second, ..] => Err(Error::new("expected only one statement").at(Some(second.start))),
    }
}

impl StatementText<'_> {
    /// Parses the statement, unless it is longer than `max_bytes`.
    pub fn parse(&self, max_bytes: usize) -> Result<Statement> {
        if self.sql.len() > max_bytes {
            let length = self.sql.len();
            let message = format!(
                "the statement has {length} bytes, and the limit is {max_bytes}: split it, or raise --max-statement-size"
            );
            return Err(Error::new(message).at(Some(self.start)));
        }
        let tokens = self.tokens()?;
        depth::check(&tokens)?;
        let is_variable =
            |it: &&TokenWithSpan| matches!(&it.token, Token::Placeholder(it) if it == "$");
        if let Some(variable) = tokens.iter().find(is_variable) {
            let message = "variables such as ${name} are not supported; substitute them first";
            return Err(Error::spanning(variable.span, message));
        }
        // Errors at the end of the text have no token, and so no position.
        let end = tokens.last().map(|it| Span::new(it.span.end, it.span.end));
        let creates =
            |it: &TokenWithSpan| ["CREATE", "INSERT"].iter().any(|w| is_word(&it.token, w));
        let folds = tokens.iter().take(2).any(creates);
        let dialect = Ksql { folds };
        let parsed = with_deep_stack(|| {
            let mut parser = dialect.parser(tokens);
            let statement = statement(&mut parser, &dialect, self.sql)?;
            parser.require_end().map(|()| statement)
        });
        parsed.map_err(|it| it.at(end.and_then(Position::of)))
    }

    /// The tokens, without white space and comments, and with their positions in the script.
    fn tokens(&self) -> Result<Vec<TokenWithSpan>> {
        let shift = |Location { line, column }| Location {
            line: line + self.start.line - 1,
            column: column + if line == 1 { self.start.column - 1 } else { 0 },
        };
        let tokens = Tokenizer::new(&Ksql { folds: false }, self.sql).tokenize_with_location();
        let mut tokens = tokens.map_err(|error| {
            let place = shift(error.location);
            Error::spanning(Span::new(place, place), error.message)
        })?;
        tokens.retain(|it| !matches!(it.token, Token::Whitespace(_)));
        for TokenWithSpan { span, .. } in &mut tokens {
            *span = Span::new(shift(span.start), shift(span.end));
        }
        Ok(digit_names::join(tokens))
    }
}

fn statement(parser: &mut Parser, dialect: &Ksql, sql: &str) -> Result<Statement> {
    if parser.is_word(0, "SELECT") || parser.is_word(0, "WITH") || *parser.token(0) == Token::LParen
    {
        return Ok(Statement::Select(Box::new(select::parse(parser, dialect)?)));
    }
    let verb = parser
        .name()
        .map_err(|_| parser.unexpected("a statement"))?;
    match verb.folded().as_str() {
        "CREATE" => create::create(parser, dialect, sql),
        "INSERT" => create::insert(parser, dialect, sql),
        "DROP" => Ok(Statement::Drop(DropObject {
            kind: create::object_kind(parser, "DROP")?,
            if_exists: parser.eat("IF EXISTS"),
            name: parser.name()?,
            delete_topic: parser.eat("DELETE TOPIC"),
        })),
        "PAUSE" => control(parser, Control::Pause),
        "RESUME" => control(parser, Control::Resume),
        "TERMINATE" => control(parser, Control::Terminate),
        "SHOW" | "LIST" => show(parser),
        "DESCRIBE" => describe(parser),
        "EXPLAIN" => explain(parser, dialect, sql),
        "SET" => set(parser, true),
        "UNSET" => set(parser, false),
        other => Err(verb.error(unsupported(other))),
    }
}

fn unsupported(verb: &str) -> String {
    let remedy = match verb {
        "PRINT" => "use SELECT * FROM topic EMIT CHANGES, or `ottla consume`",
        "ALTER" => "use CREATE OR REPLACE",
        "RUN" => "pass the script with --file",
        "DEFINE" | "UNDEFINE" => "substitute variables before you run the statement",
        "ASSERT" => "use `ottla sql test`",
        "COPY" => "use --output, or CREATE SINK",
        _ => {
            "a statement starts with SELECT, WITH, CREATE, INSERT, DROP, SHOW, DESCRIBE, EXPLAIN, \
             PAUSE, RESUME, TERMINATE, SET or UNSET"
        }
    };
    format!("{verb} is not supported; {remedy}")
}

fn control(parser: &mut Parser, action: Control) -> Result<Statement> {
    let name = match parser.eat("ALL") {
        true => None,
        false => Some(query_name(parser)?),
    };
    if action == Control::Resume && parser.eat("SKIP GAPS") {
        return Ok(Statement::Control(Control::SkipGaps, name));
    }
    Ok(Statement::Control(action, name))
}

/// A query's id may start with a digit, and is then several adjacent tokens.
fn query_name(parser: &mut Parser) -> Result<Name> {
    if !matches!(parser.token(0), Token::Number(..)) {
        return parser.name();
    }
    let mut name = Name::unquoted("");
    name.position = Position::of(parser.span());
    let mut end = parser.span().start;
    while parser.span().start == end {
        end = parser.span().end;
        name.text += &parser.next_token().to_string();
    }
    Ok(name)
}

fn show(parser: &mut Parser) -> Result<Statement> {
    let listings = [
        ("STREAMS", Listing::Streams),
        ("TABLES", Listing::Tables),
        ("SINKS", Listing::Sinks),
        ("QUERIES", Listing::Queries),
        ("TOPICS", Listing::Topics),
        ("ALL TOPICS", Listing::AllTopics),
        ("FUNCTIONS", Listing::Functions),
    ];
    let Some((_, listing)) = listings.into_iter().find(|(words, _)| parser.eat(words)) else {
        let known = listings.map(|(words, _)| words).join(", ");
        let subject = parser.name().map_err(|_| parser.unexpected(&known))?;
        let message = format!(
            "SHOW {} is not supported; SHOW takes {known}",
            subject.folded()
        );
        return Err(subject.error(message));
    };
    parser.eat("EXTENDED");
    Ok(Statement::Show(listing))
}

fn describe(parser: &mut Parser) -> Result<Statement> {
    if let Some(all) = ["STREAMS", "TABLES"]
        .iter()
        .find(|it| parser.is_word(0, it))
    {
        let message =
            format!("DESCRIBE {all} is not supported; use SHOW {all}, or put a name in backticks");
        return Err(Error::spanning(parser.span(), message));
    }
    if matches!(parser.token(1), Token::Word(_)) && !parser.is_word(1, "EXTENDED") {
        if parser.eat("FUNCTION") {
            return Ok(Statement::DescribeFunction(parser.name()?));
        } else if parser.is_word(0, "CONNECTOR") {
            let message = "DESCRIBE CONNECTOR is not supported";
            return Err(Error::spanning(parser.span(), message));
        }
        parser.eat("EXTENDED");
    }
    let mut name = query_name(parser)?;
    while parser.eat_token(&Token::Period) {
        name.text = format!("{name}.{}", parser.name()?);
    }
    parser.eat("EXTENDED");
    Ok(Statement::Describe(name))
}

fn explain(parser: &mut Parser, dialect: &Ksql, sql: &str) -> Result<Statement> {
    if *parser.token(1) == Token::EOF || matches!(parser.token(0), Token::Number(..)) {
        return Ok(Statement::ExplainQuery(query_name(parser)?));
    }
    let span = parser.span();
    let unsupported = || {
        let message = "EXPLAIN supports only a SELECT, a persistent query, or the name of one";
        Error::spanning(span, message)
    };
    if parser.is_word(0, "EXPLAIN") || parser.is_word(0, "ANALYZE") {
        return Err(unsupported());
    }
    let inner = sql.get("EXPLAIN".len()..).unwrap_or(sql).trim_start();
    match statement(parser, dialect, inner)? {
        it @ (Statement::Select(_) | Statement::Persist(_)) => Ok(Statement::Explain(Box::new(it))),
        _ => Err(unsupported()),
    }
}

fn set_on_error(parser: &mut Parser, has_value: bool) -> Result<Statement> {
    if !has_value {
        return Ok(Statement::SetOnError(OnError::default()));
    }
    parser.require_token(&Token::Eq)?;
    let span = parser.span();
    let value = OnError::parse(&parser.string()?).map(Statement::SetOnError);
    value.ok_or_else(|| Error::spanning(span, format!("expected {}", OnError::NAMES)))
}

fn set(parser: &mut Parser, has_value: bool) -> Result<Statement> {
    let span = parser.span();
    let property = parser.string()?;
    if property.eq_ignore_ascii_case("on_error") {
        return set_on_error(parser, has_value);
    }
    if property.trim_start_matches("ksql.streams.") != "auto.offset.reset" {
        let message = format!(
            "the setting '{property}' is not supported; use 'auto.offset.reset' or 'on_error'"
        );
        return Err(Error::spanning(span, message));
    }
    if !has_value {
        return Ok(Statement::SetStart(Start::default()));
    }
    parser.require_token(&Token::Eq)?;
    let span = parser.span();
    match parser.string()?.to_ascii_lowercase().as_str() {
        "earliest" => Ok(Statement::SetStart(Start::Earliest)),
        "latest" => Ok(Statement::SetStart(Start::Latest)),
        _ => Err(Error::spanning(span, "expected 'earliest' or 'latest'")),
    }
}
