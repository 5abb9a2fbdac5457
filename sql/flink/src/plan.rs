//! Translates the nodes of a logical plan into a `SELECT`.

use std::collections::HashSet;

use datafusion::arrow::datatypes::DataType;
use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::logical_expr::{
    Distinct, Expr, Join, Limit, LogicalPlan, Sort, SubqueryAlias, TableScan, Union, Unnest,
};
use ottla_sql_dialect::{Result, StreamingPlan};

use crate::select::{Select, Time, field_names};
use crate::syntax::{cast, name, sql_type, untranslatable};
use crate::table::Table;
use crate::{aggregate, join};

pub(crate) struct Walker<'a> {
    tables: &'a [Table<'a>],
    /// `None` for an ad-hoc query.
    continuous: Option<&'a StreamingPlan>,
    /// The names of the columns that the plan refers to. Subqueries select no others.
    used: HashSet<String>,
    joins: usize,
    aliases: usize,
}

impl<'a> Walker<'a> {
    pub(crate) fn translate(
        plan: &LogicalPlan,
        tables: &'a [Table<'a>],
        continuous: Option<&'a StreamingPlan>,
    ) -> Result<Select> {
        let mut used = HashSet::from_iter(field_names(plan.schema()));
        plan.apply(|node| {
            node.apply_expressions(|expr| {
                used.extend(expr.column_refs().iter().map(|it| it.name.clone()));
                Ok(TreeNodeRecursion::Continue)
            })
        })?;
        Walker {
            tables,
            continuous,
            used,
            joins: 0,
            aliases: 0,
        }
        .select(plan)
    }

    fn select(&mut self, plan: &LogicalPlan) -> Result<Select> {
        match plan {
            LogicalPlan::TableScan(scan) => self.scan(scan, scan.table_name.table()),
            LogicalPlan::SubqueryAlias(SubqueryAlias { input, alias, .. }) => match &**input {
                LogicalPlan::TableScan(scan) => self.scan(scan, alias.table()),
                _ => Ok(self.select(input)?.nested(input.schema(), alias.table())),
            },
            LogicalPlan::EmptyRelation(it) if it.produce_one_row => Ok(Select::default()),
            LogicalPlan::Projection(node) => {
                let input = self.input(&node.input, |it| !it.is_distinct)?;
                let scope = input.scope(node.input.schema());
                // The projection below EXPLODE repeats all columns, so an error may not matter.
                let columns = node.expr.iter().map(|it| scope.sql(it)).collect();
                Ok(Select {
                    columns,
                    is_computed: true,
                    ..input
                })
            }
            LogicalPlan::Filter(node) => {
                let mut input = self.input(&node.input, |it| !it.is_closed())?;
                let condition = input.scope(node.input.schema()).sql(&node.predicate)?;
                match input.group_by {
                    Some(_) => input.having.push(condition),
                    None => input.filters.push(condition),
                }
                Ok(input)
            }
            LogicalPlan::Aggregate(node) => {
                let input =
                    self.input(&node.input, |it| !it.is_closed() && it.group_by.is_none())?;
                match self.continuous.and_then(|it| Some((it.window?, it))) {
                    Some(_) if matches!(*node.input, LogicalPlan::Unnest(_)) => {
                        Err(untranslatable(
                            "a window over EXPLODE; write the exploded rows to a stream of their own",
                        ))
                    }
                    Some((window, plan)) => aggregate::windowed(input, node, window, plan),
                    None => aggregate::plain(input, node),
                }
            }
            LogicalPlan::Distinct(Distinct::All(input)) => {
                let input = self.input(input, |it| !it.is_closed())?;
                input
                    .columns
                    .iter()
                    .try_for_each(|it| it.clone().map(drop))?;
                Ok(Select {
                    is_distinct: true,
                    ..input
                })
            }
            LogicalPlan::Join(node) => self.join(node),
            LogicalPlan::Unnest(node) => self.unnest(node),
            LogicalPlan::Sort(node) => self.sort(node),
            LogicalPlan::Limit(node) => self.limit(node),
            LogicalPlan::Union(node) => self.union(node),
            LogicalPlan::Window(_) => Err(untranslatable("a function with OVER")),
            other => Err(untranslatable(format!("the operator {}", other.display()))),
        }
    }

    /// Translates a node's input, as a subquery unless the node `can_extend` it.
    fn input(&mut self, plan: &LogicalPlan, can_extend: fn(&Select) -> bool) -> Result<Select> {
        let select = self.select(plan)?;
        Ok(if can_extend(&select) {
            select
        } else {
            select.nested(plan.schema(), &self.alias())
        })
    }

    fn alias(&mut self) -> String {
        self.aliases += 1;
        format!("$rows{}", self.aliases)
    }

    fn table(&self, name: &str) -> Result<&'a Table<'a>> {
        let table = self.tables.iter().find(|it| it.relation.name == name);
        table.ok_or_else(|| untranslatable(format!("the source {name}")))
    }

    fn scan(&self, scan: &TableScan, alias: &str) -> Result<Select> {
        let table = self.table(scan.table_name.table())?;
        let (own, alias) = (name(&table.relation.name), name(alias));
        let prefix = format!("{alias}.");
        let columns = table
            .columns(&prefix)
            .into_iter()
            .zip(field_names(&scan.projected_schema));
        let columns = columns.map(|(sql, name)| match self.used.contains(&name) {
            true => sql,
            false => Err(untranslatable(name)),
        });
        Ok(Select {
            columns: columns.collect(),
            from: if own == alias {
                own
            } else {
                format!("{own} AS {alias}")
            },
            time: Some(Time::Attribute(table.time(&prefix))),
            ..Select::default()
        })
    }

    fn join(&mut self, node: &Join) -> Result<Select> {
        let left = self.input(&node.left, Select::is_bare)?;
        let right = self.input(&node.right, |it| it.is_bare() && !it.is_join)?;
        self.joins += 1;
        let source = self.continuous.map(|it| &it.sources[self.joins]);
        let table = source.map(|it| self.table(&it.relation.name)).transpose()?;
        join::join(left, right, node, source.zip(table))
    }

    fn unnest(&mut self, node: &Unnest) -> Result<Select> {
        let ([(index, _)], []) = (&node.list_type_columns[..], &node.struct_type_columns[..])
        else {
            return Err(untranslatable(
                "EXPLODE of several arrays, which Flink does not zip",
            ));
        };
        let mut input = self.input(&node.input, |it| {
            !it.is_closed() && it.group_by.is_none() && !it.from.is_empty()
        })?;
        let (array, alias) = (input.columns[*index].clone()?, name(&self.alias()));
        // Flink makes a column of each field of a struct.
        let (names, element) = match node.schema.field(*index).data_type() {
            element @ DataType::Struct(fields) => {
                let names: Vec<_> = fields.iter().map(|it| name(it.name())).collect();
                let values: Vec<_> = names.iter().map(|it| format!("{alias}.{it}")).collect();
                (
                    names,
                    cast(&format!("ROW({})", values.join(", ")), &sql_type(element)?),
                )
            }
            _ => (vec![name("element")], format!("{alias}.`element`")),
        };
        input.from += &format!(
            "\nCROSS JOIN UNNEST({array}) AS {alias} ({})",
            names.join(", ")
        );
        input.columns[*index] = Ok(element);
        Ok(input)
    }

    fn sort(&mut self, node: &Sort) -> Result<Select> {
        let mut input = self.input(&node.input, |it| it.limit.is_none())?;
        let scope = input.scope(node.input.schema());
        let keys = node.expr.iter().map(|key| {
            let direction = if key.asc { "ASC" } else { "DESC" };
            let nulls = if key.nulls_first { "FIRST" } else { "LAST" };
            Ok(format!(
                "{} {direction} NULLS {nulls}",
                scope.sql(&key.expr)?
            ))
        });
        input.order_by = keys.collect::<Result<_>>()?;
        Ok(input)
    }

    fn limit(&mut self, node: &Limit) -> Result<Select> {
        let input = self.input(&node.input, |it| it.limit.is_none())?;
        let count = |it: &Expr| match it {
            Expr::Cast(cast) => cast.expr.as_literal().map(ToString::to_string),
            other => other.as_literal().map(ToString::to_string),
        };
        let clause = |keyword, it: &Expr| {
            let count =
                count(it).ok_or_else(|| untranslatable(format!("{keyword} without a literal")))?;
            Ok(format!("{keyword} {count}"))
        };
        let fetch = node.fetch.iter().map(|it| clause("LIMIT", it));
        let clauses = fetch.chain(node.skip.iter().map(|it| clause("OFFSET", it)));
        Ok(Select {
            limit: Some(clauses.collect::<Result<Vec<_>>>()?.join(" ")),
            ..input
        })
    }

    fn union(&mut self, node: &Union) -> Result<Select> {
        let (names, alias) = (field_names(&node.schema), self.alias());
        let (mut parts, mut columns) = (Vec::new(), Vec::new());
        for input in &node.inputs {
            let select = self.select(input)?;
            select
                .columns
                .iter()
                .try_for_each(|it| it.clone().map(drop))?;
            let part;
            (part, columns) = select.to_subquery(&names, &alias);
            parts.push(part);
        }
        let from = format!("({}) AS {}", parts.join(" UNION ALL "), name(&alias));
        Ok(Select {
            columns,
            from,
            ..Select::default()
        })
    }
}
