//! `ATTR`: the one value that all rows of a group have. The state is two lists: the distinct values
//! and their counts, so that a table can remove a row.

use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, AsArray, Int64Array};
use datafusion::arrow::datatypes::{DataType, Field, FieldRef, Int64Type};
use datafusion::common::utils::SingleRowListArrayBuilder;
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::utils::format_state_name;
use datafusion::logical_expr::{Accumulator, AggregateUDFImpl, Signature, Volatility};
use indexmap::IndexMap;

use super::collect::list_state;

#[derive(Debug, PartialEq, Eq, Hash)]
pub(super) struct Attr(Signature);

impl Attr {
    pub(super) fn new() -> Attr {
        Attr(Signature::any(1, Volatility::Immutable))
    }
}

impl AggregateUDFImpl for Attr {
    fn name(&self) -> &str {
        "attr"
    }

    fn signature(&self) -> &Signature {
        &self.0
    }

    fn return_type(&self, types: &[DataType]) -> Result<DataType> {
        Ok(types[0].clone())
    }

    fn state_fields(&self, args: StateFieldsArgs) -> Result<Vec<FieldRef>> {
        let name = format_state_name(args.name, "counts");
        let counts = Field::new(name, DataType::new_list(DataType::Int64, true), true);
        Ok(vec![list_state(&args), Arc::new(counts)])
    }

    fn accumulator(&self, args: AccumulatorArgs) -> Result<Box<dyn Accumulator>> {
        Ok(Box::new(Counts::new(args.return_type(), false)))
    }

    fn create_sliding_accumulator(&self, args: AccumulatorArgs) -> Result<Box<dyn Accumulator>> {
        Ok(Box::new(Counts::new(args.return_type(), true)))
    }
}

#[derive(Debug)]
struct Counts {
    value_type: DataType,
    /// If no row is ever removed, the second value decides the result, and later ones are dropped.
    retracts: bool,
    counts: IndexMap<ScalarValue, i64>,
}

impl Counts {
    fn new(value_type: &DataType, retracts: bool) -> Counts {
        Counts {
            value_type: value_type.clone(),
            retracts,
            counts: IndexMap::default(),
        }
    }

    fn add(&mut self, values: &ArrayRef, change: impl Fn(usize) -> i64) -> Result<()> {
        for row in 0..values.len() {
            if !self.retracts && self.counts.len() > 1 {
                break;
            }
            let value = ScalarValue::try_from_array(values, row)?.compacted();
            let entry = self.counts.entry(value);
            let index = entry.index();
            let count = entry.or_insert(0);
            *count += change(row);
            if *count == 0 {
                self.counts.swap_remove_index(index);
            }
        }
        Ok(())
    }
}

impl Accumulator for Counts {
    fn update_batch(&mut self, arguments: &[ArrayRef]) -> Result<()> {
        self.add(&arguments[0], |_| 1)
    }

    fn supports_retract_batch(&self) -> bool {
        self.retracts
    }

    fn retract_batch(&mut self, arguments: &[ArrayRef]) -> Result<()> {
        self.add(&arguments[0], |_| -1)
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        let lists = |index: usize| states[index].as_list::<i32>().iter().flatten();
        for (values, counts) in lists(0).zip(lists(1)) {
            self.add(&values, |row| counts.as_primitive::<Int64Type>().value(row))?;
        }
        Ok(())
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        let values: Vec<_> = self.counts.keys().cloned().collect();
        let counts = Int64Array::from_iter_values(self.counts.values().copied());
        Ok(vec![
            ScalarValue::List(ScalarValue::new_list_nullable(&values, &self.value_type)),
            SingleRowListArrayBuilder::new(Arc::new(counts)).build_list_scalar(),
        ])
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        match self.counts.first() {
            Some((value, _)) if self.counts.len() == 1 => Ok(value.clone()),
            _ => ScalarValue::try_from(&self.value_type),
        }
    }

    fn size(&self) -> usize {
        size_of_val(self) + self.counts.keys().map(|it| it.size() + 8).sum::<usize>()
    }
}
