//! Binary keys and values that no schema describes: integers as Kafka's serializers write them,
//! and any bytes in hexadecimal.
//!
//! Invariant: encoding a decoded text gives the same bytes.

use std::fmt;
use std::str::FromStr;

use ottla_machine::quoted;

/// How to convert between stored bytes and text. Integers are big-endian.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DataType(&'static str);

/// The types of a record's key and value. A type takes precedence over a schema.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DataTypes {
    /// The key's type.
    pub key: Option<DataType>,
    /// The value's type.
    pub value: Option<DataType>,
}

impl FromStr for DataType {
    type Err = String;

    fn from_str(text: &str) -> Result<DataType, String> {
        let name = DataType::NAMES.into_iter().find(|it| *it == text);
        name.map(DataType).ok_or_else(|| {
            let names = DataType::NAMES.join(", ");
            format!("{} is not a type: use one of {names}", quoted(text))
        })
    }
}

impl fmt::Display for DataType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.0)
    }
}

impl DataType {
    /// The names of all types.
    pub const NAMES: [&str; 9] = [
        "hex", "int8", "int16", "int32", "int64", "uint8", "uint16", "uint32", "uint64",
    ];

    /// The size in bytes and the least value of an integer type.
    fn integer(self) -> Option<(usize, i128)> {
        let (sign, bits) = self.0.split_once("int")?;
        let bits: usize = bits.parse().ok()?;
        Some((bits / 8, if sign == "u" { 0 } else { -1 << (bits - 1) }))
    }

    /// Whether the text is a number.
    pub(super) fn is_integer(self) -> bool {
        self.integer().is_some()
    }

    /// Returns the text. Fails if an integer has another size.
    pub fn decode(self, bytes: &[u8]) -> Result<Vec<u8>, String> {
        let Some((size, least)) = self.integer() else {
            let digits = bytes.iter().flat_map(|byte| [byte >> 4, byte & 15]);
            return Ok(digits.map(|it| b"0123456789abcdef"[it as usize]).collect());
        };
        if bytes.len() != size {
            return Err(format!(
                "its size is {}, but {self} needs {size}",
                bytes.len()
            ));
        }
        let sign = -i128::from(least < 0 && 0x80 <= bytes[0]);
        let number = (bytes.iter()).fold(sign, |number, byte| number << 8 | i128::from(*byte));
        Ok(number.to_string().into_bytes())
    }

    /// Returns the stored bytes. Hexadecimal text may start with `0x` and contain white space.
    pub fn encode(self, text: &[u8]) -> Result<Vec<u8>, String> {
        let text = String::from_utf8_lossy(text.trim_ascii());
        let invalid = |expected| format!("{} is not {self}: use {expected}", quoted(&text));
        let Some((size, least)) = self.integer() else {
            let digits = text.strip_prefix("0x").unwrap_or(&text).chars();
            let mut digits = (digits.filter(|it| !it.is_whitespace())).map(|it| it.to_digit(16));
            let mut bytes = Vec::new();
            while let Some(high) = digits.next() {
                let pair = high.zip(digits.next().flatten());
                let (high, low) = pair.ok_or_else(|| invalid("two digits for each byte".into()))?;
                bytes.push((high << 4 | low) as u8);
            }
            return Ok(bytes);
        };
        let most = least + (1 << (8 * size)) - 1;
        match text.parse::<i128>() {
            Ok(it) if (least..=most).contains(&it) => Ok(it.to_be_bytes()[16 - size..].to_vec()),
            _ => Err(invalid(format!("an integer from {least} to {most}"))),
        }
    }
}

#[cfg(test)]
mod tests {
    use ottla_machine::Rng;

    use super::*;

    #[test]
    fn decoded_bytes_encode_to_the_same_bytes() {
        let rng = &mut Rng::new([2; 32]);
        for it in DataType::NAMES.map(DataType) {
            for _ in 0..200 {
                let size = it.integer().map_or(rng.below(9) as usize, |it| it.0);
                let bytes = &rng.next_u64().to_be_bytes()[..size];
                assert_eq!(it.encode(&it.decode(bytes).unwrap()).unwrap(), bytes);
            }
        }
    }

    #[test]
    fn text_outside_the_type_is_rejected() {
        for (name, accepted, rejected) in [
            ("int8", "-128|127| +1 ", "-129|128|1.0||0x1"),
            (
                "uint64",
                "0|18446744073709551615",
                "-1|18446744073709551616",
            ),
            ("hex", "|0xFF|00 ff\n", "f|fg|+1|é0"),
        ] {
            let is_valid = |text: &str| DataType(name).encode(text.as_bytes()).is_ok();
            assert!(accepted.split('|').all(is_valid), "{name}");
            assert!(!rejected.split('|').any(is_valid), "{name}");
        }
    }
}
