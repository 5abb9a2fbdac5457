//! Finds the functions and the types of the catalog that a statement uses.
//!
//! A stored statement depends on neither: its text has the definition of each type, and its query
//! has a copy of each function.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{Expr, Visit, visit_expressions};

use crate::catalog::Catalog;
use crate::error::{Error, Result};
use crate::limits::with_deep_stack;
use crate::name::Name;
use crate::parse::unknown_type;
use crate::script::StatementText;
use crate::statement::{Select, Statement, WithTypes};
use crate::syntax;
use crate::types::SqlType;
use crate::user_function::{Function, Functions};

impl Catalog {
    /// Finds a user-defined function, in any case.
    pub fn function(&self, name: &Name) -> Option<&Function> {
        self.functions.get(&name.text.to_uppercase())
    }

    /// The user-defined functions, ordered by name.
    pub fn functions(&self) -> impl Iterator<Item = &Function> {
        self.functions.values()
    }

    /// The types of `CREATE TYPE`, ordered by name.
    pub fn types(&self) -> impl Iterator<Item = (&String, &SqlType)> {
        self.types.iter()
    }

    pub(crate) fn named_type(&self, name: &Name) -> Option<(&String, &SqlType)> {
        self.types
            .get_key_value(name.find(self.types.keys(), String::as_str)?)
    }

    /// Prepares a parsed statement for planning: it replaces the names of types, and attaches the
    /// user-defined functions that the statement calls.
    pub fn link(&self, statement: Statement) -> Result<Statement> {
        let mut statement = match statement {
            Statement::WithTypes(it) => self.expand_types(&it)?,
            other => other,
        };
        self.attach_functions(&mut statement);
        Ok(statement)
    }

    fn attach_functions(&self, statement: &mut Statement) {
        let attach = |select: &mut Select| {
            let mut names = self.calls(&select.query);
            names.extend(self.calls(&select.partition_by));
            select.functions = self.with_callees(names);
        };
        match statement {
            Statement::Select(it) => attach(it),
            Statement::Persist(it) => attach(&mut it.select),
            Statement::Insert(it) => it.functions = self.with_callees(self.calls(&it.rows)),
            Statement::Explain(it) => self.attach_functions(it),
            _ => {}
        }
    }

    /// The user-defined functions that the expressions in `node` call.
    pub(crate) fn calls(&self, node: &impl Visit) -> Vec<String> {
        let mut names = BTreeSet::new();
        let visit = |expr: &Expr| {
            if let Expr::Function(call) = expr
                && let Some(function) = self.function(&syntax::source_name(&call.name))
            {
                names.insert(function.name.clone());
            }
            ControlFlow::<Infallible>::Continue(())
        };
        if !self.functions.is_empty() {
            let ControlFlow::Continue(()) = with_deep_stack(|| visit_expressions(node, visit));
        }
        names.into_iter().collect()
    }

    /// These functions, and all that they call.
    pub(crate) fn with_callees(&self, mut pending: Vec<String>) -> Functions {
        let mut found = BTreeMap::new();
        while let Some(name) = pending.pop() {
            if let Some(function) = self.functions.get(&name)
                && found.insert(name, function).is_none()
            {
                pending.extend_from_slice(&function.calls);
            }
        }
        Functions::from(found.into_values().cloned().collect::<Vec<_>>())
    }

    fn expand_types(&self, statement: &WithTypes) -> Result<Statement> {
        let max_bytes = statement.max_bytes;
        let start = statement.start;
        let mut sql = String::new();
        let mut copied = 0;
        for (name, place) in &statement.names {
            let (_, sql_type) = self.named_type(name).ok_or_else(|| unknown_type(name))?;
            sql += &statement.sql[copied..place.start];
            sql += &sql_type.to_string();
            copied = place.end;
            // `>=` would be one token.
            if statement.sql[copied..].starts_with('=') {
                sql.push(' ');
            }
            if sql.len() > max_bytes {
                return Err(name.error(format!(
                    "with the definitions of its types, the statement exceeds the limit of \
                     {max_bytes} bytes: raise --max-statement-size"
                )));
            }
        }
        sql += &statement.sql[copied..];
        match (StatementText { sql: &sql, start }).parse(max_bytes)? {
            Statement::WithTypes(_) => {
                let message = "cannot replace the names of the types; put spaces around them";
                Err(Error::new(message).at(Some(start)))
            }
            expanded => Ok(expanded),
        }
    }
}
