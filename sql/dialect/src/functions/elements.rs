//! One view of arrays and maps, for the functions that work on their elements.

use std::ops::Range;
use std::sync::Arc;

use datafusion::arrow::array::{
    Array, ArrayRef, AsArray, ListArray, MapArray, StructArray, UInt32Array,
};
use datafusion::arrow::buffer::{NullBuffer, OffsetBuffer};
use datafusion::arrow::compute::{cast, take_arrays};
use datafusion::arrow::datatypes::{DataType, Field};
use datafusion::common::{Result, exec_err, internal_err};

/// The elements of some arrays, or the entries of some maps. Arrow also stores elements behind
/// null rows and outside of a slice. Those are absent here, so that they cannot fail a function.
pub(super) struct Elements {
    pub(super) offsets: OffsetBuffer<i32>,
    pub(super) nulls: Option<NullBuffer>,
    /// The elements, or the keys and the values.
    pub(super) columns: Vec<ArrayRef>,
}

/// The type of an array's elements, or those of a map's keys and values. Other types have none.
pub(crate) fn element_types(collection: &DataType) -> Vec<&DataType> {
    match collection {
        DataType::List(element) => vec![element.data_type()],
        DataType::Map(entries, _) => match entries.data_type() {
            DataType::Struct(fields) => fields.iter().map(|it| it.data_type()).collect(),
            _ => Vec::new(),
        },
        _ => Vec::new(),
    }
}

/// The inverse of [`element_types`].
pub(crate) fn collection_type(elements: &[DataType]) -> DataType {
    let [key, value] = elements else {
        return DataType::new_list(elements[0].clone(), true);
    };
    let key = Field::new("key", key.clone(), false);
    let value = Field::new("value", value.clone(), true);
    let entries = Field::new_struct("entries", vec![key, value], false);
    DataType::Map(Arc::new(entries), false)
}

impl Elements {
    pub(super) fn of(array: &ArrayRef) -> Result<Elements> {
        let (offsets, mut columns) = if let Some(lists) = array.as_list_opt::<i32>() {
            (lists.value_offsets(), vec![lists.values().clone()])
        } else if let Some(maps) = array.as_map_opt() {
            (maps.value_offsets(), maps.entries().columns().to_vec())
        } else {
            return internal_err!("{} has no elements", array.data_type());
        };
        let ranges = (0..array.len()).map(|row| match array.is_valid(row) {
            true => offsets[row] as u32..offsets[row + 1] as u32,
            false => 0..0,
        });
        let offsets = OffsetBuffer::<i32>::from_lengths(ranges.clone().map(|it| it.len()));
        if offsets[array.len()] as usize != columns[0].len() {
            let used = UInt32Array::from_iter_values(ranges.flatten());
            columns = take_arrays(&columns, &used, None)?;
        }
        Ok(Elements {
            offsets,
            nulls: array.nulls().cloned(),
            columns,
        })
    }

    pub(super) fn rows(&self) -> usize {
        self.offsets.len() - 1
    }

    pub(super) fn is_null(&self, row: usize) -> bool {
        self.nulls.as_ref().is_some_and(|it| it.is_null(row))
    }

    /// The positions of a row's elements.
    pub(super) fn range(&self, row: usize) -> Range<usize> {
        self.offsets[row] as usize..self.offsets[row + 1] as usize
    }

    /// Lets `choose` remove, repeat and reorder the positions of each row's elements.
    pub(super) fn select(
        self,
        mut choose: impl FnMut(usize, &mut Vec<usize>) -> Result<()>,
    ) -> Result<Elements> {
        let mut chosen = Vec::with_capacity(self.columns[0].len());
        let mut lengths = Vec::with_capacity(self.rows());
        let mut positions = Vec::new();
        for row in 0..self.rows() {
            positions.clear();
            positions.extend(self.range(row));
            choose(row, &mut positions)?;
            lengths.push(positions.len());
            chosen.extend(positions.iter().map(|it| *it as u32));
        }
        Ok(Elements {
            offsets: OffsetBuffer::from_lengths(lengths),
            nulls: self.nulls,
            columns: take_arrays(&self.columns, &UInt32Array::from(chosen), None)?,
        })
    }

    /// Builds the arrays or maps.
    pub(super) fn finish(self, result: &DataType) -> Result<ArrayRef> {
        let columns = self.columns.iter().zip(element_types(result));
        let columns = columns.map(|(column, wanted)| cast(column, wanted));
        let mut columns = columns.collect::<Result<Vec<_>, _>>()?;
        match result {
            DataType::List(field) => {
                let values = columns.remove(0);
                let lists = ListArray::try_new(field.clone(), self.offsets, values, self.nulls)?;
                Ok(Arc::new(lists))
            }
            DataType::Map(field, _) if let DataType::Struct(fields) = field.data_type() => {
                if columns[0].logical_null_count() > 0 {
                    return exec_err!("the key of a MAP cannot be NULL");
                }
                let entries = StructArray::try_new(fields.clone(), columns, None)?;
                let maps =
                    MapArray::try_new(field.clone(), self.offsets, entries, self.nulls, false)?;
                Ok(Arc::new(maps))
            }
            other => internal_err!("{other} has no elements"),
        }
    }
}
