//! Binds `FROM`: it adds each stream, table and subquery to the scope, under an explicit alias.

use datafusion::sql::sqlparser::ast::{
    self, BinaryOperator, Expr, JoinConstraint, JoinOperator, Spanned, TableAlias, TableFactor,
};

use super::scope::{Computed, Field, Part, Table};
use super::{Binder, Mode};
use crate::error::{Error, Result};
use crate::name::Name;
use crate::relation::Kind;
use crate::syntax;

impl Binder<'_> {
    pub(super) fn joined_tables(&mut self, from: &mut ast::TableWithJoins) -> Result<()> {
        self.table(&mut from.relation)?;
        for join in &mut from.joins {
            self.table(&mut join.relation)?;
            let unsupported = Error::spanning(
                join.relation.span(),
                "this kind of join is not supported; use JOIN, LEFT JOIN, RIGHT JOIN or \
                 FULL JOIN, with ON or USING",
            );
            use JoinOperator::{FullOuter, Inner, Join, Left, LeftOuter, Right, RightOuter};
            let (constraint, keeps_right) = match &mut join.join_operator {
                Join(it) | Inner(it) | Left(it) | LeftOuter(it) => (it, false),
                Right(it) | RightOuter(it) | FullOuter(it) => (it, true),
                JoinOperator::CrossJoin(JoinConstraint::None) => continue,
                _ => return Err(unsupported),
            };
            match constraint {
                JoinConstraint::On(condition) => self.expressions(condition)?,
                JoinConstraint::Using(names) => {
                    let condition = self.using(names, keeps_right)?.ok_or(unsupported)?;
                    *constraint = JoinConstraint::On(condition);
                }
                JoinConstraint::Natural | JoinConstraint::None => return Err(unsupported),
            }
        }
        if self.mode != Mode::AdHoc {
            self.add_synthetic_key(&from.joins);
        }
        Ok(())
    }

    fn table(&mut self, factor: &mut TableFactor) -> Result<()> {
        let span = factor.span();
        let (default_alias, mut fields, alias) = match factor {
            TableFactor::Table {
                name,
                alias,
                args: None,
                sample: None,
                version: None,
                with_hints,
                ..
            } if with_hints.is_empty() => {
                let (default_alias, planned, fields) = self.source(&syntax::source_name(name))?;
                *name = ast::Ident::with_quote_and_span('"', span, planned).into();
                (default_alias, fields, alias)
            }
            TableFactor::Derived {
                lateral: false,
                subquery,
                alias,
                sample: None,
            } => {
                // The subquery cannot see the tables before it.
                let own = self.scopes.pop();
                let fields = self.subquery(subquery);
                self.scopes.extend(own);
                (format!("$subquery{}", self.relation_uses), fields?, alias)
            }
            _ => {
                let message = format!(
                    "FROM {factor} is not supported; name a stream, table or topic, or write a \
                     subquery"
                );
                return Err(Error::spanning(span, message));
            }
        };
        let mut name = default_alias;
        if let Some(alias) = alias {
            name = Name::from(&alias.name).spelled(self.mode == Mode::Persistent);
            rename(&mut fields, alias)?;
        }
        if self.scope().table(&Name::unquoted(&name)).is_some() {
            let message = format!("FROM has two sources named {name}; give them different aliases");
            return Err(Error::spanning(span, message));
        }
        let columns = alias.take().map(|it| it.columns).unwrap_or_default();
        *alias = Some(TableAlias {
            explicit: true,
            name: syntax::exact(&name),
            columns,
            at: None,
        });
        let table = Table {
            alias: name,
            fields,
        };
        self.scope_mut().tables.push(table);
        Ok(())
    }

    /// Returns the default alias, the name that the planner knows, and the columns.
    fn source(&mut self, name: &Name) -> Result<(String, String, Vec<Field>)> {
        let mut definitions = self.with_queries.iter().rev();
        if let Some(with) = definitions.find(|it| name.rank(&it.name).is_some()) {
            let found = (with.name.clone(), with.planned.clone(), with.fields.clone());
            let (relation_uses, terms) = (with.relation_uses, with.terms);
            self.count_relations(relation_uses)?;
            self.charge(terms)?;
            return Ok(found);
        }
        self.count_relations(1)?;
        let mut sources = self.sources.iter();
        let found = sources.find(|(it, _)| it.is_spelled_as(name));
        let missing = || name.error(format!("there is no stream, table or topic {name}"));
        let (_, relation) = found.ok_or_else(missing)?;
        let fields = Table::fields_of(relation);
        Ok((relation.name.clone(), relation.name.clone(), fields))
    }

    /// Turns `USING` into a condition, because the two sides may spell a column differently.
    fn using(&mut self, names: &[ast::ObjectName], keeps_right: bool) -> Result<Option<Expr>> {
        let scope = self.scope_mut();
        let mut condition = None;
        for object in names {
            let name = syntax::source_name(object);
            let missing = || name.error(format!("USING needs a column {name} on both sides"));
            let parts: Vec<_> = object.0.iter().filter_map(|it| it.as_ident()).collect();
            let ([part], Some(table)) = (&parts[..], scope.tables.pop()) else {
                return Err(missing());
            };
            let (left, terms) = scope.resolve(&[(*part).clone()])?.ok_or_else(missing)?;
            let right = table.field(&name).ok_or_else(missing)?;
            let right = table.column(&right.name, part.span);
            scope.tables.push(table);
            let fields = scope.tables.iter_mut().flat_map(|it| &mut it.fields);
            for field in fields.filter(|it| name.rank(&it.name).is_some()) {
                field.part = Part::Hidden;
            }
            let expr = match keeps_right {
                true => syntax::call("coalesce", vec![left.clone(), right.clone()]),
                false => left.clone(),
            };
            scope.computed.retain(|it| name.rank(&it.name).is_none());
            scope.computed.push(Computed {
                name: name.text,
                expr,
                terms: terms.saturating_mul(1 + usize::from(keeps_right)),
                is_in_star: true,
            });
            let equal = syntax::binary(left, BinaryOperator::Eq, right);
            condition = Some(match condition {
                Some(before) => syntax::binary(before, BinaryOperator::And, equal),
                None => equal,
            });
        }
        let terms = scope.computed.iter().map(|it| it.terms).sum();
        self.charge(terms).map(|()| condition)
    }

    /// As in ksqlDB, `ROWKEY` is the key of a join whose key is no column of either side.
    fn add_synthetic_key(&mut self, joins: &[ast::Join]) {
        let is_full = |it: &JoinOperator| matches!(it, JoinOperator::FullOuter(_));
        let is_table = self.sources.iter().all(|it| it.1.kind == Kind::Table);
        // Of the joins of tables, only a FULL JOIN has such a key. Later joins keep it.
        let mut operators = joins.iter().map(|it| &it.join_operator);
        let Some(index) = operators.rposition(|it| !is_table || is_full(it)) else {
            return;
        };
        let join = &joins[index].join_operator;
        let Some(Expr::BinaryOp {
            left,
            op: BinaryOperator::Eq,
            right,
        }) = syntax::join_condition(join).map(syntax::without_parentheses)
        else {
            return;
        };
        let has_column = syntax::is_column(left) || syntax::is_column(right);
        let terms = self.terms;
        let scope = self.scope_mut();
        if (has_column && !is_full(join)) || !scope.computed.is_empty() {
            return;
        }
        let numbered = (1..).map(|n| format!("ROWKEY_{n}"));
        let mut names = std::iter::once("ROWKEY".to_owned()).chain(numbered);
        let name = names.find(|it| scope.owners(it) == 0).unwrap_or_default();
        scope.computed.push(Computed {
            name,
            expr: syntax::call("coalesce", vec![(**left).clone(), (**right).clone()]),
            terms: 2 * terms,
            is_in_star: index + 1 == joins.len(),
        });
    }
}

/// Applies the names of `alias (a, b)`.
pub(super) fn rename(fields: &mut [Field], alias: &mut TableAlias) -> Result<()> {
    if !alias.columns.is_empty() && alias.columns.len() != fields.len() {
        let (name, count) = (&alias.name, fields.len());
        let message = format!("{name} must name exactly {count} columns");
        return Err(Error::spanning(name.span, message));
    }
    for (field, column) in fields.iter_mut().zip(&mut alias.columns) {
        field.name.clone_from(&column.name.value);
        column.name.quote_style = Some('"');
    }
    Ok(())
}
