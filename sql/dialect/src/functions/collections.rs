//! The functions on arrays and maps that DataFusion lacks, or computes differently.

use std::sync::Arc;

use datafusion::arrow::array::{
    Array, ArrayRef, AsArray, ListArray, MapArray, StructArray, UInt32Array, new_null_array,
};
use datafusion::arrow::buffer::{NullBuffer, OffsetBuffer};
use datafusion::arrow::compute::{can_cast_types, cast, concat, take};
use datafusion::arrow::datatypes::{DataType, Field, Fields};
use datafusion::arrow::row::{RowConverter, Rows, SortField};
use datafusion::arrow::util::display::array_value_to_string;
use datafusion::common::{Result, ScalarValue, exec_err, internal_err, plan_err};
use datafusion::functions::core::coalesce;
use datafusion::functions_nested::{except, extract, length, string};
use datafusion::logical_expr::binary::comparison_coercion;
use datafusion::logical_expr::{self, Expr, ScalarFunctionArgs, lit};
use indexmap::IndexMap;

use super::canonical::comparator;
use super::casts::convert;
use super::elements::{Elements, collection_type, element_types};
use super::parameter::Parameter::{self, Any, Boolean, Integer, Map, Syntax, Text};
use super::parameter::type_name;
use super::row::check_length;
use super::scalar::{Body, Function, MAX_BATCH_BYTES};

const ARRAY: Parameter = Parameter::Array;
const DIRECTION: Parameter = Syntax(|name| is_descending(name).map(drop));

pub(super) static AS_VALUE: Function = Function::new(
    "as_value",
    &[Any],
    Body::Batch(|types| Ok(types[0].clone()), |it, _| Ok(it[0].clone())),
);

#[rustfmt::skip]
pub(super) static FUNCTIONS: &[Function] = &[
    Function::new("ifnull", &[Any, Any], Body::Rewrite(|it, _| coalesce().call(it))).optional(1),
    Function::new("array_length", &[ARRAY], Body::Rewrite(array_length)),
    Function::new("array_join", &[ARRAY, Text], Body::Rewrite(array_join)).optional(1),
    Function::new("array_intersect", &[ARRAY, ARRAY], Body::Rewrite(array_intersect)),
    Function::new("array_remove", &[ARRAY, Any], Body::Batch(removed_type, array_remove)),
    Function::new("array_sort", &[ARRAY, DIRECTION], Body::Batch(|types| Ok(types[0].clone()), array_sort)).optional(1),
    Function::new("slice", &[ARRAY, Integer, Integer], Body::Rewrite(|it, _| extract::array_slice_udf().call(it))),
    Function::new("as_map", &[ARRAY, ARRAY], Body::Batch(map_type, as_map)),
    Function::new("cube_explode", &[ARRAY], Body::Batch(cube_type, cube)),
    Function::new("entries", &[Map, Boolean], Body::Batch(entries_type, entries)),
    Function::new("map_union", &[Map, Map], Body::Batch(union_type, map_union)),
];

fn array_length(arguments: Vec<Expr>, types: &[DataType]) -> Expr {
    if types[0].is_null() {
        return lit(ScalarValue::Int32(None));
    }
    logical_expr::cast(length::array_length_udf().call(arguments), DataType::Int32)
}

fn array_join(mut arguments: Vec<Expr>, types: &[DataType]) -> Expr {
    let mut array = arguments.remove(0);
    if let [DataType::Float64 | DataType::Timestamp(..)] = element_types(&types[0])[..] {
        array = logical_expr::cast(array, DataType::new_list(DataType::Utf8, true));
    }
    let delimiter = match arguments.pop() {
        None => lit(","),
        Some(it) if it.as_literal().is_some_and(|it| !it.is_null()) => it,
        Some(it) => coalesce().call(vec![it, lit("")]),
    };
    string::array_to_string_udf().call(vec![array, delimiter, lit("null")])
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

fn removed_type(types: &[DataType]) -> Result<DataType> {
    match element_types(&types[0])[..] {
        [element] if !can_cast_types(&types[1], element) => {
            let (array, value) = (type_name(&types[0]), type_name(&types[1]));
            plan_err!("ARRAY_REMOVE cannot find {value} in {array}")
        }
        _ => Ok(types[0].clone()),
    }
}

fn array_remove(arguments: &[ArrayRef], result: &DataType) -> Result<ArrayRef> {
    if result.is_null() {
        return Ok(arguments[0].clone());
    }
    let elements = Elements::of(&arguments[0])?;
    let removed = convert(&arguments[1], elements.columns[0].data_type(), false)?;
    let compare = comparator(&elements.columns[0], &removed, false)?;
    let remaining = elements.select(|row, positions| {
        positions.retain(|it| compare(*it, row).is_ne());
        Ok(())
    })?;
    remaining.finish(result)
}

fn is_descending(direction: &str) -> Result<bool, String> {
    let is_one_of = |names: [&str; 2]| names.iter().any(|it| it.eq_ignore_ascii_case(direction));
    match (
        is_one_of(["ASC", "ASCENDING"]),
        is_one_of(["DESC", "DESCENDING"]),
    ) {
        (false, false) => Err(format!(
            "'{direction}' is not a direction; use 'ASC' or 'DESC'"
        )),
        (_, is_descending) => Ok(is_descending),
    }
}

fn array_sort(arguments: &[ArrayRef], result: &DataType) -> Result<ArrayRef> {
    if result.is_null() {
        return Ok(arguments[0].clone());
    }
    let mut elements = Elements::of(&arguments[0])?;
    let directions = arguments.get(1).map(|it| it.as_string::<i32>());
    elements.nulls = NullBuffer::union(
        elements.nulls.as_ref(),
        directions.and_then(|it| it.nulls()),
    );
    let values = &elements.columns[0];
    let ascending = comparator(values, values, false)?;
    let descending = comparator(values, values, true)?;
    let sorted = elements.select(|row, positions| {
        let direction = match directions {
            Some(it) if it.is_valid(row) => it.value(row),
            _ => "ASC",
        };
        let compare = match is_descending(direction) {
            Ok(false) => &ascending,
            Ok(true) => &descending,
            Err(message) => return exec_err!("ARRAY_SORT: {message}"),
        };
        positions.sort_by(|one, other| compare(*one, *other));
        Ok(())
    })?;
    sorted.finish(result)
}

fn map_type(types: &[DataType]) -> Result<DataType> {
    let element = |array| {
        element_types(array)
            .pop()
            .cloned()
            .unwrap_or(DataType::Null)
    };
    Ok(collection_type(&[element(&types[0]), element(&types[1])]))
}

fn as_map(arguments: &[ArrayRef], result: &DataType) -> Result<ArrayRef> {
    if arguments.iter().any(|it| it.data_type().is_null()) {
        return Ok(new_null_array(result, arguments[0].len()));
    }
    let keys = Elements::of(&arguments[0])?;
    let values = Elements::of(&arguments[1])?;
    let nulls = NullBuffer::union(keys.nulls.as_ref(), values.nulls.as_ref());
    let without_null_rows = |mut elements: Elements| {
        if elements.nulls == nulls {
            return Ok(elements);
        }
        elements.nulls.clone_from(&nulls);
        elements.select(|row, positions| {
            if nulls.as_ref().is_some_and(|it| it.is_null(row)) {
                positions.clear();
            }
            Ok(())
        })
    };
    let mut entries = without_null_rows(keys)?;
    let values = without_null_rows(values)?;
    if entries.offsets[..] != values.offsets[..] {
        return exec_err!("AS_MAP: the arrays of keys and values differ in their length");
    }
    entries.columns.extend(values.columns);
    check_keys(&entries)?;
    entries.finish(result)
}

/// Rejects a map that would have a key twice.
pub(super) fn check_keys(entries: &Elements) -> Result<()> {
    let keys = &entries.columns[0];
    let compare = comparator(keys, keys, false)?;
    let mut positions = Vec::new();
    for row in 0..entries.rows() {
        positions.clear();
        positions.extend(entries.range(row).filter(|it| keys.is_valid(*it)));
        positions.sort_unstable_by(|one, other| compare(*one, *other));
        if let Some(pair) = positions
            .windows(2)
            .find(|it| compare(it[0], it[1]).is_eq())
        {
            let key = array_value_to_string(keys, pair[0])?;
            return exec_err!("a MAP cannot have the key {key} twice");
        }
    }
    Ok(())
}

fn cube_type(types: &[DataType]) -> Result<DataType> {
    match element_types(&types[0])[..] {
        [element] => Ok(DataType::new_list(
            DataType::new_list(element.clone(), true),
            true,
        )),
        _ => plan_err!("CUBE_EXPLODE needs an ARRAY"),
    }
}

/// For each array, all ways to replace some of its elements with null. The binder explodes them.
fn cube(arguments: &[ArrayRef], result: &DataType) -> Result<ArrayRef> {
    let elements = Elements::of(&arguments[0])?;
    let nulls = elements.columns[0].logical_nulls();
    let is_present = |position: &usize| nulls.as_ref().is_none_or(|it| it.is_valid(*position));
    let (mut counts, mut lengths, mut chosen) = (Vec::new(), Vec::new(), Vec::new());
    for row in 0..elements.rows() {
        let range = elements.range(row);
        let present = range.clone().filter(is_present).count();
        let count = if elements.is_null(row) {
            0
        } else {
            1u128 << present.min(64)
        };
        let size = count * range.len().max(1) as u128;
        if check_length(size).is_err() || chosen.len() > MAX_BATCH_BYTES / 8 {
            return exec_err!("CUBE_EXPLODE: the combinations of {present} values are too many");
        }
        for combination in 0..count {
            let mut bit = count;
            for position in range.clone() {
                bit >>= u32::from(is_present(&position));
                chosen.push((combination & bit != 0).then_some(position as u32));
            }
            lengths.push(range.len());
        }
        counts.push(count as usize);
    }
    let combinations = Elements {
        offsets: OffsetBuffer::from_lengths(lengths),
        nulls: None,
        columns: vec![take(
            &elements.columns[0],
            &UInt32Array::from(chosen),
            None,
        )?],
    };
    let cubes = Elements {
        offsets: OffsetBuffer::from_lengths(counts),
        nulls: elements.nulls,
        columns: vec![combinations.finish(element_types(result)[0])?],
    };
    cubes.finish(result)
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
