//! The names that a `SELECT` can refer to.

use datafusion::sql::sqlparser::ast::{Expr, Ident};
use datafusion::sql::sqlparser::tokenizer::Span;

use crate::error::Result;
use crate::name::Name;
use crate::relation::{ROW_OFFSET, ROW_PARTITION, ROW_TIME, Relation, Role};
use crate::relation::{WINDOW_END, WINDOW_START};
use crate::syntax;
use crate::types::SqlType;

#[derive(Default)]
pub(super) struct Scope {
    pub(super) tables: Vec<Table>,
    /// Names that hide those of the tables: window bounds, `USING` columns and a join's `ROWKEY`.
    pub(super) computed: Vec<Computed>,
    /// The select list, once it is bound. The columns of the tables hide its names.
    pub(super) outputs: Vec<Computed>,
}

/// An item of `FROM`.
pub(super) struct Table {
    pub(super) alias: String,
    pub(super) fields: Vec<Field>,
}

#[derive(Clone)]
pub(super) struct Field {
    pub(super) name: String,
    /// The type of a computed column of a subquery is not known yet.
    pub(super) sql_type: Option<SqlType>,
    /// The size of a subquery's expression, which the optimizer may copy into each reference.
    pub(super) terms: usize,
    pub(super) part: Part,
}

/// The variants are in the order of `SELECT *`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Part {
    Key,
    Bound,
    Value,
    /// `*` omits pseudo-columns, and the columns that `USING` has merged.
    Hidden,
}

/// A name for a bound expression.
pub(super) struct Computed {
    pub(super) name: String,
    pub(super) expr: Expr,
    /// The size of the expression, which each reference copies.
    pub(super) terms: usize,
    pub(super) is_in_star: bool,
}

impl Table {
    pub(super) fn fields_of(relation: &Relation) -> Vec<Field> {
        let field = |name: &str, sql_type, part| Field {
            name: name.to_owned(),
            sql_type: Some(sql_type),
            terms: 1,
            part,
        };
        let columns = relation.columns.iter().map(|it| {
            let is_key = it.role == Role::Key;
            let part = if is_key { Part::Key } else { Part::Value };
            field(&it.name, it.sql_type.clone(), part)
        });
        let bounds = relation.window.iter();
        let bounds = bounds.flat_map(|_| [WINDOW_START, WINDOW_END]);
        let bounds = bounds.map(|name| field(name, SqlType::BigInt, Part::Bound));
        let pseudo = [
            field(ROW_TIME, SqlType::BigInt, Part::Hidden),
            field(ROW_PARTITION, SqlType::Int, Part::Hidden),
            field(ROW_OFFSET, SqlType::BigInt, Part::Hidden),
        ];
        let pseudo = pseudo.into_iter().filter(|it| !relation.hides(&it.name));
        columns.chain(bounds).chain(pseudo).collect()
    }

    pub(super) fn field(&self, name: &Name) -> Option<&Field> {
        name.find(&self.fields, |it| &it.name)
    }

    /// The bound form of a column, which is always `"alias"."name"`.
    pub(super) fn column(&self, field: &str, span: Span) -> Expr {
        let part = |name| Ident::with_quote_and_span('"', span, name);
        Expr::CompoundIdentifier(vec![part(self.alias.as_str()), part(field)])
    }
}

impl Scope {
    pub(super) fn table(&self, name: &Name) -> Option<&Table> {
        name.find(&self.tables, |it| &it.alias)
    }

    /// Resolves `column`, `table.column`, or either of them followed by fields of a struct.
    /// Returns the expression with its size, or `None` if the scope has no such name.
    pub(super) fn resolve(&self, parts: &[Ident]) -> Result<Option<(Expr, usize)>> {
        let (first, span) = (Name::from(&parts[0]), parts[0].span);
        let qualified = parts.get(1).and_then(|second| {
            let table = self.table(&first)?;
            let name = Name::from(second);
            match table.field(&name) {
                Some(field) => Some((table.column(&field.name, span), field.terms)),
                None => self.bound(&name),
            }
        });
        let ((root, terms), fields) = match qualified {
            Some(found) => (found, &parts[2..]),
            None => match self.unqualified(&first, span)? {
                Some(found) => (found, &parts[1..]),
                None => return Ok(None),
            },
        };
        Ok(Some((fields.iter().fold(root, syntax::field), terms)))
    }

    /// A bound of the query's `WINDOW`. As in ksqlDB, any source may qualify it.
    fn bound(&self, name: &Name) -> Option<(Expr, usize)> {
        let found = name.find(&self.computed, |it| &it.name)?;
        let is_bound = [WINDOW_START, WINDOW_END].contains(&found.name.as_str());
        is_bound.then(|| (found.expr.clone(), found.terms))
    }

    fn unqualified(&self, name: &Name, span: Span) -> Result<Option<(Expr, usize)>> {
        let among = |candidates: &[Computed]| {
            let found = name.find(candidates, |it| &it.name);
            found.map(|it| (it.expr.clone(), it.terms))
        };
        if let Some(computed) = among(&self.computed) {
            return Ok(Some(computed));
        }
        let tables = self.tables.iter();
        let mut matches = tables.filter_map(|table| Some((table, table.field(name)?)));
        match (matches.next(), matches.next()) {
            (None, _) => Ok(among(&self.outputs)),
            (Some((table, field)), None) => {
                Ok(Some((table.column(&field.name, span), field.terms)))
            }
            (Some((one, _)), Some((other, _))) => Err(name.error(format!(
                "the column {name} is ambiguous; write {}.{name} or {}.{name}",
                one.alias, other.alias
            ))),
        }
    }

    /// The number of tables that have a column with this name, in any case.
    pub(super) fn owners(&self, column: &str) -> usize {
        let name = Name::unquoted(column);
        let tables = self.tables.iter();
        tables.filter(|it| it.field(&name).is_some()).count()
    }

    /// The type of a bound column, or of a field in one.
    pub(super) fn type_of(&self, expr: &Expr) -> Option<&SqlType> {
        if let Some((parent, name)) = syntax::as_field(expr) {
            let SqlType::Struct(fields) = self.type_of(parent)? else {
                return None;
            };
            return name.find(fields, |it| &it.0).map(|it| &it.1);
        }
        let Expr::CompoundIdentifier(parts) = syntax::without_parentheses(expr) else {
            return None;
        };
        let table = self.table(&parts.first()?.into())?;
        table.field(&parts.get(1)?.into())?.sql_type.as_ref()
    }

    /// The message for a name that [`Scope::resolve`] did not find.
    pub(super) fn describe_missing(&self, parts: &[Ident]) -> String {
        let table = self.table(&(&parts[0]).into()).filter(|_| parts.len() > 1);
        let name = &parts[usize::from(table.is_some())].value;
        let is_bound = |it: &&str| it.eq_ignore_ascii_case(name);
        if [WINDOW_START, WINDOW_END].iter().any(is_bound) {
            return format!(
                "{name} exists only in a windowed stream or table, and in the select list and \
                 HAVING of a query with WINDOW"
            );
        }
        let tables = table.map_or(&self.tables[..], std::slice::from_ref);
        let fields = tables.iter().flat_map(|it| &it.fields);
        let mut known: Vec<&str> = fields.map(|it| it.name.as_str()).take(31).collect();
        if let Some(last) = known.get_mut(30) {
            *last = "...";
        }
        let mut message = match table {
            Some(table) => format!("{} has no column {name}", table.alias),
            None if parts.len() > 1 => format!("there is no source or column {name}"),
            None => format!("there is no column {name}"),
        };
        if !known.is_empty() {
            message += &format!("; the columns are {}", known.join(", "));
        }
        if parts[0].quote_style == Some('"') {
            message += "; a string needs single quotes";
        }
        message
    }
}
