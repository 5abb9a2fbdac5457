//! `HISTOGRAM`: the count of each distinct string. The state is two lists: strings and counts.

use std::collections::BTreeMap;
use std::sync::Arc;

use datafusion::arrow::array::{
    ArrayRef, AsArray, Int64Array, Int64Builder, MapBuilder, MapFieldNames, StringArray,
    StringBuilder,
};
use datafusion::arrow::datatypes::{DataType, Field, FieldRef, Int64Type};
use datafusion::common::utils::SingleRowListArrayBuilder;
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::utils::format_state_name;
use datafusion::logical_expr::{Accumulator, AggregateUDFImpl, Signature, Volatility};

use crate::types::SqlType;

#[derive(Debug, PartialEq, Eq, Hash)]
pub(super) struct Histogram(Signature);

impl Histogram {
    pub(super) fn new() -> Histogram {
        Histogram(Signature::exact(
            vec![DataType::Utf8],
            Volatility::Immutable,
        ))
    }
}

impl AggregateUDFImpl for Histogram {
    fn name(&self) -> &str {
        "histogram"
    }

    fn signature(&self) -> &Signature {
        &self.0
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(SqlType::Map(Box::new(SqlType::String), Box::new(SqlType::BigInt)).to_arrow())
    }

    fn state_fields(&self, args: StateFieldsArgs) -> Result<Vec<FieldRef>> {
        let list = |name, element| {
            let name = format_state_name(args.name, name);
            Arc::new(Field::new(name, DataType::new_list(element, true), true))
        };
        Ok(vec![
            list("values", DataType::Utf8),
            list("counts", DataType::Int64),
        ])
    }

    fn accumulator(&self, _: AccumulatorArgs) -> Result<Box<dyn Accumulator>> {
        Ok(Box::<Counts>::default())
    }
}

#[derive(Debug, Default)]
struct Counts {
    counts: BTreeMap<String, i64>,
    entry_bytes: usize,
}

impl Counts {
    fn add(&mut self, values: &ArrayRef, changes: impl Iterator<Item = i64>) {
        for (value, change) in values.as_string::<i32>().iter().flatten().zip(changes) {
            let bytes = size_of::<(String, i64)>() + value.len();
            match self.counts.get_mut(value) {
                Some(count) if *count + change != 0 => *count += change,
                Some(_) => {
                    self.counts.remove(value);
                    self.entry_bytes -= bytes;
                }
                None => {
                    self.counts.insert(value.to_owned(), change);
                    self.entry_bytes += bytes;
                }
            }
        }
    }
}

impl Accumulator for Counts {
    fn update_batch(&mut self, arguments: &[ArrayRef]) -> Result<()> {
        self.add(&arguments[0], std::iter::repeat(1));
        Ok(())
    }

    fn supports_retract_batch(&self) -> bool {
        true
    }

    fn retract_batch(&mut self, arguments: &[ArrayRef]) -> Result<()> {
        self.add(&arguments[0], std::iter::repeat(-1));
        Ok(())
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        let lists = |index: usize| states[index].as_list::<i32>().iter().flatten();
        for (values, counts) in lists(0).zip(lists(1)) {
            self.add(
                &values,
                counts.as_primitive::<Int64Type>().values().iter().copied(),
            );
        }
        Ok(())
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        let list = |it: ArrayRef| SingleRowListArrayBuilder::new(it).build_list_scalar();
        Ok(vec![
            list(Arc::new(StringArray::from_iter_values(self.counts.keys()))),
            list(Arc::new(Int64Array::from_iter_values(
                self.counts.values().copied(),
            ))),
        ])
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        let (entry, key, value) = ("entries".to_owned(), "key".to_owned(), "value".to_owned());
        let names = Some(MapFieldNames { entry, key, value });
        let mut map = MapBuilder::new(names, StringBuilder::new(), Int64Builder::new());
        for (value, count) in &self.counts {
            map.keys().append_value(value);
            map.values().append_value(*count);
        }
        map.append(true)?;
        Ok(ScalarValue::Map(Arc::new(map.finish())))
    }

    fn size(&self) -> usize {
        size_of_val(self) + self.entry_bytes
    }
}
