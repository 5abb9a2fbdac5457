//! The primitives of Avro's binary encoding.

use crate::error::Error;

pub fn put_long(out: &mut Vec<u8>, number: i64) {
    let mut rest = ((number << 1) ^ (number >> 63)) as u64;
    while rest >= 0x80 {
        out.push(rest as u8 | 0x80);
        rest >>= 7;
    }
    out.push(rest as u8);
}

pub fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    put_long(out, bytes.len() as i64);
    out.extend_from_slice(bytes);
}

/// The bytes that are not decoded yet.
pub struct Input<'a>(pub &'a [u8]);

/// An error for bytes that no writer of the schema produces.
pub fn malformed(problem: impl std::fmt::Display) -> Error {
    Error::new(format!(
        "{problem}: the data is corrupt, or was written with another schema"
    ))
}

impl<'a> Input<'a> {
    pub fn take(&mut self, count: usize) -> Result<&'a [u8], Error> {
        let taken = self.0.split_off(..count);
        taken.ok_or_else(|| malformed("the data ends inside this value"))
    }

    pub fn array<const N: usize>(&mut self) -> Result<[u8; N], Error> {
        Ok(self.take(N)?.try_into().expect("the slice has N bytes"))
    }

    pub fn long(&mut self) -> Result<i64, Error> {
        let mut bits = 0_u64;
        for shift in (0..64).step_by(7) {
            let [byte] = self.array()?;
            if shift == 63 && byte > 1 {
                break;
            }
            bits |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Ok((bits >> 1) as i64 ^ -((bits & 1) as i64));
            }
        }
        Err(malformed("an integer has more than 64 bits"))
    }

    pub fn int(&mut self) -> Result<i32, Error> {
        let number = self.long()?;
        i32::try_from(number).map_err(|_| malformed(format_args!("{number} is not an int")))
    }

    pub fn bytes(&mut self) -> Result<&'a [u8], Error> {
        let length = self.long()?;
        let negative = |_| malformed(format_args!("a length is {length}"));
        self.take(usize::try_from(length).map_err(negative)?)
    }

    /// The branch of a union or the symbol of an enum.
    pub fn choice<'b, T>(&mut self, choices: &'b [T], what: &str) -> Result<&'b T, Error> {
        let index = self.long()?;
        let choice = usize::try_from(index).ok().and_then(|it| choices.get(it));
        choice.ok_or_else(|| malformed(format_args!("the schema has no {what} number {index}")))
    }

    /// The number of items in the next block of an array or a map, which is 0 at the end.
    pub fn block(&mut self) -> Result<u64, Error> {
        let count = self.long()?;
        // A negative count is followed by the block's size, for readers that skip it.
        if count < 0 {
            self.long()?;
        }
        Ok(count.unsigned_abs())
    }
}

pub fn utf8(bytes: &[u8]) -> Result<&str, Error> {
    std::str::from_utf8(bytes).map_err(|_| malformed("a string is not valid UTF-8"))
}
