//! Binds the calls of user-defined functions, and their bodies.

use datafusion::execution::SessionState;
use datafusion::sql::sqlparser::ast::{self, Expr, FunctionArguments, Ident, Spanned};

use super::scope::{Field, Part, Scope, Table};
use super::{Binder, Mode};
use crate::error::Result;
use crate::statement::CreateFunction;
use crate::syntax;
use crate::user_call::UserCall;

/// Binds a SQL body, whose parameters are the columns of a source with the function's name.
/// Returns the size of the body.
pub(crate) fn function_body(
    state: &SessionState,
    function: &CreateFunction,
    body: &mut Expr,
) -> Result<usize> {
    let fields = function.parameters.iter().map(|(name, sql_type)| Field {
        name: name.clone(),
        sql_type: Some(sql_type.clone()),
        terms: 1,
        part: Part::Value,
    });
    let mut scope = Scope::default();
    scope.tables.push(Table {
        alias: function.name.text.clone(),
        fields: fields.collect(),
    });
    let mut binder = Binder::new(state, Mode::Persistent);
    binder.scopes.push(scope);
    binder.expressions(body)?;
    Ok(binder.terms)
}

impl Binder<'_> {
    /// Binds a call that the enclosing expressions copy this often. Returns false if the function
    /// is not user-defined.
    pub(super) fn user_function(
        &mut self,
        call: &mut ast::Function,
        copies: usize,
    ) -> Result<bool> {
        let name = syntax::source_name(&call.name);
        let registered = self.state.scalar_functions().get(&name.text.to_uppercase());
        let Some(function) = registered.and_then(|it| UserCall::of(it)) else {
            return Ok(false);
        };
        let is_plain = matches!(&call.args, FunctionArguments::List(it)
            if it.duplicate_treatment.is_none() && it.clauses.is_empty());
        if !is_plain || call.over.is_some() || call.filter.is_some() {
            return Err(name.error(format!(
                "{name} is a scalar function, so it takes no DISTINCT, ORDER BY, FILTER or OVER"
            )));
        }
        // Functions that each call the previous one twice would take exponential time to run.
        let charged = self.charge(function.terms.saturating_mul(copies));
        charged.map_err(|it| it.at(name.position))?;
        call.name = Ident::with_quote_and_span('"', call.name.span(), &function.name).into();
        Ok(true)
    }
}
