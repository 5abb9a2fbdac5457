//! Turns the statements for functions and types, and `ALTER`, into changes of the catalog. A
//! statement whose effect is already there changes nothing, so a script can run twice.

use std::collections::BTreeMap;

use datafusion::execution::SessionState;

use crate::catalog::{Catalog, Change};
use crate::definition;
use crate::error::Result;
use crate::name::Name;
use crate::plan::{check_function, with_functions};
use crate::script::split;
use crate::statement::{AddColumns, CreateFunction, Declare, Edit, FunctionBody, IfExists};
use crate::swap::Swap;
use crate::types::SqlType;
use crate::user_function::{Function, Language};

/// The effect of an [`Edit`].
#[derive(Debug)]
pub struct Edited {
    /// `None` if there is nothing to do.
    pub change: Option<Change>,
    /// The outcome, for the user.
    pub message: String,
    /// A consequence that the user may not expect.
    pub warning: Option<String>,
}

impl Edited {
    fn new(change: Option<Change>, message: String) -> Edited {
        Edited {
            change,
            message,
            warning: None,
        }
    }
}

impl Catalog {
    /// Checks a statement, and returns its change. `state` plans the bodies of functions.
    pub fn edit(&self, state: &SessionState, statement: &Edit) -> Result<Edited> {
        match statement {
            Edit::CreateFunction(it) => self.create_function(state, it),
            Edit::DropFunction { name, if_exists } => self.drop_function(name, *if_exists),
            Edit::CreateType {
                name,
                if_exists,
                sql_type,
            } => self.create_type(name, *if_exists, sql_type),
            Edit::DropType { name, if_exists } => self.drop_type(name, *if_exists),
            Edit::AddColumns(it) => self.add_columns(it),
        }
    }

    fn create_function(&self, state: &SessionState, statement: &CreateFunction) -> Result<Edited> {
        let name = &statement.name;
        let old = self.function(name);
        if let Some(old) = old {
            let is_same = old.parse().is_ok_and(|it| it.is_same(statement));
            if !should_replace("function", name, statement.if_exists, is_same)? {
                return Ok(Edited::new(
                    None,
                    format!("Function {name} already exists."),
                ));
            }
        } else if is_built_in(state, &name.text.to_lowercase()) {
            let message = format!("{name} is a built-in function; choose another name");
            return Err(name.error(message));
        }
        let mut new = Function {
            name: name.text.clone(),
            language: Language::Python,
            sql: statement.sql.clone(),
            calls: Vec::new(),
        };
        let mut after = self.clone();
        // A call of the function itself must be found too.
        after.functions.insert(new.name.clone(), new.clone());
        if let FunctionBody::Sql(body) = &statement.body {
            new.language = Language::Sql;
            new.calls = after.calls(&**body);
            after.functions.insert(new.name.clone(), new.clone());
        }
        after.check_with_callers(state, statement, &new)?;
        let verb = if old.is_some() { "Replaced" } else { "Created" };
        let change = Change::Function(Box::new(Swap {
            name: new.name.clone(),
            old: old.cloned(),
            new: Some(new),
        }));
        let users = self.queries_that_call(&name.text).join(", ");
        let warning = format!(
            "these queries keep their definition of {name} until you run CREATE OR REPLACE for \
             them: {users}"
        );
        Ok(Edited {
            change: Some(change),
            message: format!("{verb} function {name}."),
            warning: (!users.is_empty()).then_some(warning),
        })
    }

    /// Checks a function that this catalog already has, and all that call it.
    fn check_with_callers(
        &self,
        state: &SessionState,
        statement: &CreateFunction,
        function: &Function,
    ) -> Result<()> {
        let name = &statement.name;
        let called = self.with_callees(function.calls.clone());
        if called.definitions.contains(function) {
            return Err(name.error(format!(
                "the function {name} would call itself, and recursion is not supported"
            )));
        }
        check_function(state, statement, &called)?;
        for caller in self.functions().filter(|it| it.name != function.name) {
            let all = self.with_callees(vec![caller.name.clone()]);
            if all.definitions.contains(function)
                && let Err(error) = with_functions(state, &all)
            {
                return Err(name.error(format!(
                    "cannot replace {name}, because {} calls it and would fail {error}",
                    caller.name
                )));
            }
        }
        Ok(())
    }

    fn queries_that_call(&self, function: &str) -> Vec<&str> {
        let users = self.queries();
        let users = users.filter(|it| it.functions.iter().any(|it| it.name == function));
        users.map(|it| it.name.as_str()).collect()
    }

    fn drop_function(&self, name: &Name, if_exists: bool) -> Result<Edited> {
        let Some(old) = self.function(name) else {
            return missing("user-defined function", name, if_exists);
        };
        let mut users = self.queries_that_call(&old.name);
        let callers = self.functions().filter(|it| it.calls.contains(&old.name));
        users.extend(callers.map(|it| it.name.as_str()));
        if !users.is_empty() {
            return Err(name.error(format!(
                "cannot drop {}, because these queries and functions call it: {}; drop or replace \
                 them first",
                old.name,
                users.join(", ")
            )));
        }
        let change = Change::Function(Box::new(Swap {
            name: old.name.clone(),
            old: Some(old.clone()),
            new: None,
        }));
        let message = format!("Dropped function {}.", old.name);
        Ok(Edited::new(Some(change), message))
    }

    fn create_type(&self, name: &Name, if_exists: IfExists, new: &SqlType) -> Result<Edited> {
        let folded = name.folded();
        let old = self.types.get(&folded);
        if old.is_some() && !should_replace("type", name, if_exists, old == Some(new))? {
            return Ok(Edited::new(None, format!("Type {folded} already exists.")));
        }
        let verb = if old.is_some() { "Replaced" } else { "Created" };
        let message = format!("{verb} type {folded}.");
        let change = Change::Type(Box::new(Swap {
            name: folded,
            old: old.cloned(),
            new: Some(new.clone()),
        }));
        Ok(Edited::new(Some(self.checked(name, change)?), message))
    }

    fn drop_type(&self, name: &Name, if_exists: bool) -> Result<Edited> {
        let Some((exact, old)) = self.named_type(name) else {
            return missing("type", name, if_exists);
        };
        let change = Change::Type(Box::new(Swap {
            name: exact.clone(),
            old: Some(old.clone()),
            new: None,
        }));
        Ok(Edited::new(Some(change), format!("Dropped type {exact}.")))
    }

    /// Whether `ALTER` has added columns since this same statement ran. A script that has both must
    /// not remove them when it runs again.
    pub(crate) fn was_altered_from(&self, statement: &Declare) -> bool {
        self.relation(&statement.name).is_some_and(
            |it| matches!(&split(&it.sql)[..], [first, _, ..] if first.sql == statement.sql),
        )
    }

    fn add_columns(&self, statement: &AddColumns) -> Result<Edited> {
        let AddColumns { name, kind, .. } = statement;
        let old = self.relation(name).filter(|it| it.relation.kind == *kind);
        let old = old.ok_or_else(|| name.error(format!("there is no {kind} {name}")))?;
        let exact = &old.relation.name;
        if self.queries().any(|it| it.name == *exact) {
            return Err(name.error(format!(
                "a query defines the columns of {exact}; add them with CREATE OR REPLACE"
            )));
        }
        let mut new = old.clone();
        for column in &statement.columns {
            if !old.relation.columns.contains(column) {
                new.relation.columns.push(column.clone());
            }
        }
        if new == *old {
            let message = format!("{exact} already has these columns.");
            return Ok(Edited::new(None, message));
        } else if !old.relation.wraps_single_value {
            return Err(name.error(format!(
                "the value of {exact} is its only column, without an object around it, so it \
                 cannot have another"
            )));
        } else if old.relation.value_schema.stated.id.is_some() {
            return Err(name.error(format!(
                "VALUE_SCHEMA_ID supplies the columns of {exact}; set another with CREATE OR REPLACE"
            )));
        }
        definition::check_columns(&new.relation).map_err(|it| it.at(name.position))?;
        // A statement can end with a comment.
        let has_comment = old.sql.lines().last().is_some_and(|it| it.contains("--"));
        let separator = if has_comment { "\n;\n" } else { ";\n" };
        new.sql = [old.sql.as_str(), &statement.sql].join(separator);
        let change = Change::Create {
            definition: Some(Box::new(new)),
            query: None,
            replaces: Some(old.revision),
            uses: BTreeMap::new(),
        };
        let message = format!("Altered {kind} {exact}.");
        Ok(Edited::new(Some(self.checked(name, change)?), message))
    }
}

fn is_built_in(state: &SessionState, name: &str) -> bool {
    ["explode", "unnest"].contains(&name)
        || state.scalar_functions().contains_key(name)
        || state.aggregate_functions().contains_key(name)
        || state.higher_order_functions().contains_key(name)
        || state.window_functions().contains_key(name)
}

fn should_replace(noun: &str, name: &Name, if_exists: IfExists, is_same: bool) -> Result<bool> {
    match if_exists {
        _ if is_same => Ok(false),
        IfExists::Skip => Ok(false),
        IfExists::Replace => Ok(true),
        IfExists::Fail => Err(name.error(format!(
            "the {noun} {} exists with another definition; use CREATE OR REPLACE",
            name.folded()
        ))),
    }
}

fn missing(noun: &str, name: &Name, if_exists: bool) -> Result<Edited> {
    if !if_exists {
        return Err(name.error(format!("there is no {noun} {name}")));
    }
    let message = format!("{} does not exist.", name.folded());
    Ok(Edited::new(None, message))
}
