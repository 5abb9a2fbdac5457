//! The functions on arrays and maps that DataFusion lacks, or computes differently.

use std::sync::Arc;

use datafusion::arrow::array::{
    Array, ArrayRef, AsArray, ListArray, MapArray, StructArray, UInt32Array,
};
use datafusion::arrow::buffer::{NullBuffer, OffsetBuffer};
use datafusion::arrow::compute::{cast, concat, take};
use datafusion::arrow::datatypes::{DataType, Field, Fields};
use datafusion::arrow::row::{RowConverter, Rows, SortField};
use datafusion::common::{Result, internal_err, plan_err};
use datafusion::functions::core::coalesce;
use datafusion::functions_nested::{
    array_compact, except, extract, length, map, remove, sort, string,
};
use datafusion::logical_expr::binary::comparison_coercion;
use datafusion::logical_expr::{self, Expr, ScalarFunctionArgs, lit};
use indexmap::IndexMap;

use super::parameter::Parameter::{self, Any, Boolean, Integer, Map, Text};
use super::parameter::type_name;
use super::scalar::{Body, Function};

const ARRAY: Parameter = Parameter::Array;

#[rustfmt::skip]
pub(super) static FUNCTIONS: &[Function] = &[
    Function::new("as_value", &[Any], Body::Batch(|types| Ok(types[0].clone()), |it, _| Ok(it[0].clone()))),
    Function::new("ifnull", &[Any, Any], Body::Rewrite(|it, _| coalesce().call(it))).optional(1),
    Function::new("array_length", &[ARRAY], Body::Rewrite(array_length)),
    Function::new("array_join", &[ARRAY, Text], Body::Rewrite(array_join)).optional(1),
    Function::new("array_intersect", &[ARRAY, ARRAY], Body::Rewrite(array_intersect)),
    Function::new("array_remove", &[ARRAY, Any], Body::Rewrite(array_remove)),
    Function::new("array_sort", &[ARRAY, Text], Body::Rewrite(array_sort)).optional(1),
    Function::new("slice", &[ARRAY, Integer, Integer], Body::Rewrite(|it, _| extract::array_slice_udf().call(it))),
    Function::new("as_map", &[ARRAY, ARRAY], Body::Rewrite(|it, _| map::map_udf().call(it))),
    Function::new("entries", &[Map, Boolean], Body::Batch(entries_type, entries)),
    Function::new("map_union", &[Map, Map], Body::Batch(union_type, map_union)),
];

fn array_length(arguments: Vec<Expr>, _: &[DataType]) -> Expr {
    logical_expr::cast(length::array_length_udf().call(arguments), DataType::Int32)
}

fn array_join(mut arguments: Vec<Expr>, _: &[DataType]) -> Expr {
    arguments.resize(2, lit(","));
    arguments.push(lit("null"));
    string::array_to_string_udf().call(arguments)
}

static INTERSECTION: Function = Function::new(
    "intersection",
    &[ARRAY, ARRAY],
    Body::Batch(|types| Ok(types[0].clone()), intersection),
);

/// DataFusion's result has the order of the longer array, and ksqlDB's that of the first.
fn array_intersect(arguments: Vec<Expr>, types: &[DataType]) -> Expr {
    let common = comparison_coercion(&types[0], &types[1]).unwrap_or(types[0].clone());
    let widen = |it| logical_expr::cast(it, common.clone());
    INTERSECTION
        .udf()
        .call(arguments.into_iter().map(widen).collect())
}

fn intersection(arguments: &[ArrayRef], _: &DataType) -> Result<ArrayRef> {
    let except = except::array_except_udf();
    let except = |first: &ArrayRef, second: &ArrayRef| {
        let field = Arc::new(Field::new("", first.data_type().clone(), true));
        let call = ScalarFunctionArgs {
            args: vec![first.clone().into(), second.clone().into()],
            arg_fields: vec![field.clone(); 2],
            number_rows: first.len(),
            return_field: field,
            config_options: Arc::default(),
        };
        except.invoke_with_args(call)?.into_array(first.len())
    };
    except(&arguments[0], &except(&arguments[0], &arguments[1])?)
}

fn array_remove(mut arguments: Vec<Expr>, types: &[DataType]) -> Expr {
    if !types[1].is_null() {
        return remove::array_remove_all_udf().call(arguments);
    }
    arguments.pop();
    array_compact::array_compact_udf().call(arguments)
}

fn array_sort(mut arguments: Vec<Expr>, _: &[DataType]) -> Expr {
    arguments.resize(2, lit("ASC"));
    arguments.push(lit("NULLS LAST"));
    sort::array_sort_udf().call(arguments)
}

/// The fields of the structs that `ENTRIES` returns for a type of map.
fn entry_fields(map: &DataType) -> Result<Fields> {
    if let DataType::Map(entries, _) = map
        && let DataType::Struct(fields) = entries.data_type()
    {
        let fields = ["K", "V"].into_iter().zip(fields);
        return Ok(fields
            .map(|(name, it)| Field::new(name, it.data_type().clone(), true))
            .collect());
    }
    plan_err!("expected a MAP, not {}", type_name(map))
}

fn entries_type(types: &[DataType]) -> Result<DataType> {
    Ok(DataType::new_list(
        DataType::Struct(entry_fields(&types[0])?),
        true,
    ))
}

fn comparable(keys: &ArrayRef) -> Result<Rows> {
    let converter = RowConverter::new(vec![SortField::new(keys.data_type().clone())])?;
    Ok(converter.convert_columns(std::slice::from_ref(keys))?)
}

/// The positions of a row's entries in the array of all entries.
fn positions(maps: &MapArray, row: usize) -> std::ops::Range<u32> {
    let offsets = maps.value_offsets();
    if maps.is_valid(row) {
        offsets[row] as u32..offsets[row + 1] as u32
    } else {
        0..0
    }
}

fn entries(arguments: &[ArrayRef], _: &DataType) -> Result<ArrayRef> {
    let (maps, sorted) = (arguments[0].as_map(), arguments[1].as_boolean());
    let keys = comparable(maps.keys())?;
    let (mut order, mut lengths) = (Vec::new(), Vec::new());
    for (row, sorted) in sorted.iter().enumerate() {
        let start = order.len();
        order.extend(positions(maps, row));
        lengths.push(order.len() - start);
        if sorted == Some(true) {
            order[start..].sort_by_key(|it| keys.row(*it as usize));
        }
    }
    let columns = take(maps.entries(), &UInt32Array::from(order), None)?
        .as_struct()
        .columns()
        .to_vec();
    let entries = StructArray::try_new(entry_fields(maps.data_type())?, columns, None)?;
    let element = Arc::new(Field::new_list_field(entries.data_type().clone(), true));
    let (offsets, nulls) = (OffsetBuffer::from_lengths(lengths), maps.nulls().cloned());
    Ok(Arc::new(ListArray::try_new(
        element,
        offsets,
        Arc::new(entries),
        nulls,
    )?))
}

fn union_type(types: &[DataType]) -> Result<DataType> {
    let result = if types[0].is_null() {
        &types[1]
    } else {
        &types[0]
    };
    let fields = entry_fields(result)?;
    if !types[1].is_null() && entry_fields(&types[1])? != fields {
        let (first, second) = (type_name(&types[0]), type_name(&types[1]));
        return plan_err!("MAP_UNION needs maps of one type, not {first} and {second}; use CAST");
    }
    Ok(result.clone())
}

fn map_union(arguments: &[ArrayRef], result: &DataType) -> Result<ArrayRef> {
    let DataType::Map(field, _) = result else {
        return internal_err!("the result of MAP_UNION is not a map");
    };
    let (first, second) = (cast(&arguments[0], result)?, cast(&arguments[1], result)?);
    let (first, second) = (first.as_map(), second.as_map());
    let all = concat(&[first.entries(), second.entries()])?;
    let keys = comparable(all.as_struct().column(0))?;
    let (mut order, mut lengths) = (Vec::new(), Vec::new());
    for row in 0..first.len() {
        let later = positions(second, row).map(|it| it + first.entries().len() as u32);
        let both = positions(first, row).chain(later);
        let latest: IndexMap<_, _> = both.map(|it| (keys.row(it as usize), it)).collect();
        lengths.push(latest.len());
        order.extend(latest.into_values());
    }
    let entries = take(&all, &UInt32Array::from(order), None)?
        .as_struct()
        .clone();
    let nulls: NullBuffer = (0..first.len())
        .map(|it| first.is_valid(it) || second.is_valid(it))
        .collect();
    let offsets = OffsetBuffer::from_lengths(lengths);
    Ok(Arc::new(MapArray::try_new(
        field.clone(),
        offsets,
        entries,
        Some(nulls),
        false,
    )?))
}
