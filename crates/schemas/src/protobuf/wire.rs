//! Reads and writes the fields of Protobuf's binary encoding, without a schema.

use crate::limits::VALUE_DEPTH;

pub const VARINT: u32 = 0;
pub const FIXED64: u32 = 1;
pub const DELIMITED: u32 = 2;
pub const GROUP: u32 = 3;
pub const GROUP_END: u32 = 4;
pub const FIXED32: u32 = 5;

const TRUNCATED: &str = "the data ends in the middle of a value";

/// One occurrence of a field.
#[derive(Clone, Copy)]
pub struct Record<'a> {
    pub number: u32,
    pub wire_type: u32,
    /// The value, without a length prefix or a group's end marker.
    pub bytes: &'a [u8],
}

pub fn read_varint(input: &mut &[u8]) -> Result<u64, &'static str> {
    let mut value = 0;
    for shift in (0..64).step_by(7) {
        let byte = *input.split_off_first().ok_or(TRUNCATED)?;
        value |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Ok(value);
        }
    }
    Err("a varint is longer than 10 bytes")
}

pub fn read_fixed<const N: usize>(input: &mut &[u8]) -> Result<[u8; N], &'static str> {
    let (bytes, rest) = input.split_first_chunk().ok_or(TRUNCATED)?;
    *input = rest;
    Ok(*bytes)
}

pub fn read_record<'a>(input: &mut &'a [u8]) -> Result<Record<'a>, &'static str> {
    let (number, wire_type) = read_key(input)?;
    let bytes = read_value(input, number, wire_type, 0)?;
    Ok(Record {
        number,
        wire_type,
        bytes,
    })
}

pub fn read_key(input: &mut &[u8]) -> Result<(u32, u32), &'static str> {
    match u32::try_from(read_varint(input)?) {
        Ok(key) if key >> 3 != 0 => Ok((key >> 3, key & 7)),
        _ => Err("the data has an invalid field number"),
    }
}

fn read_value<'a>(
    input: &mut &'a [u8],
    number: u32,
    wire_type: u32,
    depth: usize,
) -> Result<&'a [u8], &'static str> {
    let start = *input;
    let length = match wire_type {
        VARINT => return read_varint(input).map(|_| &start[..start.len() - input.len()]),
        FIXED64 => 8,
        FIXED32 => 4,
        DELIMITED => usize::try_from(read_varint(input)?).map_err(|_| TRUNCATED)?,
        GROUP if depth == VALUE_DEPTH => return Err("the groups are nested too deeply"),
        GROUP => loop {
            let body = &start[..start.len() - input.len()];
            let (inner, wire_type) = read_key(input)?;
            if (inner, wire_type) == (number, GROUP_END) {
                return Ok(body);
            }
            read_value(input, inner, wire_type, depth + 1)?;
        },
        _ => return Err("the data has an invalid wire type"),
    };
    input.split_off(..length).ok_or(TRUNCATED)
}

/// The encoded message without the fields that have these numbers.
pub fn without(mut message: &[u8], numbers: &[u32]) -> Result<Vec<u8>, &'static str> {
    let mut out = Vec::with_capacity(message.len());
    while !message.is_empty() {
        let start = message;
        if !numbers.contains(&read_record(&mut message)?.number) {
            out.extend_from_slice(&start[..start.len() - message.len()]);
        }
    }
    Ok(out)
}

pub fn write_varint(value: u64, out: &mut Vec<u8>) {
    prost::encoding::encode_varint(value, out);
}

pub fn write_key(number: u32, wire_type: u32, out: &mut Vec<u8>) {
    write_varint(u64::from(number << 3 | wire_type), out);
}

pub fn write_bytes(bytes: &[u8], out: &mut Vec<u8>) {
    write_varint(bytes.len() as u64, out);
    out.extend_from_slice(bytes);
}

/// Inserts the length of `out[start..]` in front of it.
pub fn prefix_length(start: usize, out: &mut Vec<u8>) {
    let end = out.len();
    write_varint((end - start) as u64, out);
    let prefix = out.len() - end;
    out[start..].rotate_right(prefix);
}

pub fn zigzag(value: i64) -> u64 {
    ((value << 1) ^ (value >> 63)) as u64
}

pub fn unzigzag(value: u64) -> i64 {
    (value >> 1) as i64 ^ -((value & 1) as i64)
}
