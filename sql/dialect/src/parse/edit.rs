//! Parses the statements for functions and types, and `ALTER`.

use datafusion::sql::sqlparser::ast::{self, FunctionArguments};
use datafusion::sql::sqlparser::parser::Parser;
use datafusion::sql::sqlparser::tokenizer::Token;

use super::expression::Ksql;
use super::properties::Properties;
use super::tokens::{Tokens, parse_duration};
use super::{create, sql_type};
use crate::error::{Error, Result};
use crate::name::Name;
use crate::relation::{Kind, Role};
use crate::statement::{AddColumns, CreateFunction, Edit, FunctionBody, IfExists, PythonBody};
use crate::types::SqlType;

const DEFAULT_TIMEOUT_MS: i64 = 10_000;

/// Parses the text after `CREATE`, if it defines a function or a type.
pub(super) fn create(parser: &mut Parser, dialect: &Ksql, sql: &str) -> Result<Option<Edit>> {
    let replaces = parser.is_word(0, "OR") && parser.is_word(1, "REPLACE");
    let noun = if replaces { 2 } else { 0 };
    let is_function = parser.is_word(noun, "FUNCTION");
    if !is_function && !parser.is_word(noun, "TYPE") {
        return Ok(None);
    }
    (0..=noun).for_each(|_| parser.skip());
    let (name, if_exists) = create::new_name(parser, replaces)?;
    if is_function {
        let function = function(parser, dialect, name, if_exists, sql)?;
        return Ok(Some(Edit::CreateFunction(function)));
    } else if sql_type::is_built_in(&name) {
        return Err(name.error(format!("{name} is a built-in type; choose another name")));
    }
    parser.require("AS")?;
    Ok(Some(Edit::CreateType {
        name,
        if_exists,
        sql_type: dialect.sql_type(parser)?,
    }))
}

/// Parses the text after `DROP`, if it names a function or a type.
pub(super) fn drop(parser: &mut Parser) -> Result<Option<Edit>> {
    let is_function = parser.eat("FUNCTION");
    if !is_function && !parser.eat("TYPE") {
        return Ok(None);
    }
    let if_exists = parser.eat("IF EXISTS");
    let name = parser.name()?;
    Ok(Some(match is_function {
        true => Edit::DropFunction { name, if_exists },
        false => Edit::DropType { name, if_exists },
    }))
}

/// Parses the text after `ALTER`.
pub(super) fn alter(parser: &mut Parser, dialect: &Ksql, sql: &str) -> Result<Edit> {
    let kind = if parser.eat("STREAM") {
        Kind::Stream
    } else if parser.eat("TABLE") {
        Kind::Table
    } else if parser.is_word(0, "SYSTEM") {
        let message = "ALTER SYSTEM is not supported; use SET, or the flags of the workers";
        return Err(Error::spanning(parser.span(), message));
    } else {
        return Err(parser.unexpected("STREAM or TABLE"));
    };
    let name = parser.name()?;
    let mut columns = Vec::new();
    while columns.is_empty() || parser.eat_token(&Token::Comma) || parser.is_word(0, "ADD") {
        parser.require("ADD")?;
        parser.eat("COLUMN");
        let span = parser.span();
        let column = create::column(parser, dialect, kind)?;
        if column.role == Role::Key {
            return Err(Error::spanning(span, "ALTER cannot add a key column"));
        }
        columns.push(column);
    }
    Ok(Edit::AddColumns(AddColumns {
        sql: sql.to_owned(),
        name,
        kind,
        columns,
    }))
}

fn function(
    parser: &mut Parser,
    dialect: &Ksql,
    mut name: Name,
    if_exists: IfExists,
    sql: &str,
) -> Result<CreateFunction> {
    name.text.make_ascii_uppercase();
    check_name(dialect, &name)?;
    let parameters = parameters(parser, dialect)?;
    parser.require("RETURNS")?;
    let returns = dialect.sql_type(parser)?;
    let body = if parser.eat("LANGUAGE PYTHON") {
        FunctionBody::Python(python(parser).map_err(|it| it.at(name.position))?)
    } else if parser.eat("LANGUAGE SQL RETURN") || parser.eat("RETURN") {
        FunctionBody::Sql(Box::new(parser.parse_expr()?))
    } else {
        parser.eat("LANGUAGE SQL");
        return Err(parser.unexpected("RETURN and an expression, or LANGUAGE PYTHON"));
    };
    Ok(CreateFunction {
        sql: sql.to_owned(),
        name,
        if_exists,
        parameters,
        returns,
        body,
    })
}

/// Rejects the names that a statement could not call, such as `CAST` and `EXTRACT`.
fn check_name(dialect: &Ksql, name: &Name) -> Result<()> {
    let text = &name.text;
    let is_plain = text
        .chars()
        .all(|it| it.is_ascii_alphanumeric() || it == '_');
    if !is_plain || !text.starts_with(|it: char| it.is_ascii_alphabetic()) {
        return Err(name.error(
            "a function's name must start with a letter, and have only ASCII letters, digits and _",
        ));
    }
    let call = [
        Token::make_word(text, None),
        Token::LParen,
        Token::make_word("x", None),
        Token::RParen,
    ];
    let mut parser = Parser::new(dialect).with_tokens(call.into());
    match parser.parse_expr() {
        Ok(ast::Expr::Function(it)) if matches!(it.args, FunctionArguments::List(_)) => Ok(()),
        _ => Err(name.error(format!("{name} is a keyword; choose another name"))),
    }
}

fn parameters(parser: &mut Parser, dialect: &Ksql) -> Result<Vec<(String, SqlType)>> {
    if *parser.token(0) == Token::LParen && *parser.token(1) == Token::RParen {
        parser.skip();
        parser.skip();
        return Ok(Vec::new());
    }
    let mut names = Vec::new();
    parser.list(|parser| {
        let name = parser.name()?;
        if names.contains(&name.folded()) {
            return Err(name.error(format!("the function has two parameters named {name}")));
        }
        names.push(name.folded());
        Ok((name.folded(), dialect.sql_type(parser)?))
    })
}

fn python(parser: &mut Parser) -> Result<PythonBody> {
    let mut with = Properties::parse(parser)?;
    let is_per_row = with.boolean("PER_ROW")?.unwrap_or(false);
    let timeout_ms = match with.text("TIMEOUT")? {
        None => Some(DEFAULT_TIMEOUT_MS),
        Some(text) => parse_duration(&text).filter(|it| *it > 0),
    };
    let timeout_ms =
        timeout_ms.ok_or_else(|| Error::new("TIMEOUT takes a duration such as '30 SECONDS'"))?;
    with.finish("a Python function")?;
    parser.require("AS")?;
    let source = match parser.token(0) {
        Token::DollarQuotedString(it) if it.tag.is_none() => it.value.clone(),
        _ => return Err(parser.unexpected("Python source between $$ and $$")),
    };
    parser.skip();
    Ok(PythonBody {
        source,
        is_per_row,
        timeout_ms,
    })
}
