//! Parses `CREATE` and `INSERT`.

use datafusion::sql::sqlparser::parser::Parser;
use datafusion::sql::sqlparser::tokenizer::Token;

use super::expression::Ksql;
use super::properties::Properties;
use super::select;
use super::tokens::Tokens;
use crate::error::{Error, Result};
use crate::name::Name;
use crate::relation::{Column, Format, Kind, Role};
use crate::statement::{
    Declare, Destination, IfExists, Insert, Persist, Statement, TopicProperties,
};
use crate::types::SqlType;

/// The start of a `CREATE` statement.
struct Head {
    name: Name,
    /// `None` for a sink.
    kind: Option<Kind>,
    if_exists: IfExists,
    read_only: bool,
}

/// Parses the text after `CREATE`.
pub(super) fn create(parser: &mut Parser, dialect: &Ksql, sql: &str) -> Result<Statement> {
    let head = head(parser)?;
    let mut columns = Vec::new();
    if let (Some(kind), Token::LParen) = (head.kind, parser.token(0)) {
        columns = parser.list(|it| column(it, dialect, kind))?;
    }
    let properties = Properties::parse(parser)?;
    let position = head.name.position;
    let statement = match head.kind {
        Some(kind) if !parser.is_word(0, "AS") => {
            parser.require_end()?;
            declare(head, kind, columns, properties, sql)
        }
        _ if !columns.is_empty() || head.read_only => {
            let message = "CREATE ... AS SELECT takes neither a list of columns nor SOURCE";
            Err(Error::spanning(parser.span(), message))
        }
        _ => {
            parser.require("AS")?;
            persist(parser, dialect, head, properties, sql)
        }
    };
    statement.map_err(|it| it.at(position))
}

/// Reads `STREAM`, `TABLE` or, as `None`, `SINK`.
pub(super) fn object_kind(parser: &mut Parser, verb: &str) -> Result<Option<Kind>> {
    let is_connector = parser.is_word(1, "CONNECTOR") && matches!(parser.token(2), Token::Word(_));
    let is_connector = is_connector && !parser.is_word(2, "AS") && verb == "CREATE";
    if parser.eat("STREAM") {
        Ok(Some(Kind::Stream))
    } else if parser.eat("TABLE") {
        Ok(Some(Kind::Table))
    } else if !is_connector && parser.eat("SINK") {
        Ok(None)
    } else if let Token::Word(word) = parser.token(usize::from(is_connector)) {
        let object = word.value.to_uppercase();
        let message = format!(
            "{verb} {object} is not supported; {verb} takes STREAM, TABLE, SINK, FUNCTION or TYPE"
        );
        Err(Error::spanning(parser.span(), message))
    } else {
        Err(parser.unexpected("STREAM, TABLE, SINK, FUNCTION or TYPE"))
    }
}

fn head(parser: &mut Parser) -> Result<Head> {
    let replaces = parser.eat("OR REPLACE");
    let read_only = parser.eat("SOURCE");
    let kind = object_kind(parser, "CREATE")?;
    let (name, if_exists) = new_name(parser, replaces)?;
    Ok(Head {
        name,
        kind,
        if_exists,
        read_only,
    })
}

/// Reads `[IF NOT EXISTS] name`.
pub(super) fn new_name(parser: &mut Parser, replaces: bool) -> Result<(Name, IfExists)> {
    let skips = parser.eat("IF NOT EXISTS");
    let name = parser.name()?;
    let if_exists = match (replaces, skips) {
        (false, false) => IfExists::Fail,
        (false, true) => IfExists::Skip,
        (true, false) => IfExists::Replace,
        (true, true) => return Err(name.error("use either OR REPLACE or IF NOT EXISTS")),
    };
    Ok((name, if_exists))
}

pub(super) fn column(parser: &mut Parser, dialect: &Ksql, kind: Kind) -> Result<Column> {
    let name = parser.name()?;
    let sql_type = dialect.sql_type(parser)?;
    let (key, other_key) = match kind {
        Kind::Stream => ("KEY", "PRIMARY KEY"),
        Kind::Table => ("PRIMARY KEY", "KEY"),
    };
    let (role, required) = if parser.eat(key) {
        (Role::Key, None)
    } else if parser.eat(other_key) {
        return Err(name.error(format!("a {kind} marks its key {name} with {key}")));
    } else if parser.eat("HEADERS") {
        let fields = [("KEY", SqlType::String), ("VALUE", SqlType::Bytes)];
        let header = SqlType::Struct(fields.map(|(name, it)| (name.to_owned(), it)).into());
        (Role::Headers, Some(SqlType::Array(Box::new(header))))
    } else if parser.eat("HEADER") {
        parser.require_token(&Token::LParen)?;
        let header = parser.string()?;
        parser.require_token(&Token::RParen)?;
        (Role::Header(header), Some(SqlType::Bytes))
    } else {
        (Role::Value, None)
    };
    // The type may be a placeholder, and the statement is then parsed again.
    let is_known = dialect.type_names.borrow().is_empty();
    if let Some(required) = required.filter(|it| is_known && *it != sql_type) {
        return Err(name.error(format!("the column {name} must have the type {required}")));
    }
    Ok(Column {
        name: name.folded(),
        sql_type,
        role,
    })
}

fn declare(
    head: Head,
    kind: Kind,
    columns: Vec<Column>,
    mut with: Properties,
    sql: &str,
) -> Result<Statement> {
    let mut properties = with.topic()?;
    properties.window = with.window()?;
    with.finish("a declaration")?;
    properties.key_format.get_or_insert(Format::Kafka);
    if properties.topic.is_none() || properties.value_format.is_none() {
        return Err(Error::new(format!(
            "the {kind} {} needs WITH (KAFKA_TOPIC='...', VALUE_FORMAT='...')",
            head.name
        )));
    }
    Ok(Statement::Declare(Box::new(Declare {
        sql: sql.to_owned(),
        name: head.name,
        kind,
        if_exists: head.if_exists,
        read_only: head.read_only,
        columns,
        properties,
    })))
}

fn persist(
    parser: &mut Parser,
    dialect: &Ksql,
    head: Head,
    mut with: Properties,
    sql: &str,
) -> Result<Statement> {
    let (into, properties) = match head.kind {
        Some(kind) => (Destination::New(kind), with.topic()?),
        None => {
            let sink = with.sink(&head.name)?;
            (Destination::Sink(sink), TopicProperties::default())
        }
    };
    let sets_on_error = with.has("ON_ERROR");
    let options = with.options()?;
    let (reset, allows_loss) = with.reset()?;
    with.finish(head.kind.map_or("CREATE SINK", |_| "CREATE ... AS SELECT"))?;
    if allows_loss && head.if_exists != IfExists::Replace {
        return Err(Error::new("ALLOW_LOSS needs CREATE OR REPLACE"));
    }
    if reset && head.if_exists != IfExists::Replace {
        return Err(Error::new("RESET needs CREATE OR REPLACE"));
    }
    let mut select = select::parse(parser, dialect)?;
    select.keeps_field_names = matches!(&into, Destination::Sink(it) if it.iceberg.is_some());
    Ok(Statement::Persist(Box::new(Persist {
        sql: sql.to_owned(),
        name: head.name,
        into,
        if_exists: head.if_exists,
        reset,
        allows_loss,
        properties,
        options,
        sets_on_error,
        select,
    })))
}

/// Parses the text after `INSERT`.
pub(super) fn insert(parser: &mut Parser, dialect: &Ksql, sql: &str) -> Result<Statement> {
    parser.require("INTO")?;
    let name = parser.name()?;
    if *parser.token(0) == Token::LParen || parser.is_word(0, "VALUES") {
        return values(parser, name);
    }
    let mut with = Properties::parse(parser)?;
    let id = with.text("QUERY_ID")?.map(|it| it.to_uppercase());
    let sets_on_error = with.has("ON_ERROR");
    let options = with.options()?;
    let (reset, allows_loss) = with.reset()?;
    with.finish("INSERT INTO")?;
    Ok(Statement::Persist(Box::new(Persist {
        sql: sql.to_owned(),
        name,
        into: Destination::Existing(id),
        if_exists: IfExists::Fail,
        reset,
        allows_loss,
        properties: TopicProperties::default(),
        options,
        sets_on_error,
        select: select::parse(parser, dialect)?,
    })))
}

fn values(parser: &mut Parser, name: Name) -> Result<Statement> {
    let columns = match parser.token(0) {
        Token::LParen => parser.list(Tokens::name)?,
        _ => Vec::new(),
    };
    if parser.is_word(0, "SELECT") {
        let message = "INSERT INTO ... SELECT takes no list of columns; name them with AS";
        return Err(Error::spanning(parser.span(), message));
    }
    parser.require("VALUES")?;
    let mut rows = Vec::new();
    while rows.is_empty() || parser.eat_token(&Token::Comma) {
        rows.push(parser.list(|it| Ok(it.parse_expr()?))?);
    }
    Ok(Statement::Insert(Box::new(Insert {
        name,
        columns,
        functions: Default::default(),
        rows,
    })))
}
