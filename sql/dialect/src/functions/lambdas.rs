//! `TRANSFORM`, `FILTER` and `REDUCE`, over arrays and maps. A lambda runs on the elements of all
//! rows together.

use std::any::Any;
use std::cmp::Reverse;
use std::iter::repeat_n;
use std::mem::take;
use std::ops::Range;
use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef, AsArray, UInt32Array, new_empty_array};
use datafusion::arrow::compute::{self, concat, take_arrays};
use datafusion::arrow::datatypes::{DECIMAL128_MAX_PRECISION, DataType, Field, FieldRef};
use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::common::{DFSchema, Result, exec_err, internal_err, plan_err};
use datafusion::logical_expr::ValueOrLambda::{Lambda, Value};
use datafusion::logical_expr::expr::{self, HigherOrderFunction};
use datafusion::logical_expr::scalar_doc_sections::DOC_SECTION_OTHER;
use datafusion::logical_expr::{
    ColumnarValue, Documentation, Expr, ExprSchemable, HigherOrderFunctionArgs,
    HigherOrderReturnFieldArgs, HigherOrderSignature, HigherOrderUDF, HigherOrderUDFImpl,
    LambdaArgument, LambdaParametersProgress, ValueOrLambda, Volatility,
};

use super::casts::{conversion, convert};
use super::collections::check_keys;
use super::common_type::common_type;
use super::elements::{Elements, collection_type, element_types};
use super::parameter::type_name;
use super::scalar::MAX_BATCH_BYTES;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Kind {
    Transform,
    Filter,
    /// `REDUCE` while DataFusion plans its lambda, whose result can widen the state's type.
    UntypedReduce,
    /// `REDUCE` whose initial value has the type of the state.
    Reduce,
}

pub(super) fn functions() -> [HigherOrderUDF; 3] {
    [
        function(Kind::Transform),
        function(Kind::Filter),
        function(Kind::UntypedReduce),
    ]
}

fn function(kind: Kind) -> HigherOrderUDF {
    let description = "A function of ksqlDB. See docs/sql/functions.md.";
    let documentation = Documentation::builder(DOC_SECTION_OTHER, description, kind.syntax());
    HigherOrderUDF::from(Invocation {
        kind,
        signature: HigherOrderSignature::user_defined(Volatility::Immutable),
        documentation: documentation.build(),
    })
}

impl Kind {
    fn syntax(self) -> &'static str {
        match self {
            Kind::Transform => {
                "TRANSFORM(array, x => ...) or TRANSFORM(map, (k, v) => ..., (k, v) => ...)"
            }
            Kind::Filter => "FILTER(array, x => ...) or FILTER(map, (k, v) => ...)",
            Kind::UntypedReduce | Kind::Reduce => {
                "REDUCE(array, state, (s, x) => ...) or REDUCE(map, state, (s, k, v) => ...)"
            }
        }
    }

    fn reject<T>(self) -> Result<T> {
        plan_err!("the arguments do not match {}", self.syntax())
    }
}

/// Checks the parameters of a planned call's lambdas, and fixes the type of a `REDUCE`'s state.
pub(crate) fn finish_call(call: &mut HigherOrderFunction, schema: &DFSchema) -> Result<()> {
    let called: &dyn Any = call.func.inner().as_ref();
    let Some(&Invocation { kind, .. }) = called.downcast_ref() else {
        return Ok(());
    };
    let lambdas = call.args.iter().filter_map(|it| match it {
        Expr::Lambda(lambda) => Some(lambda),
        _ => None,
    });
    for (lambda, passed) in lambdas.zip(call.lambda_parameters(schema)?) {
        if lambda.params.len() != passed.len() {
            return kind.reject();
        }
    }
    if let (Kind::UntypedReduce, [_, initial, Expr::Lambda(lambda)]) = (kind, &mut call.args[..]) {
        let state = match first_parameter_type(lambda)? {
            Some(state) => state,
            None => state_type(&initial.get_type(schema)?, &lambda.body.get_type(schema)?)?,
        };
        *initial = conversion(take(initial), &state, false);
        call.func = Arc::new(function(Kind::Reduce));
    }
    Ok(())
}

/// The type with which a lambda's body was planned, if the body uses that parameter.
fn first_parameter_type(lambda: &expr::Lambda) -> Result<Option<DataType>> {
    let name = &lambda.params[0];
    let mut found = None;
    lambda.body.apply(|expr| {
        Ok(match expr {
            Expr::Lambda(inner) if inner.params.contains(name) => TreeNodeRecursion::Jump,
            Expr::LambdaVariable(it) if it.name == *name => {
                found = it.field.as_ref().map(|it| it.data_type().clone());
                TreeNodeRecursion::Stop
            }
            _ => TreeNodeRecursion::Continue,
        })
    })?;
    Ok(found)
}

/// The type that holds both the initial value and the lambda's result.
fn state_type(initial: &DataType, result: &DataType) -> Result<DataType> {
    match common_type(initial, result) {
        // Each further step would add a digit.
        Some(DataType::Decimal128(_, scale)) if initial != result => {
            Ok(DataType::Decimal128(DECIMAL128_MAX_PRECISION, scale))
        }
        Some(common) => Ok(common),
        None => plan_err!(
            "the state of REDUCE is {}, but its lambda returns {}; add a CAST",
            type_name(initial),
            type_name(result)
        ),
    }
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Invocation {
    kind: Kind,
    signature: HigherOrderSignature,
    documentation: Documentation,
}

fn field(data_type: &DataType) -> FieldRef {
    Arc::new(Field::new("", data_type.clone(), true))
}

impl HigherOrderUDFImpl for Invocation {
    fn name(&self) -> &str {
        match self.kind {
            Kind::Transform => "transform",
            Kind::Filter => "filter",
            Kind::UntypedReduce | Kind::Reduce => "reduce",
        }
    }

    fn signature(&self) -> &HigherOrderSignature {
        &self.signature
    }

    fn documentation(&self) -> Option<&Documentation> {
        Some(&self.documentation)
    }

    fn coerce_value_types(&self, types: &[DataType]) -> Result<Vec<DataType>> {
        let collection = match types.first() {
            Some(it @ (DataType::List(_) | DataType::Map(..))) => it.clone(),
            Some(DataType::LargeList(it) | DataType::FixedSizeList(it, _)) => {
                DataType::List(it.clone())
            }
            Some(DataType::Null) => DataType::new_list(DataType::Null, true),
            _ => return self.kind.reject(),
        };
        Ok([&[collection], &types[1..]].concat())
    }

    fn lambda_parameters(
        &self,
        _: usize,
        fields: &[ValueOrLambda<FieldRef, Option<FieldRef>>],
    ) -> Result<LambdaParametersProgress> {
        use LambdaParametersProgress::{Complete, Partial};
        let [Value(collection), rest @ ..] = fields else {
            return self.kind.reject();
        };
        let element = element_types(collection.data_type());
        let element: Vec<FieldRef> = element.into_iter().map(field).collect();
        let with_state = |state: &DataType| [&[field(state)], &element[..]].concat();
        Ok(match (self.kind, element.len(), rest) {
            (Kind::Transform, 1, [Lambda(_)])
            | (Kind::Transform, 2, [Lambda(_), Lambda(_)])
            | (Kind::Filter, _, [Lambda(_)]) => Complete(vec![element.clone(); rest.len()]),
            (Kind::UntypedReduce, _, [Value(initial), Lambda(None)]) => {
                Partial(vec![Some(with_state(initial.data_type()))])
            }
            (Kind::UntypedReduce, _, [Value(initial), Lambda(Some(result))]) => {
                let state = state_type(initial.data_type(), result.data_type())?;
                Complete(vec![with_state(&state)])
            }
            (Kind::Reduce, _, [Value(initial), Lambda(_)]) => {
                Complete(vec![with_state(initial.data_type())])
            }
            _ => return self.kind.reject(),
        })
    }

    fn return_field_from_args(&self, args: HigherOrderReturnFieldArgs) -> Result<FieldRef> {
        let types = args.arg_fields.iter();
        let types = types.map(|(Value(it) | Lambda(it))| it.data_type().clone());
        let result = match (self.kind, &types.collect::<Vec<_>>()[..]) {
            (Kind::Transform, [_, key, _]) if key.is_nested() => {
                return plan_err!("the key of a MAP cannot be {}", type_name(key));
            }
            (Kind::Transform, [_, results @ ..]) => collection_type(results),
            (Kind::Filter, [collection, DataType::Boolean | DataType::Null]) => collection.clone(),
            (Kind::Filter, [_, other]) => {
                let found = type_name(other);
                return plan_err!("the lambda of FILTER must return a BOOLEAN, not {found}");
            }
            (Kind::UntypedReduce, [_, initial, result]) => state_type(initial, result)?,
            (Kind::Reduce, [_, state, _]) => state.clone(),
            _ => return self.kind.reject(),
        };
        Ok(field(&result))
    }

    /// A lambda does not run for an empty collection, so its parts must stay within it.
    fn short_circuits(&self) -> bool {
        true
    }

    fn clear_null_values(&self) -> bool {
        false
    }

    fn invoke_with_args(&self, call: HigherOrderFunctionArgs) -> Result<ColumnarValue> {
        let [Value(collection), rest @ ..] = &call.args[..] else {
            return internal_err!("{} has no collection", self.name());
        };
        let mut elements = Elements::of(&collection.to_array(call.number_rows)?)?;
        let result = call.return_type();
        let array = match (self.kind, rest) {
            (Kind::Transform, [Lambda(value)]) => {
                elements.columns = vec![apply(value, &elements)?];
                elements.finish(result)?
            }
            (Kind::Transform, [Lambda(key), Lambda(value)]) => {
                elements.columns = vec![apply(key, &elements)?, apply(value, &elements)?];
                check_keys(&elements)?;
                elements.finish(result)?
            }
            (Kind::Filter, [Lambda(test)]) => filter(elements, test)?.finish(result)?,
            (Kind::Reduce, [Value(initial), Lambda(step)]) => {
                reduce(&elements, &initial.to_array(call.number_rows)?, step)?
            }
            _ => return internal_err!("the arguments of {} were not checked", self.name()),
        };
        Ok(array.into())
    }
}

/// Runs a lambda. `rows` has the row that each value of the parameters belongs to.
fn evaluate(
    lambda: &LambdaArgument,
    parameters: &[ArrayRef],
    rows: impl FnOnce() -> UInt32Array,
) -> Result<ArrayRef> {
    let getters: Vec<_> = parameters.iter().map(|it| || Ok(it.clone())).collect();
    let getters = getters.iter();
    let getters: Vec<_> = getters
        .map(|it| it as &dyn Fn() -> Result<ArrayRef>)
        .collect();
    let spread = |captured: &[ArrayRef]| Ok(take_arrays(captured, &rows(), None)?);
    let result = lambda.evaluate(&getters, spread)?;
    result.into_array(parameters[0].len())
}

/// Runs a lambda on all elements.
fn apply(lambda: &LambdaArgument, elements: &Elements) -> Result<ArrayRef> {
    // Even without an element, a constant in the lambda could fail.
    if elements.columns[0].is_empty() {
        return Ok(new_empty_array(&DataType::Null));
    }
    evaluate(lambda, &elements.columns, || {
        let rows = 0..elements.rows();
        let rows = rows.flat_map(|row| repeat_n(row as u32, elements.range(row).len()));
        UInt32Array::from_iter_values(rows)
    })
}

fn filter(elements: Elements, test: &LambdaArgument) -> Result<Elements> {
    let passes = convert(&apply(test, &elements)?, &DataType::Boolean, false)?;
    let passes = passes.as_boolean();
    elements.select(|_, positions| {
        positions.retain(|it| passes.is_valid(*it) && passes.value(*it));
        Ok(())
    })
}

/// Step n runs the lambda on the n-th element of each row that has one. With the longest rows
/// first, those rows are a prefix, so the work is proportional to the number of elements.
fn reduce(elements: &Elements, initial: &ArrayRef, lambda: &LambdaArgument) -> Result<ArrayRef> {
    let nulls = initial.logical_nulls();
    let length = |row: u32| match nulls.as_ref().is_some_and(|it| it.is_null(row as usize)) {
        true => 0,
        false => elements.range(row as usize).len(),
    };
    let mut order: Vec<u32> = (0..elements.rows() as u32).collect();
    order.sort_by_key(|row| Reverse(length(*row)));
    let mut states = compute::take(initial, &UInt32Array::from(order.clone()), None)?;
    let mut finished = Vec::new();
    for step in 0.. {
        let active = order.partition_point(|row| length(*row) > step);
        if active < states.len() || active == 0 {
            finished.push(copy(&states, active..states.len())?);
            states = copy(&states, 0..active)?;
        }
        if active == 0 {
            break;
        }
        let rows = order[..active].iter().copied();
        let positions = rows
            .clone()
            .map(|row| elements.range(row as usize).start + step);
        let positions = UInt32Array::from_iter_values(positions.map(|it| it as u32));
        let mut parameters = take_arrays(&elements.columns, &positions, None)?;
        parameters.insert(0, states);
        let result = evaluate(lambda, &parameters, || UInt32Array::from_iter_values(rows))?;
        states = convert(&result, initial.data_type(), false)?;
        // A state can double with each element.
        if states.get_buffer_memory_size() > MAX_BATCH_BYTES {
            return exec_err!("REDUCE: the states for one batch exceed 256 MiB");
        }
    }
    let finished: Vec<&dyn Array> = finished.iter().rev().map(AsRef::as_ref).collect();
    let mut places = vec![0; order.len()];
    for (place, row) in order.iter().enumerate() {
        places[*row as usize] = place as u32;
    }
    let places = UInt32Array::from(places);
    Ok(compute::take(&concat(&finished)?, &places, None)?)
}

/// A slice would keep the memory of all rows.
fn copy(array: &ArrayRef, rows: Range<usize>) -> Result<ArrayRef> {
    let rows = UInt32Array::from_iter_values(rows.map(|it| it as u32));
    Ok(compute::take(array, &rows, None)?)
}
