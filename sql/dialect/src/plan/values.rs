//! Evaluates `INSERT INTO ... VALUES`.

use std::sync::Arc;

use datafusion::arrow::array::{RecordBatch, RecordBatchOptions};
use datafusion::arrow::datatypes::Schema;
use datafusion::common::{DFSchema, ScalarValue};
use datafusion::logical_expr::{Expr, ExprSchemable, LogicalPlanBuilder, cast};
use datafusion::sql::sqlparser::ast::{self, Spanned};

use super::context::Context;
use super::output::check_assignable;
use crate::error::{Error, Position, Result};
use crate::name::Name;
use crate::relation::{Column, Kind, ROW_TIME, Relation, Role, TOMBSTONE};
use crate::session::physical_expr;
use crate::statement::Insert;
use crate::types::SqlType;
use crate::{bind, literal};

pub(super) fn rows(
    context: &Context,
    statement: &Insert,
    target: &Relation,
    now_ms: i64,
) -> Result<RecordBatch> {
    let columns = columns(statement, target)?;
    let mut values: Vec<Vec<ScalarValue>> = vec![Vec::new(); columns.len()];
    for row in &statement.rows {
        let position = Position::of(row[0].span()).or(statement.name.position);
        if row.len() != columns.len() {
            let names: Vec<&str> = columns.iter().map(|it| it.name.as_str()).collect();
            let (names, count) = (names.join(", "), row.len());
            let message = format!("the row has {count} values, but it needs one each for {names}");
            return Err(Error::new(message).at(position));
        }
        for ((expr, column), values) in row.iter().zip(&columns).zip(&mut values) {
            let position = Position::of(expr.span()).or(position);
            let value = evaluate(context, expr, column).map_err(|it| it.at(position))?;
            let is_primary_key = target.kind == Kind::Table && column.role == Role::Key;
            if value.is_null() && (is_primary_key || column.name == ROW_TIME) {
                return Err(Error::new(format!("{} cannot be NULL", column.name)).at(position));
            }
            values.push(value);
        }
    }
    let (schema, count) = (target.schema(), statement.rows.len());
    let arrays = schema.fields().iter().map(|field| {
        if let Some(index) = columns.iter().position(|it| it.name == *field.name()) {
            return ScalarValue::iter_to_array(std::mem::take(&mut values[index]));
        }
        let default = match field.name().as_str() {
            ROW_TIME => now_ms.into(),
            TOMBSTONE => false.into(),
            _ => ScalarValue::try_from(field.data_type())?,
        };
        default.to_array_of_size(count)
    });
    let arrays = arrays.collect::<datafusion::common::Result<_>>()?;
    RecordBatch::try_new(schema, arrays).map_err(|it| Error::new(it.to_string()))
}

/// The columns that the values are for.
fn columns(statement: &Insert, target: &Relation) -> Result<Vec<Column>> {
    let table = &target.name;
    if target.window.is_some() {
        let message = format!("INSERT is not supported on {table}, which has windowed keys");
        return Err(statement.name.error(message));
    }
    let writable = target.columns.iter().cloned();
    let mut writable: Vec<Column> = writable
        .filter(|it| matches!(it.role, Role::Key | Role::Value))
        .collect();
    if statement.columns.is_empty() {
        return Ok(writable);
    }
    writable.push(Column {
        name: ROW_TIME.to_owned(),
        sql_type: SqlType::BigInt,
        role: Role::Value,
    });
    let mut columns: Vec<Column> = Vec::new();
    for name in &statement.columns {
        let missing = || name.error(format!("{table} has no key or value column {name}"));
        let column = name.find(&writable, |it| &it.name).ok_or_else(missing)?;
        if columns.contains(column) {
            return Err(name.error(format!("the column {name} appears twice")));
        }
        columns.push(column.clone());
    }
    let omitted = target.keys().find(|it| !columns.contains(it));
    if let Some(key) = omitted.filter(|_| target.kind == Kind::Table) {
        let message = format!("a row of {table} needs its primary key {}", key.name);
        return Err(statement.name.error(message));
    }
    Ok(columns)
}

fn evaluate(context: &Context, expr: &ast::Expr, column: &Column) -> Result<ScalarValue> {
    let mut expr = expr.clone();
    respell(&mut expr, &column.sql_type);
    bind::constant(context.state, &mut expr)?;
    let no_columns = DFSchema::empty();
    let expr = context.expr(&expr, &no_columns)?.expr;
    check_assignable(&expr.get_type(&no_columns)?, column)?;
    let wanted = column.sql_type.to_arrow();
    if let Expr::Literal(value, _) = &expr {
        return Ok(match (value.try_as_str().flatten(), &column.sql_type) {
            (Some(text), SqlType::Timestamp) => {
                ScalarValue::TimestampMicrosecond(Some(literal::timestamp_micros(text)?), None)
            }
            _ => value.cast_to(&wanted)?,
        });
    }
    let plan = LogicalPlanBuilder::empty(true).project([cast(expr, wanted)])?;
    let analyzed = context.analyze(plan.build()?)?.expressions();
    let compiled = physical_expr(context.state, &analyzed[0], &no_columns)?;
    let one_row = RecordBatchOptions::new().with_row_count(Some(1));
    let input = RecordBatch::try_new_with_options(Arc::new(Schema::empty()), Vec::new(), &one_row);
    let input = input.map_err(|it| Error::new(it.to_string()))?;
    let result = compiled.evaluate(&input)?.into_array(1)?;
    Ok(ScalarValue::try_from_array(&result, 0)?)
}

/// Gives the fields of `STRUCT(...)` the spelling of the column's type.
fn respell(expr: &mut ast::Expr, wanted: &SqlType) {
    match (expr, wanted) {
        (ast::Expr::Array(array), SqlType::Array(element)) => {
            array.elem.iter_mut().for_each(|it| respell(it, element));
        }
        (ast::Expr::Map(map), SqlType::Map(_, value)) => {
            map.entries
                .iter_mut()
                .for_each(|it| respell(&mut it.value, value));
        }
        (ast::Expr::Dictionary(fields), SqlType::Struct(wanted)) => {
            for field in fields {
                if let Some((name, wanted)) = Name::from(&field.key).find(wanted, |it| &it.0) {
                    field.key.value.clone_from(name);
                    respell(&mut field.value, wanted);
                }
            }
        }
        _ => {}
    }
}
