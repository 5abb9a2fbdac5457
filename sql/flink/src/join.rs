//! Translates joins. A join of a stream needs Flink's form that bounds its state by event time.

use datafusion::common::JoinType;
use datafusion::logical_expr::{Expr, Join};
use ottla_sql_dialect::{JoinKind, Result, Source, Within};

use crate::expression::Scope;
use crate::select::{Select, Time};
use crate::syntax::{cast, interval, name, untranslatable};
use crate::table::Table;

/// Both sides are bare. `continuous` is the right side of a continuous query's join.
pub(crate) fn join(
    left: Select,
    right: Select,
    node: &Join,
    continuous: Option<(&Source, &Table)>,
) -> Result<Select> {
    let keyword = match node.join_type {
        JoinType::Inner => "JOIN",
        JoinType::Left => "LEFT JOIN",
        JoinType::Right => "RIGHT JOIN",
        JoinType::Full => "FULL JOIN",
        other => return Err(untranslatable(format!("a join of the type {other}"))),
    };
    let columns = [&left.columns[..], &right.columns].concat();
    let scope = Scope {
        schema: &node.schema,
        columns: &columns,
    };
    let pairs = node
        .on
        .iter()
        .map(|it| Ok((scope.sql(&it.0)?, scope.sql(&it.1)?)));
    let pairs = pairs.collect::<Result<Vec<_>>>()?;
    let mut on: Vec<String> = pairs
        .iter()
        .map(|it| format!("{} = {}", it.0, it.1))
        .collect();
    on.extend(node.filter.as_ref().map(|it| scope.sql(it)).transpose()?);
    let (mut joined, mut time) = (right.from, None);
    match (
        continuous,
        continuous.and_then(|it| it.0.join),
        left.time,
        right.time,
    ) {
        (Some((source, table)), Some(JoinKind::StreamTable), Some(Time::Attribute(own)), _) => {
            let (table_name, alias) = (name(&source.relation.name), name(&source.alias));
            joined = format!("{table_name} FOR SYSTEM_TIME AS OF {own} AS {alias}");
            on.extend(stored_key(table, node, &alias, &pairs)?);
            time = Some(Time::Attribute(own));
        }
        (_, Some(JoinKind::StreamStream(within)), Some(Time::Attribute(own)), Some(other)) => {
            on.push(between(&own, other.sql(), within)?);
            let [own, other] = [&own, other.sql()].map(|it| format!("CAST({it} AS TIMESTAMP(3))"));
            time = Some(Time::Computed(format!(
                "COALESCE(GREATEST({own}, {other}), {own}, {other})"
            )));
        }
        (_, None | Some(JoinKind::TableTable | JoinKind::ForeignKey), ..) => {}
        _ => {
            return Err(untranslatable(
                "a join after a join of two streams; write the first join to a stream of its own",
            ));
        }
    }
    let on = if on.is_empty() {
        "TRUE".to_owned()
    } else {
        on.join(" AND ")
    };
    let from = format!("{}\n{keyword} {joined} ON {on}", left.from);
    Ok(Select {
        columns,
        from,
        is_join: true,
        time,
        ..Select::default()
    })
}

fn is_column(expr: &Expr) -> bool {
    match expr {
        Expr::Cast(cast) => is_column(&cast.expr),
        other => matches!(other, Expr::Column(_)),
    }
}

fn between(left: &str, right: &str, within: Within) -> Result<String> {
    let (before, after) = (interval(within.before_ms)?, interval(within.after_ms)?);
    Ok(format!(
        "{right} BETWEEN {left} - {before} AND {left} + {after}"
    ))
}

/// A temporal join must compare the table's primary key itself, and not a conversion of it.
fn stored_key(
    table: &Table,
    node: &Join,
    alias: &str,
    pairs: &[(String, String)],
) -> Result<Vec<String>> {
    if !node.on.iter().all(|it| is_column(&it.1)) {
        return Err(untranslatable(
            "a join of a stream with the fields of a table's key; compare the key itself",
        ));
    }
    let keys = table
        .key()?
        .into_iter()
        .zip(table.relation.keys())
        .zip(pairs);
    let conditions = keys.filter_map(|((field, column), (left, right))| {
        let stored = format!("{alias}.{}", name(&field.name));
        let wanted = field.write(&cast(left, &column.sql_type));
        (*right != stored).then(|| format!("{wanted} = {stored}"))
    });
    Ok(conditions.collect())
}
