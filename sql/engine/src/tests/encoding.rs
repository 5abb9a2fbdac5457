//! The encoding of rows in the state.

use std::sync::Arc;

use datafusion::arrow::array::{
    ArrayRef, BinaryArray, BooleanArray, Decimal128Array, Float64Array, Int32Array, Int32Builder,
    LargeListArray, ListArray, MapBuilder, NullArray, StringBuilder, StringViewArray, StructArray,
};
use datafusion::arrow::datatypes::{Field, Int64Type};

use crate::codec::{Decoder, Encoder, Keys};

fn maps() -> ArrayRef {
    let mut maps = MapBuilder::new(None, StringBuilder::new(), Int32Builder::new());
    for (key, value) in [("a", Some(1)), ("b", None), ("c", Some(3))] {
        maps.keys().append_value(key);
        maps.values().append_option(value);
        maps.append(true).unwrap();
    }
    maps.append(false).unwrap();
    Arc::new(maps.finish())
}

fn columns() -> Vec<ArrayRef> {
    let lists = [
        Some(vec![Some(0)]),
        Some(vec![Some(1), None]),
        None,
        Some(vec![]),
    ];
    let long = "é".repeat(100);
    let mut columns: Vec<ArrayRef> = vec![
        Arc::new(NullArray::new(4)),
        Arc::new(BooleanArray::from(vec![
            Some(false),
            Some(true),
            None,
            Some(false),
        ])),
        Arc::new(Int32Array::from(vec![
            Some(0),
            Some(-2),
            None,
            Some(i32::MAX),
        ])),
        Arc::new(Float64Array::from(vec![
            Some(0.0),
            None,
            Some(-1.5),
            Some(f64::INFINITY),
        ])),
        Arc::new(Decimal128Array::from(vec![
            Some(0),
            Some(-1 << 70),
            None,
            Some(7),
        ])),
        Arc::new(StringViewArray::from(vec![
            Some("x"),
            Some(""),
            Some(&long),
            None,
        ])),
        Arc::new(BinaryArray::from(vec![
            Some(&b"x"[..]),
            None,
            Some(b"\0\xff"),
            Some(b""),
        ])),
        Arc::new(ListArray::from_iter_primitive::<Int64Type, _, _>(
            lists.clone(),
        )),
        Arc::new(LargeListArray::from_iter_primitive::<Int64Type, _, _>(
            lists,
        )),
        maps(),
    ];
    let field = |(index, it): (usize, &ArrayRef)| {
        Field::new(index.to_string(), it.data_type().clone(), true)
    };
    let (fields, nulls) = (
        columns.iter().enumerate().map(field).collect(),
        vec![true, true, true, false],
    );
    columns.push(Arc::new(StructArray::new(
        fields,
        columns.clone(),
        Some(nulls.into()),
    )));
    columns.iter().map(|it| it.slice(1, 3)).collect()
}

#[test]
fn sliced_and_nested_columns_survive_encoding() {
    let columns = columns();
    let (encoder, mut bytes) = (Encoder::new(&columns).unwrap(), Vec::new());
    (0..3).for_each(|row| encoder.write(row, &mut bytes));
    let mut decoder = Decoder::new(columns.iter().map(|it| it.data_type()));
    let rest = (0..3).fold(&bytes[..], |rest, _| decoder.read(rest).unwrap());
    assert!(rest.is_empty());
    assert_eq!(decoder.finish().unwrap(), columns);
}

#[test]
fn truncated_row_is_an_error() {
    let (columns, mut bytes) = (columns(), Vec::new());
    Encoder::new(&columns).unwrap().write(1, &mut bytes);
    for length in 0..bytes.len() {
        let mut decoder = Decoder::new(columns.iter().map(|it| it.data_type()));
        assert!(decoder.read(&bytes[..length]).is_err());
    }
}

#[test]
fn equal_floats_have_equal_keys() {
    let floats = Float64Array::from(vec![0.0, -0.0, f64::NAN, -f64::NAN]);
    let keys = Keys::new(&[Arc::new(floats)], 4).unwrap();
    assert_eq!([keys.key(0), keys.key(2)], [keys.key(1), keys.key(3)]);
}
