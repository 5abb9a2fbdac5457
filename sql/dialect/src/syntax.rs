//! Builds nodes of sqlparser's syntax tree. The dialect's own expressions are custom binary
//! operators in that tree, because DataFusion passes those to a planner with their operands' types.

use datafusion::sql::sqlparser::ast::{
    self, ArrayElemTypeDef, BinaryOperator, DataType, ExactNumberInfo, Expr, FunctionArg,
    FunctionArgExpr, Ident, MapBracketKind, StructBracketKind, TimezoneInfo, Value,
};
use datafusion::sql::sqlparser::tokenizer::Span;

use crate::error::Position;
use crate::name::Name;
use crate::types::SqlType;

/// `left->name`. The right operand is the name as a string.
pub(crate) const FIELD: &str = "->";
/// The same with a quoted name.
pub(crate) const QUOTED_FIELD: &str = "->quoted";
/// `left->*`.
pub(crate) const ALL_FIELDS: &str = "->*";
/// `left[right]`.
pub(crate) const ELEMENT: &str = "[]";
/// `CAST(left AS type)`. The right operand is a null of that type.
pub(crate) const CAST: &str = "cast";
/// `left` is an expression such as `CASE`, `IN` or `REDUCE`, whose operands may need a conversion.
pub(crate) const ADJUST: &str = "adjust";
/// A number. The right operand is its text.
pub(crate) const NUMBER: &str = "number";

/// The columns that stand for `WINDOWSTART` and `WINDOWEND` until the aggregate is planned. The
/// source may have columns with the plain names.
pub(crate) const BOUNDS: [&str; 2] = ["$WINDOWSTART", "$WINDOWEND"];

pub(crate) fn binary(left: Expr, op: BinaryOperator, right: Expr) -> Expr {
    let (left, right) = (Box::new(left), Box::new(right));
    Expr::BinaryOp { left, op, right }
}

pub(crate) fn custom(left: Expr, operator: &str, right: Expr) -> Expr {
    binary(left, BinaryOperator::Custom(operator.to_owned()), right)
}

/// The operands of `expr`, if it has this custom operator.
pub(crate) fn operands<'a>(expr: &'a Expr, operator: &str) -> Option<(&'a Expr, &'a Expr)> {
    match expr {
        Expr::BinaryOp {
            left,
            op: BinaryOperator::Custom(name),
            right,
        } if name == operator => Some((left, right)),
        _ => None,
    }
}

pub(crate) fn field(parent: Expr, name: &Ident) -> Expr {
    let operator = name.quote_style.map_or(FIELD, |_| QUOTED_FIELD);
    custom(parent, operator, string(&name.value, name.span))
}

/// The inverse of [`field`].
pub(crate) fn as_field(expr: &Expr) -> Option<(&Expr, Name)> {
    let quoted = operands(expr, QUOTED_FIELD);
    let (parent, Expr::Value(name)) = quoted.or(operands(expr, FIELD))? else {
        return None;
    };
    let name = Name {
        text: name.value.clone().into_string()?,
        quoted: quoted.is_some(),
        position: Position::of(name.span),
    };
    Some((parent, name))
}

pub(crate) fn null() -> Expr {
    Expr::value(Value::Null)
}

pub(crate) fn string(text: &str, span: Span) -> Expr {
    Expr::Value(Value::SingleQuotedString(text.to_owned()).with_span(span))
}

/// A number that DataFusion reads by itself: a position in `ORDER BY`, or else a `BIGINT`.
pub(crate) fn plain_number<T: ToString>(number: T) -> Expr {
    Expr::value(Value::Number(number.to_string(), false))
}

/// An identifier that DataFusion takes as it is.
pub(crate) fn exact(name: &str) -> Ident {
    Ident::with_quote('"', name)
}

pub(crate) fn call(function: &str, args: Vec<Expr>) -> Expr {
    let args = args.into_iter().map(FunctionArgExpr::Expr);
    Expr::Function(ast::Function {
        name: Ident::new(function).into(),
        uses_odbc_syntax: false,
        parameters: ast::FunctionArguments::None,
        args: ast::FunctionArguments::List(ast::FunctionArgumentList {
            duplicate_treatment: None,
            args: args.map(FunctionArg::Unnamed).collect(),
            clauses: Vec::new(),
        }),
        within_group: Vec::new(),
        filter: None,
        null_treatment: None,
        over: None,
    })
}

pub(crate) fn without_parentheses(mut expr: &Expr) -> &Expr {
    while let Expr::Nested(inner) = expr {
        expr = inner;
    }
    expr
}

pub(crate) fn is_column(expr: &Expr) -> bool {
    let expr = without_parentheses(expr);
    matches!(expr, Expr::Identifier(_) | Expr::CompoundIdentifier(_))
}

/// The name of a stream, table or topic. A topic's name may contain dots without quotes.
pub(crate) fn source_name(name: &ast::ObjectName) -> Name {
    let parts = name.0.iter().filter_map(|it| it.as_ident());
    let parts: Vec<Name> = parts.map(Name::from).collect();
    let texts: Vec<&str> = parts.iter().map(|it| it.text.as_str()).collect();
    Name {
        text: texts.join("."),
        quoted: parts.iter().any(|it| it.quoted),
        position: parts.first().and_then(|it| it.position),
    }
}

pub(crate) fn data_type(sql_type: &SqlType) -> DataType {
    let boxed = |inner| Box::new(data_type(inner));
    match sql_type {
        SqlType::Boolean => DataType::Boolean,
        SqlType::Int => DataType::Int(None),
        SqlType::BigInt => DataType::BigInt(None),
        SqlType::Double => DataType::Double(ExactNumberInfo::None),
        SqlType::Decimal(precision, scale) => DataType::Decimal(
            ExactNumberInfo::PrecisionAndScale((*precision).into(), (*scale).into()),
        ),
        SqlType::String => DataType::String(None),
        SqlType::Bytes => DataType::Bytes(None),
        SqlType::Date => DataType::Date,
        SqlType::Time => DataType::Time(None, TimezoneInfo::None),
        SqlType::Timestamp => DataType::Timestamp(None, TimezoneInfo::None),
        SqlType::Array(element) => DataType::Array(ArrayElemTypeDef::AngleBracket(boxed(element))),
        SqlType::Map(key, value) => {
            DataType::Map(boxed(key), boxed(value), MapBracketKind::AngleBrackets)
        }
        SqlType::Struct(fields) => {
            let fields = fields.iter().map(|(name, sql_type)| ast::StructField {
                field_name: Some(exact(name)),
                field_type: data_type(sql_type),
                options: None,
            });
            DataType::Struct(fields.collect(), StructBracketKind::AngleBrackets)
        }
    }
}

/// The `ON` of an inner or outer join.
pub(crate) fn join_condition(join: &ast::JoinOperator) -> Option<&Expr> {
    use ast::JoinOperator::{FullOuter, Inner, Join, Left, LeftOuter, Right, RightOuter};
    let (Join(it) | Inner(it) | Left(it) | LeftOuter(it) | Right(it) | RightOuter(it)
    | FullOuter(it)) = join
    else {
        return None;
    };
    match it {
        ast::JoinConstraint::On(condition) => Some(condition),
        _ => None,
    }
}
