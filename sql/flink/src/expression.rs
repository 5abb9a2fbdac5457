//! Translates expressions. Each result is an atom or has parentheses, so precedence never matters.

use datafusion::arrow::datatypes::{DataType, TimeUnit};
use datafusion::common::{DFSchema, ScalarValue};
use datafusion::logical_expr::expr::{AggregateFunction, ScalarFunction};
use datafusion::logical_expr::{Case, Expr, ExprSchemable, Like, Operator};
use ottla_sql_dialect::functions::{Form, cast_keyword, checked_operator};
use ottla_sql_dialect::{Result, SqlType, UserCall};

use crate::functions::{self, Argument};
use crate::syntax::{self, sql_type, type_name, untranslatable};

/// Some translations repeat an argument, so nested calls can grow exponentially.
const MAX_EXPRESSION_BYTES: usize = 256 << 10;

/// The columns that expressions can refer to.
pub(crate) struct Scope<'a> {
    pub(crate) schema: &'a DFSchema,
    /// The SQL for each field of the schema.
    pub(crate) columns: &'a [Result<String>],
}

impl Scope<'_> {
    pub(crate) fn sql(&self, expr: &Expr) -> Result<String> {
        let suffixed = |operand: &Expr, suffix| Ok(format!("({} {suffix})", self.sql(operand)?));
        let not = |negated: bool| if negated { "NOT " } else { "" };
        let sql = match expr {
            Expr::Alias(alias) => self.sql(&alias.expr),
            Expr::Column(column) => self.columns[self.schema.index_of_column(column)?].clone(),
            Expr::Literal(value, _) => syntax::literal(value),
            Expr::BinaryExpr(it) => self.binary(&it.left, it.op, &it.right),
            Expr::Like(like) => self.like(like),
            Expr::Not(operand) => Ok(format!("(NOT {})", self.sql(operand)?)),
            Expr::Negative(operand) => Ok(format!("(- {})", self.sql(operand)?)),
            Expr::IsNull(it) | Expr::IsUnknown(it) => suffixed(it, "IS NULL"),
            Expr::IsNotNull(it) | Expr::IsNotUnknown(it) => suffixed(it, "IS NOT NULL"),
            Expr::IsTrue(it) => suffixed(it, "IS TRUE"),
            Expr::IsFalse(it) => suffixed(it, "IS FALSE"),
            Expr::IsNotTrue(it) => suffixed(it, "IS NOT TRUE"),
            Expr::IsNotFalse(it) => suffixed(it, "IS NOT FALSE"),
            Expr::Between(it) => {
                let (value, low, high) =
                    (self.sql(&it.expr)?, self.sql(&it.low)?, self.sql(&it.high)?);
                Ok(format!(
                    "({value} {}BETWEEN {low} AND {high})",
                    not(it.negated)
                ))
            }
            Expr::InList(it) => {
                let list = self.all(&it.list)?.join(", ");
                Ok(format!(
                    "({} {}IN ({list}))",
                    self.sql(&it.expr)?,
                    not(it.negated)
                ))
            }
            Expr::Case(case) => self.case(case),
            Expr::Cast(it) => self.cast("CAST", &it.expr, it.field.data_type()),
            Expr::TryCast(it) => self.cast("TRY_CAST", &it.expr, it.field.data_type()),
            Expr::ScalarFunction(call) => self.scalar(call, &expr.get_type(self.schema)?),
            Expr::AggregateFunction(call) => self.aggregate(call),
            Expr::HigherOrderFunction(it) if it.name() == "try" => {
                Err(untranslatable("TRY, which Flink lacks; use TRY_CAST"))
            }
            Expr::HigherOrderFunction(_) => Err(untranslatable("a lambda, which Flink lacks")),
            Expr::Exists(_) | Expr::InSubquery(_) | Expr::ScalarSubquery(_) => {
                Err(untranslatable("a subquery in an expression; use a join"))
            }
            other => Err(untranslatable(format!(
                "the expression {}",
                other.human_display()
            ))),
        }?;
        if sql.len() > MAX_EXPRESSION_BYTES {
            return Err(untranslatable("an expression that would exceed 256 KiB"));
        }
        Ok(sql)
    }

    pub(crate) fn all(&self, exprs: &[Expr]) -> Result<Vec<String>> {
        exprs.iter().map(|it| self.sql(it)).collect()
    }

    fn binary(&self, left: &Expr, operator: Operator, right: &Expr) -> Result<String> {
        use Operator::*;
        // Flink widens an INT literal to the other operand's BIGINT by itself.
        let plain = |own: &Expr, other: &Expr| match own {
            Expr::Cast(it)
                if *it.field.data_type() == DataType::Int64
                    && matches!(it.expr.as_literal(), Some(ScalarValue::Int32(_)))
                    && other.any_column_refs() =>
            {
                self.sql(&it.expr)
            }
            _ => self.sql(own),
        };
        let is_exact = !left.get_type(self.schema)?.is_floating();
        let (left, right) = (plain(left, right)?, plain(right, left)?);
        match operator {
            NotEq => Ok(format!("({left} <> {right})")),
            Modulo if is_exact => Ok(format!("MOD({left}, {right})")),
            Eq | Lt | LtEq | Gt | GtEq | Plus | Minus | Multiply | Divide | And | Or
            | StringConcat | IsDistinctFrom | IsNotDistinctFrom => {
                Ok(format!("({left} {operator} {right})"))
            }
            _ => Err(untranslatable(format!(
                "the operator {operator} on these operands"
            ))),
        }
    }

    fn like(&self, like: &Like) -> Result<String> {
        let (mut text, mut pattern) = (self.sql(&like.expr)?, self.sql(&like.pattern)?);
        let escape = like.escape_char.unwrap_or('\\');
        let has_escape = like.pattern.as_literal().is_none() || pattern.contains(escape);
        let escape = has_escape.then(|| format!(" ESCAPE {}", syntax::string(&escape.to_string())));
        if like.case_insensitive {
            (text, pattern) = (format!("LOWER({text})"), format!("LOWER({pattern})"));
        }
        let not = if like.negated { "NOT " } else { "" };
        Ok(format!(
            "({text} {not}LIKE {pattern}{})",
            escape.unwrap_or_default()
        ))
    }

    fn case(&self, case: &Case) -> Result<String> {
        let mut sql = "CASE".to_owned();
        if let Some(operand) = &case.expr {
            sql += &format!(" {}", self.sql(operand)?);
        }
        for (when, then) in &case.when_then_expr {
            sql += &format!(" WHEN {} THEN {}", self.sql(when)?, self.sql(then)?);
        }
        if let Some(otherwise) = &case.else_expr {
            sql += &format!(" ELSE {}", self.sql(otherwise)?);
        }
        Ok(sql + " END")
    }

    fn cast(&self, keyword: &str, operand: &Expr, to: &DataType) -> Result<String> {
        let (sql, from) = (self.sql(operand)?, operand.get_type(self.schema)?);
        let target = sql_type(to)?;
        if from.is_null() {
            return Ok(syntax::cast("NULL", &target));
        }
        let is_timestamp_ms = matches!(from, DataType::Timestamp(TimeUnit::Millisecond, _));
        match (sql_type(&from)?, &target) {
            (source, _) if source == target => Ok(sql),
            (SqlType::Timestamp, SqlType::BigInt) if is_timestamp_ms => Ok(syntax::to_millis(&sql)),
            (SqlType::String, SqlType::Timestamp) => {
                Ok(syntax::from_iso(&sql).replacen("CAST", keyword, 1))
            }
            (SqlType::String, SqlType::Boolean) => Ok(format!(
                "(LOWER({sql}) IN ('t', 'tr', 'tru', 'true', 'y', 'ye', 'yes'))"
            )),
            (SqlType::Boolean, SqlType::String) => Ok(format!("LOWER(CAST({sql} AS STRING))")),
            // Flink prints these values in another way, and casts a struct by position.
            (
                source
                @ (SqlType::Timestamp | SqlType::Time | SqlType::Array(_) | SqlType::Map(..)),
                SqlType::String,
            ) => Err(untranslatable(format!("CAST from {source} to {target}"))),
            (source, _) if field_names(&source) != field_names(&target) => {
                Err(untranslatable(format!("CAST from {source} to {target}")))
            }
            _ => Ok(format!("{keyword}({sql} AS {})", type_name(&target))),
        }
    }

    fn arguments<'a>(&self, exprs: &'a [Expr]) -> Result<Vec<Argument<'a>>> {
        let argument = |expr| {
            Ok(Argument {
                expr,
                sql: self.sql(expr)?,
                data_type: expr.get_type(self.schema)?,
            })
        };
        exprs.iter().map(argument).collect()
    }

    /// Copies the body of a SQL function, with the arguments in the place of its parameters.
    fn inline(&self, function: &UserCall, call: &ScalarFunction) -> Result<String> {
        let name = call.name();
        let Some((body, schema)) = function.sql_body() else {
            return Err(untranslatable(format!("the Python function {name}")));
        };
        if call.args.iter().any(Expr::is_volatile) {
            let what = format!("a call of {name} with a random argument, which Flink would repeat");
            return Err(untranslatable(what));
        }
        let columns: Vec<_> = call.args.iter().map(|it| self.sql(it)).collect();
        let columns = &columns;
        Scope { schema, columns }.sql(body)
    }

    fn scalar(&self, call: &ScalarFunction, result: &DataType) -> Result<String> {
        if let Some(function) = UserCall::of(&call.func) {
            return self.inline(function, call);
        }
        match (checked_operator(&call.func), &call.args[..]) {
            (_, [value]) if Form::of(&call.func).is_some() => self.sql(value),
            (_, [value]) if let Some(keyword) = cast_keyword(&call.func) => {
                self.cast(keyword, value, result)
            }
            (Some(operator), [left, right]) => self.binary(left, operator, right),
            // This is how the dialect plans `map[key]` for a computed key.
            (_, [Expr::ScalarFunction(inner), _])
                if (call.name(), inner.name()) == ("array_element", "map_extract") =>
            {
                functions::scalar("get_field", &self.arguments(&inner.args)?, result)
            }
            _ => functions::scalar(call.name(), &self.arguments(&call.args)?, result),
        }
    }

    fn aggregate(&self, call: &AggregateFunction) -> Result<String> {
        let parameters = &call.params;
        if !parameters.order_by.is_empty() {
            return Err(untranslatable("ORDER BY in an aggregate"));
        }
        let filter = parameters
            .filter
            .as_ref()
            .map(|it| self.sql(it))
            .transpose()?;
        let filter = filter
            .map(|it| format!(" FILTER (WHERE {it})"))
            .unwrap_or_default();
        let arguments = self.arguments(&parameters.args)?;
        functions::aggregate(call.func.name(), &arguments, parameters.distinct, &filter)
    }
}

fn field_names(sql_type: &SqlType) -> Vec<&str> {
    match sql_type {
        SqlType::Array(inner) | SqlType::Map(_, inner) => field_names(inner),
        SqlType::Struct(fields) => {
            let names = fields
                .iter()
                .flat_map(|it| [vec![it.0.as_str()], field_names(&it.1)]);
            names.flatten().collect()
        }
        _ => Vec::new(),
    }
}
