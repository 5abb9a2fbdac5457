//! Teaches sqlparser ksqlDB's expressions: `->`, `STRUCT(a := 1)`, `MAP('a' := 1)`, lambdas and
//! the types in casts.

use std::cell::RefCell;

use datafusion::sql::sqlparser::ast::{self, CastKind, Expr, Ident};
use datafusion::sql::sqlparser::dialect::{Dialect, Precedence};
use datafusion::sql::sqlparser::parser::{Parser, ParserError};
use datafusion::sql::sqlparser::tokenizer::{Span, Token, TokenWithSpan};

use super::sql_type;
use super::tokens::Tokens;
use crate::error::Result;
use crate::limits::MAX_DEPTH;
use crate::name::Name;
use crate::syntax;
use crate::types::SqlType;

type Parsed = std::result::Result<Expr, ParserError>;

#[derive(Debug, Default)]
pub(super) struct Ksql {
    /// Whether the unquoted names of new fields become upper case.
    pub(super) folds: bool,
    /// The names that can only be types of the catalog.
    pub(super) type_names: RefCell<Vec<(Name, Span)>>,
}

impl Ksql {
    pub(super) fn parser(&self, tokens: Vec<TokenWithSpan>) -> Parser<'_> {
        let parser = Parser::new(self).with_recursion_limit(2 * MAX_DEPTH);
        parser.with_tokens_with_locations(tokens)
    }

    /// Parses a type. The name of a type of the catalog is recorded, and gives a placeholder.
    pub(super) fn sql_type(&self, parser: &mut Parser) -> Result<SqlType> {
        sql_type::parse(parser, self.folds, &mut self.type_names.borrow_mut())
    }

    fn cast(&self, parser: &mut Parser, kind: CastKind) -> Result<Expr> {
        parser.skip();
        parser.require_token(&Token::LParen)?;
        let operand = parser.parse_expr()?;
        parser.require("AS")?;
        let cast = self.cast_to_type(parser, operand, kind)?;
        parser.require_token(&Token::RParen)?;
        Ok(cast)
    }

    fn cast_to_type(&self, parser: &mut Parser, operand: Expr, kind: CastKind) -> Result<Expr> {
        let target = Expr::Cast {
            kind,
            expr: Box::new(syntax::null()),
            data_type: syntax::data_type(&self.sql_type(parser)?),
            format: None,
        };
        Ok(syntax::custom(operand, syntax::CAST, target))
    }

    fn structure(&self, parser: &mut Parser) -> Result<Expr> {
        parser.skip();
        let mut names = Vec::new();
        let fields = parser.list(|parser| {
            let span = parser.span();
            let name = parser.name()?;
            let value = name.spelled(self.folds);
            if names.contains(&value) {
                return Err(name.error(format!("the STRUCT has two fields named {value}")));
            }
            names.push(value.clone());
            parser.require_token(&Token::Assignment)?;
            let quote_style = name.quoted.then_some('`');
            Ok(ast::DictionaryField {
                key: Ident {
                    value,
                    quote_style,
                    span,
                },
                value: Box::new(parser.parse_expr()?),
            })
        })?;
        Ok(Expr::Dictionary(fields))
    }
}

fn map(parser: &mut Parser) -> Result<Expr> {
    parser.skip();
    let entries = parser.list(|parser| {
        let key = Box::new(parser.parse_expr()?);
        parser.require_token(&Token::Assignment)?;
        let value = Box::new(parser.parse_expr()?);
        Ok(ast::MapEntry { key, value })
    })?;
    Ok(Expr::Map(ast::Map { entries }))
}

/// Checks for `x =>` and for `(x, y) =>`.
fn is_lambda(parser: &Parser) -> bool {
    let is_name = |n| matches!(parser.token(n), Token::Word(_));
    if *parser.token(0) != Token::LParen {
        return is_name(0) && *parser.token(1) == Token::RArrow;
    }
    // No function passes more than three arguments to a lambda.
    let mut names = [1, 3, 5].into_iter().take_while(|n| is_name(*n));
    let last = names.find(|n| *parser.token(n + 1) != Token::Comma);
    last.is_some_and(|n| {
        *parser.token(n + 1) == Token::RParen && *parser.token(n + 2) == Token::RArrow
    })
}

fn lambda(parser: &mut Parser) -> Result<Expr> {
    let parameter = |parser: &mut Parser| {
        Ok(ast::LambdaFunctionParameter {
            name: parser.parse_identifier()?,
            data_type: None,
        })
    };
    let parameters = match parser.token(0) {
        Token::LParen => parser.list(parameter)?,
        _ => vec![parameter(parser)?],
    };
    parser.require_token(&Token::RArrow)?;
    Ok(Expr::Lambda(ast::LambdaFunction {
        params: ast::OneOrManyWithParens::Many(parameters),
        body: Box::new(parser.parse_expr()?),
        syntax: ast::LambdaSyntax::Arrow,
    }))
}

fn field(parser: &mut Parser, parent: Expr) -> Result<Expr> {
    let span = parser.span();
    if parser.eat_token(&Token::Mul) {
        let star = syntax::string("*", span);
        return Ok(syntax::custom(parent, syntax::ALL_FIELDS, star));
    }
    if !matches!(parser.token(0), Token::Word(_)) {
        return Err(parser.unexpected("the name of a field"));
    }
    let field = syntax::field(parent, &parser.parse_identifier()?);
    Ok(parser.parse_compound_expr(field, Vec::new())?)
}

impl Dialect for Ksql {
    fn is_identifier_start(&self, character: char) -> bool {
        character.is_alphabetic() || character == '_'
    }

    fn is_identifier_part(&self, character: char) -> bool {
        character.is_alphanumeric() || character == '_' || character == '@'
    }

    fn parse_prefix(&self, parser: &mut Parser) -> Option<Parsed> {
        let is_call = |name| parser.is_word(0, name) && *parser.token(1) == Token::LParen;
        let expr = if is_call("CAST") {
            self.cast(parser, CastKind::Cast)
        } else if is_call("TRY_CAST") {
            self.cast(parser, CastKind::TryCast)
        } else if is_call("STRUCT") {
            self.structure(parser)
        } else if is_call("MAP") {
            map(parser)
        } else if is_lambda(parser) {
            lambda(parser)
        } else {
            return None;
        };
        Some(expr.map_err(Into::into))
    }

    fn get_next_precedence(&self, parser: &Parser) -> Option<std::result::Result<u8, ParserError>> {
        match parser.token(0) {
            Token::Arrow => Some(Ok(self.prec_value(Precedence::Period))),
            Token::StringConcat => Some(Ok(self.prec_value(Precedence::PlusMinus) - 1)),
            Token::Assignment => Some(Ok(self.prec_unknown())),
            _ => None,
        }
    }

    fn parse_infix(&self, parser: &mut Parser, left: &Expr, _precedence: u8) -> Option<Parsed> {
        let expr = if parser.eat_token(&Token::Arrow) {
            field(parser, left.clone())
        } else if parser.eat_token(&Token::DoubleColon) {
            self.cast_to_type(parser, left.clone(), CastKind::Cast)
        } else {
            return None;
        };
        Some(expr.map_err(Into::into))
    }

    fn supports_named_fn_args_with_rarrow_operator(&self) -> bool {
        false
    }

    fn supports_filter_during_aggregation(&self) -> bool {
        true
    }

    fn supports_group_by_expr(&self) -> bool {
        true
    }

    fn supports_window_function_null_treatment_arg(&self) -> bool {
        true
    }
}
