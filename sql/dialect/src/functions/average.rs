//! `AVG`, which rounds a decimal result as a division does. DataFusion's truncates, so this has it
//! compute one more digit, and lets a cast round.

use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, BooleanArray};
use datafusion::arrow::compute::cast_with_options;
use datafusion::arrow::datatypes::{DECIMAL128_MAX_PRECISION, DataType, Field, FieldRef};
use datafusion::common::format::DEFAULT_CAST_OPTIONS;
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::utils::AggregateOrderSensitivity;
use datafusion::logical_expr::{
    Accumulator, AggregateUDF, AggregateUDFImpl, EmitTo, GroupsAccumulator, ReversedUDAF, Signature,
};

/// It wraps DataFusion's function.
#[derive(Debug, PartialEq, Eq, Hash)]
pub(super) struct Average(pub(super) Arc<AggregateUDF>);

/// Asks for one more digit if the result is a decimal, and returns the type to round to.
fn extend(args: &mut AccumulatorArgs) -> Option<DataType> {
    let result = args.return_type().clone();
    let DataType::Decimal128(precision, scale @ ..38) = result else {
        return None;
    };
    let exact = DataType::Decimal128(DECIMAL128_MAX_PRECISION.min(precision + 1), scale + 1);
    args.return_field = Arc::new(Field::clone(&args.return_field).with_data_type(exact));
    Some(result)
}

impl AggregateUDFImpl for Average {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn aliases(&self) -> &[String] {
        self.0.aliases()
    }

    fn signature(&self) -> &Signature {
        self.0.signature()
    }

    fn return_type(&self, types: &[DataType]) -> Result<DataType> {
        self.0.return_type(types)
    }

    fn state_fields(&self, args: StateFieldsArgs) -> Result<Vec<FieldRef>> {
        self.0.state_fields(args)
    }

    fn accumulator(&self, mut args: AccumulatorArgs) -> Result<Box<dyn Accumulator>> {
        let result = extend(&mut args);
        let inner = self.0.accumulator(args)?;
        Ok(match result {
            Some(result) => Box::new(Rounded { inner, result }),
            None => inner,
        })
    }

    fn groups_accumulator_supported(&self, args: AccumulatorArgs) -> bool {
        self.0.groups_accumulator_supported(args)
    }

    fn create_groups_accumulator(
        &self,
        mut args: AccumulatorArgs,
    ) -> Result<Box<dyn GroupsAccumulator>> {
        let result = extend(&mut args);
        let inner = self.0.create_groups_accumulator(args)?;
        Ok(match result {
            Some(result) => Box::new(Rounded { inner, result }),
            None => inner,
        })
    }

    fn order_sensitivity(&self) -> AggregateOrderSensitivity {
        AggregateOrderSensitivity::Insensitive
    }

    fn reverse_expr(&self) -> ReversedUDAF {
        ReversedUDAF::Identical
    }
}

#[derive(Debug)]
struct Rounded<T> {
    inner: T,
    result: DataType,
}

impl Accumulator for Rounded<Box<dyn Accumulator>> {
    fn update_batch(&mut self, arguments: &[ArrayRef]) -> Result<()> {
        self.inner.update_batch(arguments)
    }

    fn supports_retract_batch(&self) -> bool {
        self.inner.supports_retract_batch()
    }

    fn retract_batch(&mut self, arguments: &[ArrayRef]) -> Result<()> {
        self.inner.retract_batch(arguments)
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        self.inner.merge_batch(states)
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        self.inner.state()
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        self.inner.evaluate()?.cast_to(&self.result)
    }

    fn size(&self) -> usize {
        self.inner.size()
    }
}

impl GroupsAccumulator for Rounded<Box<dyn GroupsAccumulator>> {
    fn update_batch(
        &mut self,
        arguments: &[ArrayRef],
        groups: &[usize],
        filter: Option<&BooleanArray>,
        group_count: usize,
    ) -> Result<()> {
        self.inner
            .update_batch(arguments, groups, filter, group_count)
    }

    fn merge_batch(
        &mut self,
        states: &[ArrayRef],
        groups: &[usize],
        group_count: usize,
    ) -> Result<()> {
        self.inner.merge_batch(states, groups, group_count)
    }

    fn state(&mut self, emit: EmitTo) -> Result<Vec<ArrayRef>> {
        self.inner.state(emit)
    }

    fn evaluate(&mut self, emit: EmitTo) -> Result<ArrayRef> {
        let exact = self.inner.evaluate(emit)?;
        Ok(cast_with_options(
            &exact,
            &self.result,
            &DEFAULT_CAST_OPTIONS,
        )?)
    }

    fn convert_to_state(
        &self,
        arguments: &[ArrayRef],
        filter: Option<&BooleanArray>,
    ) -> Result<Vec<ArrayRef>> {
        self.inner.convert_to_state(arguments, filter)
    }

    fn size(&self) -> usize {
        self.inner.size()
    }
}
