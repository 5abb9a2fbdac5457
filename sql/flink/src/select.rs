//! A `SELECT` that is built from the bottom of a plan upward. A node adds its clause if it can, and
//! otherwise makes a subquery of the nodes below it.

use datafusion::common::DFSchema;
use ottla_sql_dialect::Result;

use crate::expression::Scope;
use crate::syntax::name;

#[derive(Default)]
pub(crate) struct Select {
    /// The SQL for each field of the node's schema, or the reason why Flink cannot compute it.
    pub(crate) columns: Vec<Result<String>>,
    /// True once `columns` has more than the conversions of tables' columns.
    pub(crate) is_computed: bool,
    pub(crate) is_distinct: bool,
    /// The clause `WITH`, which only the outermost `SELECT` has.
    pub(crate) with: String,
    pub(crate) hint: String,
    pub(crate) from: String,
    pub(crate) is_join: bool,
    pub(crate) filters: Vec<String>,
    pub(crate) group_by: Option<Vec<String>>,
    pub(crate) having: Vec<String>,
    pub(crate) order_by: Vec<String>,
    pub(crate) limit: Option<String>,
    /// The event time of the rows.
    pub(crate) time: Option<Time>,
    /// The start and the end of the rows' window, in milliseconds.
    pub(crate) bounds: Option<[String; 2]>,
}

pub(crate) enum Time {
    /// A column with a watermark, which windows and joins need.
    Attribute(String),
    /// The later of two joined rows' times, which is an ordinary value in Flink.
    Computed(String),
}

impl Time {
    pub(crate) fn sql(&self) -> &str {
        let (Time::Attribute(sql) | Time::Computed(sql)) = self;
        sql
    }
}

impl Select {
    pub(crate) fn scope<'a>(&'a self, schema: &'a DFSchema) -> Scope<'a> {
        Scope {
            schema,
            columns: &self.columns,
        }
    }

    /// Whether a filter or a grouping would have to come after clauses that SQL applies last.
    pub(crate) fn is_closed(&self) -> bool {
        self.is_distinct || self.limit.is_some() || !self.order_by.is_empty()
    }

    /// Whether it consists only of `FROM`.
    pub(crate) fn is_bare(&self) -> bool {
        !self.is_closed() && !self.is_computed && self.filters.is_empty() && self.group_by.is_none()
    }

    pub(crate) fn to_sql(&self, items: &[String]) -> String {
        let distinct = if self.is_distinct { " DISTINCT" } else { "" };
        let items = if items.is_empty() {
            "1".to_owned()
        } else {
            items.join(",\n  ")
        };
        let mut sql = format!("{}SELECT{}{distinct}\n  {items}", self.with, self.hint);
        let clauses = [
            ("FROM", self.from.clone()),
            ("WHERE", self.filters.join(" AND ")),
            (
                "GROUP BY",
                self.group_by.as_deref().unwrap_or_default().join(", "),
            ),
            ("HAVING", self.having.join(" AND ")),
            ("ORDER BY", self.order_by.join(", ")),
        ];
        for (keyword, text) in clauses.iter().filter(|it| !it.1.is_empty()) {
            sql += &format!("\n{keyword} {text}");
        }
        self.limit
            .iter()
            .fold(sql, |sql, limit| format!("{sql}\n{limit}"))
    }

    /// Returns the SQL of a subquery with the available columns, and their references from outside.
    pub(crate) fn to_subquery(
        &self,
        names: &[String],
        alias: &str,
    ) -> (String, Vec<Result<String>>) {
        let (mut items, mut references) = (Vec::new(), Vec::new());
        for (index, (column, wanted)) in self.columns.iter().zip(names).enumerate() {
            let is_usable = !names[..index].contains(wanted) && !wanted.contains(['(', ' ']);
            let own = name(&if is_usable {
                wanted.clone()
            } else {
                format!("$column{index}")
            });
            items.extend(column.iter().map(|it| format!("{it} AS {own}")));
            references.push(column.clone().map(|_| format!("{}.{own}", name(alias))));
        }
        (
            format!("(\n  {}\n)", self.to_sql(&items).replace('\n', "\n  ")),
            references,
        )
    }

    pub(crate) fn nested(self, schema: &DFSchema, alias: &str) -> Select {
        let (sql, columns) = self.to_subquery(&field_names(schema), alias);
        Select {
            columns,
            from: format!("{sql} AS {}", name(alias)),
            ..Select::default()
        }
    }
}

pub(crate) fn field_names(schema: &DFSchema) -> Vec<String> {
    schema.fields().iter().map(|it| it.name().clone()).collect()
}
