//! A user-defined function as a scalar function of DataFusion.
//!
//! A SQL body is compiled once, and is not copied into its callers. So each argument is evaluated
//! once, and the body cannot see the caller's names. The function has its name in upper case, and
//! built-in ones have theirs in lower case, so a new built-in function never replaces it.

use std::hash::{Hash, Hasher};
use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, RecordBatch, RecordBatchOptions};
use datafusion::arrow::compute::{CastOptions, cast_with_options};
use datafusion::arrow::datatypes::DataType;
use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::common::{DFSchema, DFSchemaRef, Result, plan_err};
use datafusion::logical_expr::planner::{ExprPlanner, PlannerResult, RawScalarExpr};
use datafusion::logical_expr::{
    ColumnarValue, Expr, ExprSchemable, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature,
    cast,
};
use datafusion::physical_expr::PhysicalExpr;

use crate::fields::spell_like;
use crate::types::{SqlType, describe, is_assignable};
use crate::user_function::Foreign;

/// A planned user-defined function.
#[derive(Debug)]
pub struct UserCall {
    pub(crate) name: String,
    /// The name with the parameters, for errors.
    pub(crate) syntax: String,
    pub(crate) parameters: Vec<SqlType>,
    /// One column for each parameter.
    pub(crate) schema: DFSchemaRef,
    pub(crate) returns: DataType,
    pub(crate) signature: Signature,
    pub(crate) body: Body,
    /// The size of the body, including the functions that it calls.
    pub(crate) terms: usize,
    /// A hash of all that the results depend on. It may change between releases.
    pub(crate) digest: u64,
}

#[derive(Debug)]
pub(crate) enum Body {
    Sql(Box<Expr>, Arc<dyn PhysicalExpr>),
    /// `None` in a plan that does not run.
    Python(Option<Arc<dyn Foreign>>),
}

impl UserCall {
    /// Returns `None` for a built-in function.
    pub fn of(function: &ScalarUDF) -> Option<&UserCall> {
        function.inner().downcast_ref()
    }

    /// The expression of a SQL function, and the schema of its parameters.
    pub fn sql_body(&self) -> Option<(&Expr, &DFSchema)> {
        match &self.body {
            Body::Sql(expr, _) => Some((expr, &self.schema)),
            Body::Python(_) => None,
        }
    }

    /// Identifies the definitions of the functions that `expr` calls. Its text has only their names.
    pub fn digests(expr: &Expr) -> Result<Vec<u64>> {
        let mut digests = Vec::new();
        expr.apply(|it| {
            if let Expr::ScalarFunction(call) = it {
                digests.extend(UserCall::of(&call.func).map(|it| it.digest));
            }
            Ok(TreeNodeRecursion::Continue)
        })?;
        Ok(digests)
    }

    fn check(&self, types: &[DataType]) -> Result<()> {
        let mut pairs = types.iter().zip(&self.parameters);
        let are_assignable = pairs.all(|(found, wanted)| is_assignable(found, wanted));
        if are_assignable && types.len() == self.parameters.len() {
            return Ok(());
        }
        let given: Vec<String> = types.iter().map(describe).collect();
        let given = given.join(", ");
        plan_err!("{} does not accept the arguments ({given})", self.syntax)
    }
}

impl PartialEq for UserCall {
    fn eq(&self, other: &UserCall) -> bool {
        self.name == other.name && self.digest == other.digest
    }
}

impl Eq for UserCall {}

impl Hash for UserCall {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.digest.hash(state);
    }
}

impl ScalarUDFImpl for UserCall {
    fn name(&self) -> &str {
        &self.name
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    /// It checks the arguments again, because coercion can widen one, such as a mixed `CASE`.
    fn return_type(&self, types: &[DataType]) -> Result<DataType> {
        self.check(types).map(|()| self.returns.clone())
    }

    fn invoke_with_args(&self, call: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let rows = call.number_rows;
        let mut columns = Vec::new();
        for (argument, parameter) in call.args.into_iter().zip(self.schema.fields()) {
            columns.push(conform(argument.into_array(rows)?, parameter.data_type())?);
        }
        let options = RecordBatchOptions::new().with_row_count(Some(rows));
        let schema = Arc::clone(self.schema.inner());
        let arguments = RecordBatch::try_new_with_options(schema, columns, &options)?;
        let result = match &self.body {
            Body::Sql(_, compiled) => compiled.evaluate(&arguments)?.into_array(rows)?,
            Body::Python(Some(running)) => running.call(&arguments)?,
            Body::Python(None) => {
                let message = format!("the Python function {} is not running", self.name);
                return Err(std::io::Error::other(message).into());
            }
        };
        Ok(ColumnarValue::Array(conform(result, &self.returns)?))
    }
}

/// Converts between Arrow's representations of one SQL type.
fn conform(array: ArrayRef, wanted: &DataType) -> Result<ArrayRef> {
    if array.data_type() == wanted {
        return Ok(array);
    }
    let options = CastOptions {
        safe: false,
        ..CastOptions::default()
    };
    Ok(cast_with_options(&array, wanted, &options)?)
}

/// Converts the arguments of a call to the types of the parameters, by the rules of `INSERT`.
#[derive(Debug)]
pub(crate) struct Arguments;

impl ExprPlanner for Arguments {
    fn plan_scalar(
        &self,
        call: RawScalarExpr,
        schema: &DFSchema,
    ) -> Result<PlannerResult<RawScalarExpr>> {
        let Some(function) = UserCall::of(&call.func) else {
            return Ok(PlannerResult::Original(call));
        };
        let mut arguments = call.args;
        for (argument, wanted) in arguments.iter_mut().zip(&function.parameters) {
            *argument = spell_like(std::mem::take(argument), &wanted.to_arrow(), schema)?;
        }
        let types = arguments.iter().map(|it| it.get_type(schema));
        let types = types.collect::<Result<Vec<_>>>()?;
        function.check(&types)?;
        for (index, parameter) in function.schema.fields().iter().enumerate() {
            if types[index] != *parameter.data_type() {
                let argument = std::mem::take(&mut arguments[index]);
                arguments[index] = cast(argument, parameter.data_type().clone());
            }
        }
        Ok(PlannerResult::Planned(call.func.call(arguments)))
    }
}
