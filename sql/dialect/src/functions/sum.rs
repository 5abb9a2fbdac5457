//! `SUM`, for which overflow is an error. It adds in the order of the rows, so that a sum of
//! doubles does not depend on the batches. The state is the sum and the count of its values.

use std::fmt;
use std::sync::Arc;

use datafusion::arrow::array::{
    Array, ArrayRef, ArrowNativeTypeOp, AsArray, BooleanArray, Int64Array, PrimitiveArray,
};
use datafusion::arrow::buffer::NullBuffer;
use datafusion::arrow::datatypes::{
    ArrowPrimitiveType, DECIMAL128_MAX_PRECISION, DataType, Decimal128Type, Field, FieldRef,
    Float64Type, Int64Type,
};
use datafusion::arrow::error::ArrowError;
use datafusion::common::{Result, ScalarValue, exec_datafusion_err, plan_err};
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::utils::{AggregateOrderSensitivity, format_state_name};
use datafusion::logical_expr::{
    Accumulator, AggregateUDFImpl, EmitTo, GroupsAccumulator, ReversedUDAF, Signature, Volatility,
};

use super::collect::{Collector, list_state};
use super::parameter::type_name;

/// The planner replaces a call under the name `SUM_LIST` with a `SUM` of each array's total.
#[derive(Debug, PartialEq, Eq, Hash)]
pub(super) struct Sum(Signature, &'static str);

impl Sum {
    pub(super) fn new(name: &'static str) -> Sum {
        Sum(Signature::user_defined(Volatility::Immutable), name)
    }
}

impl AggregateUDFImpl for Sum {
    fn name(&self) -> &str {
        self.1
    }

    fn signature(&self) -> &Signature {
        &self.0
    }

    fn coerce_types(&self, types: &[DataType]) -> Result<Vec<DataType>> {
        Ok(vec![match types {
            [decimal @ DataType::Decimal128(..)] => decimal.clone(),
            [it] if it.is_integer() || it.is_null() => DataType::Int64,
            [it] if it.is_floating() => DataType::Float64,
            _ => {
                let given: Vec<_> = types.iter().map(type_name).collect();
                return plan_err!("SUM takes one number, not ({})", given.join(", "));
            }
        }])
    }

    fn return_type(&self, types: &[DataType]) -> Result<DataType> {
        Ok(match types[0] {
            DataType::Decimal128(precision, scale) => {
                DataType::Decimal128(DECIMAL128_MAX_PRECISION.min(precision + 10), scale)
            }
            _ => types[0].clone(),
        })
    }

    fn state_fields(&self, args: StateFieldsArgs) -> Result<Vec<FieldRef>> {
        if args.is_distinct {
            return Ok(vec![list_state(&args)]);
        }
        let field = |name, it| Arc::new(Field::new(format_state_name(args.name, name), it, true));
        Ok(vec![
            field("sum", args.return_type().clone()),
            field("count", DataType::Int64),
        ])
    }

    fn accumulator(&self, args: AccumulatorArgs) -> Result<Box<dyn Accumulator>> {
        let result = args.return_type().clone();
        if !args.is_distinct {
            return Ok(single(&result));
        }
        let values = Collector::distinct(args.expr_fields[0].data_type());
        Ok(Box::new(DistinctSum { values, result }))
    }

    fn groups_accumulator_supported(&self, args: AccumulatorArgs) -> bool {
        !args.is_distinct
    }

    fn groups_accumulator_supported_for_types(
        &self,
        _: &[DataType],
        distinct: bool,
    ) -> Option<bool> {
        Some(!distinct)
    }

    fn create_groups_accumulator(
        &self,
        args: AccumulatorArgs,
    ) -> Result<Box<dyn GroupsAccumulator>> {
        Ok(match args.return_type() {
            result @ DataType::Int64 => Box::new(Sums::<Int64Type>::new(result, 0)),
            result @ DataType::Float64 => Box::new(Sums::<Float64Type>::new(result, 0)),
            result => Box::new(Sums::<Decimal128Type>::new(result, 0)),
        })
    }

    fn order_sensitivity(&self) -> AggregateOrderSensitivity {
        AggregateOrderSensitivity::Insensitive
    }

    fn reverse_expr(&self) -> ReversedUDAF {
        ReversedUDAF::Identical
    }
}

fn single(result: &DataType) -> Box<dyn Accumulator> {
    match result {
        DataType::Int64 => Box::new(Sums::<Int64Type>::new(result, 1)),
        DataType::Float64 => Box::new(Sums::<Float64Type>::new(result, 1)),
        _ => Box::new(Sums::<Decimal128Type>::new(result, 1)),
    }
}

/// The sums of groups. As an [`Accumulator`], it has one group.
struct Sums<T: ArrowPrimitiveType> {
    sums: Vec<T::Native>,
    counts: Vec<i64>,
    result: DataType,
}

impl<T: ArrowPrimitiveType> fmt::Debug for Sums<T> {
    fn fmt(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        write!(formatter, "Sums({})", self.result)
    }
}

impl<T: ArrowPrimitiveType> Sums<T> {
    fn new(result: &DataType, groups: usize) -> Sums<T> {
        Sums {
            sums: vec![T::Native::ZERO; groups],
            counts: vec![0; groups],
            result: result.clone(),
        }
    }

    fn resize(&mut self, groups: usize) {
        self.sums.resize(groups, T::Native::ZERO);
        self.counts.resize(groups, 0);
    }

    fn overflow(&self, _: ArrowError) -> datafusion::error::DataFusionError {
        exec_datafusion_err!("SUM overflows {}", type_name(&self.result))
    }

    /// Adds each valid value, with its count, to its group.
    fn add(
        &mut self,
        values: &ArrayRef,
        valid: Option<&NullBuffer>,
        group: impl Fn(usize) -> usize,
        count: impl Fn(usize) -> i64,
    ) -> Result<()> {
        for (row, value) in values.as_primitive::<T>().values().iter().enumerate() {
            if valid.is_none_or(|it| it.is_valid(row)) {
                let group = group(row);
                self.sums[group] = self.sums[group]
                    .add_checked(*value)
                    .map_err(|it| self.overflow(it))?;
                self.counts[group] += count(row);
            }
        }
        Ok(())
    }

    fn merge(&mut self, states: &[ArrayRef], group: impl Fn(usize) -> usize) -> Result<()> {
        let counts = states[1].as_primitive::<Int64Type>().values();
        self.add(&states[0], states[0].nulls(), group, |row| counts[row])
    }

    fn to_state(&self, sums: Vec<T::Native>, counts: Vec<i64>) -> Result<Vec<ArrayRef>> {
        let nulls: NullBuffer = counts.iter().map(|it| *it != 0).collect();
        let sums = PrimitiveArray::<T>::new(sums.into(), Some(nulls));
        let sums: ArrayRef = Arc::new(sums.with_data_type(self.result.clone()));
        if let Some(decimals) = sums.as_primitive_opt::<Decimal128Type>() {
            let fits = decimals.validate_decimal_precision(decimals.precision());
            fits.map_err(|it| self.overflow(it))?;
        }
        Ok(vec![sums, Arc::new(Int64Array::from(counts))])
    }
}

/// The rows that are not null, and that pass the filter.
fn selected(values: &ArrayRef, filter: Option<&BooleanArray>) -> Option<NullBuffer> {
    let passed = filter.map(|it| NullBuffer::new(it.values().clone()));
    let passed = NullBuffer::union(passed.as_ref(), filter.and_then(|it| it.nulls()));
    NullBuffer::union(values.nulls(), passed.as_ref())
}

impl<T: ArrowPrimitiveType> GroupsAccumulator for Sums<T> {
    fn update_batch(
        &mut self,
        arguments: &[ArrayRef],
        groups: &[usize],
        filter: Option<&BooleanArray>,
        group_count: usize,
    ) -> Result<()> {
        self.resize(group_count);
        let valid = selected(&arguments[0], filter);
        self.add(&arguments[0], valid.as_ref(), |row| groups[row], |_| 1)
    }

    fn merge_batch(
        &mut self,
        states: &[ArrayRef],
        groups: &[usize],
        group_count: usize,
    ) -> Result<()> {
        self.resize(group_count);
        self.merge(states, |row| groups[row])
    }

    fn state(&mut self, emit: EmitTo) -> Result<Vec<ArrayRef>> {
        let (sums, counts) = (
            emit.take_needed(&mut self.sums),
            emit.take_needed(&mut self.counts),
        );
        self.to_state(sums, counts)
    }

    fn evaluate(&mut self, emit: EmitTo) -> Result<ArrayRef> {
        Ok(GroupsAccumulator::state(self, emit)?.swap_remove(0))
    }

    fn convert_to_state(
        &self,
        arguments: &[ArrayRef],
        filter: Option<&BooleanArray>,
    ) -> Result<Vec<ArrayRef>> {
        let values = arguments[0].as_primitive::<T>().values().to_vec();
        let counts = match selected(&arguments[0], filter) {
            Some(valid) => valid.iter().map(i64::from).collect(),
            None => vec![1; values.len()],
        };
        self.to_state(values, counts)
    }

    fn size(&self) -> usize {
        self.sums.capacity() * size_of::<T::Native>() + self.counts.capacity() * size_of::<i64>()
    }
}

impl<T: ArrowPrimitiveType> Accumulator for Sums<T> {
    fn update_batch(&mut self, arguments: &[ArrayRef]) -> Result<()> {
        self.add(&arguments[0], arguments[0].nulls(), |_| 0, |_| 1)
    }

    fn supports_retract_batch(&self) -> bool {
        true
    }

    fn retract_batch(&mut self, arguments: &[ArrayRef]) -> Result<()> {
        for value in arguments[0].as_primitive::<T>().iter().flatten() {
            self.counts[0] -= 1;
            // Rounding errors must not outlive the values that caused them.
            self.sums[0] = match self.counts[0] {
                0 => T::Native::ZERO,
                _ => self.sums[0]
                    .sub_checked(value)
                    .map_err(|it| self.overflow(it))?,
            };
        }
        Ok(())
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        self.merge(states, |_| 0)
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        let state = self.to_state(self.sums.clone(), self.counts.clone())?;
        state
            .iter()
            .map(|it| ScalarValue::try_from_array(it, 0))
            .collect()
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        Ok(Accumulator::state(self)?.swap_remove(0))
    }

    fn size(&self) -> usize {
        size_of_val(self) + GroupsAccumulator::size(self)
    }
}

#[derive(Debug)]
struct DistinctSum {
    values: Collector,
    result: DataType,
}

impl Accumulator for DistinctSum {
    fn update_batch(&mut self, arguments: &[ArrayRef]) -> Result<()> {
        self.values.update_batch(arguments)
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        self.values.merge_batch(states)
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        self.values.state()
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        let (values, mut sum) = (self.values.values(), single(&self.result));
        if !values.is_empty() {
            sum.update_batch(&[ScalarValue::iter_to_array(values)?])?;
        }
        sum.evaluate()
    }

    fn size(&self) -> usize {
        self.values.size()
    }
}
