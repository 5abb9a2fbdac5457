//! A sum of floats from which a value can be removed without a trace, for aggregates over tables.
//!
//! It adds the significands as integers, in one bucket for each 32 exponents. Three more buckets
//! count the infinities and NaNs. The total therefore depends only on the values that it has.

use crate::conversion::Part;
use crate::error::{Error, Result};

const INFINITY: u8 = 64;
const NEGATIVE_INFINITY: u8 = 65;
const NAN: u8 = 66;

/// The buckets that are not zero, in ascending order.
#[derive(Default)]
pub(super) struct ExactSum(Vec<(u8, i128)>);

impl ExactSum {
    pub(super) const PART: Part = Part::List {
        count_bytes: 1,
        item_bytes: 17,
    };

    /// Continues from a rounded total.
    pub(super) fn starting_at(total: f64) -> ExactSum {
        let mut sum = ExactSum::default();
        // An infinite total has lost the other values, so no removal may make it finite.
        sum.add(total, if total.is_finite() { 1 } else { i64::MAX });
        sum
    }

    /// Adds a value a number of times. -1 removes it.
    pub(super) fn add(&mut self, value: f64, times: i64) {
        let exponent = (value.to_bits() >> 52 & 0x7ff) as u32;
        let fraction = i128::from(value.to_bits() & ((1 << 52) - 1));
        let sign = if value < 0.0 { -1 } else { 1 };
        let (bucket, amount) = match exponent {
            0x7ff if value.is_nan() => (NAN, 1),
            0x7ff if value < 0.0 => (NEGATIVE_INFINITY, 1),
            0x7ff => (INFINITY, 1),
            0 => (0, sign * (fraction << 1)),
            _ => (
                (exponent / 32) as u8,
                sign * ((fraction | 1 << 52) << (exponent % 32)),
            ),
        };
        let found = self.0.binary_search_by_key(&bucket, |it| it.0);
        let index = found.unwrap_or_else(|index| {
            self.0.insert(index, (bucket, 0));
            index
        });
        let total = &mut self.0[index].1;
        *total = total.wrapping_add(amount * i128::from(times));
        if *total == 0 {
            self.0.remove(index);
        }
    }

    pub(super) fn total(&self) -> f64 {
        let term = |&(bucket, amount): &(u8, i128)| match bucket {
            INFINITY => f64::INFINITY,
            NEGATIVE_INFINITY => f64::NEG_INFINITY,
            NAN.. => f64::NAN,
            _ => {
                // One power of two could be out of range although the product is not.
                let power = 32 * i32::from(bucket) - 1075;
                amount as f64 * 2f64.powi(power / 2) * 2f64.powi(power - power / 2)
            }
        };
        let total = self.0.iter().map(term).fold(0.0, |all, it| all + it);
        if total.is_nan() { f64::NAN } else { total }
    }

    pub(super) fn write(&self, out: &mut Vec<u8>) {
        out.push(self.0.len() as u8);
        for (bucket, amount) in &self.0 {
            out.push(*bucket);
            out.extend_from_slice(&amount.to_be_bytes());
        }
    }

    /// Reads the sum at the start of `bytes`, if there is any, and moves past it.
    pub(super) fn read(bytes: &mut &[u8]) -> Result<Option<ExactSum>> {
        let Some(&count) = bytes.split_off_first() else {
            return Ok(None);
        };
        let bucket = |_| {
            let (bucket, amount) = bytes.split_off(..17)?.split_first()?;
            Some((*bucket, i128::from_be_bytes(amount.try_into().ok()?)))
        };
        let buckets: Option<Vec<_>> = (0..count).map(bucket).collect();
        Ok(Some(ExactSum(buckets.ok_or_else(Error::corrupt)?)))
    }
}
