//! The format `KAFKA`: one value, as the serializers of Kafka's Java client encode it.

use crate::builder::{Builder, Values};
use crate::error::{Converted, Invalid};
use crate::scalar::Scalar;
use crate::view::Cell;

#[inline]
pub fn read(bytes: &[u8], builder: &mut Builder) -> Converted {
    let scalar = match builder.values {
        Values::Int(_) => Scalar::Integer(i32::from_be_bytes(sized(bytes, builder)?).into()),
        Values::BigInt(_) => Scalar::Integer(i64::from_be_bytes(sized(bytes, builder)?)),
        Values::Double(_) => Scalar::Double(f64::from_be_bytes(sized(bytes, builder)?)),
        Values::String(_) => Scalar::String(str::from_utf8(bytes).map_err(Invalid::new)?),
        Values::Boolean(_) => match sized(bytes, builder)? {
            [byte @ 0..=1] => Scalar::Boolean(byte == 1),
            [byte] => return Err(builder.expected(format_args!("the byte {byte}"))),
        },
        _ => Scalar::Bytes(bytes),
    };
    builder.push(scalar)
}

#[inline]
fn sized<const N: usize>(bytes: &[u8], builder: &Builder) -> Converted<[u8; N]> {
    bytes.try_into().map_err(|_| {
        let (sql_type, found) = (builder.sql_type(), bytes.len());
        Invalid::new(format!("expected {sql_type} in {N} bytes, found {found}"))
    })
}

#[inline]
pub fn write(cell: Cell<'_>, out: &mut Vec<u8>) {
    match cell {
        Cell::Boolean(it) => out.push(it.into()),
        Cell::Int(it) => out.extend_from_slice(&it.to_be_bytes()),
        Cell::BigInt(it) => out.extend_from_slice(&it.to_be_bytes()),
        Cell::Double(it) => out.extend_from_slice(&it.to_be_bytes()),
        Cell::String(it) => out.extend_from_slice(it.as_bytes()),
        Cell::Bytes(it) => out.extend_from_slice(it),
        _ => unreachable!("the layout has rejected the other types"),
    }
}
