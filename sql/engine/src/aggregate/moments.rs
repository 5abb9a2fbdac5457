//! DataFusion's variances, covariances and correlations keep the rounding error of a value that
//! they retract, so a corrected outlier would spoil a table's statistics forever. This accumulator
//! keeps exact sums of the values, their squares and their products instead.
//!
//! Its state is DataFusion's, rounded from those sums, and then the sums as one more value.
//! DataFusion's accumulator evaluates the former, which is also all that release 0.3.0 stored.

use datafusion::arrow::array::{Array, ArrayRef, AsArray};
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::{DataType, Float64Type, UInt64Type};
use datafusion::common::{self, ScalarValue, internal_err};
use datafusion::logical_expr::Accumulator;
use num_bigint::BigInt;

use crate::conversion::Part;
use crate::error::{Error, Result};

/// The number of infinities and NaNs in a rounded state, which no retraction brings to zero.
const UNKNOWN_COUNT: i64 = i64::MAX / 2;

#[derive(Clone, Copy, Debug)]
pub(super) enum Statistic {
    Variance,
    Covariance,
    Correlation,
}

/// A value of DataFusion's state. The index is that of an argument.
#[derive(Clone, Copy)]
enum Field {
    Mean(usize),
    /// The sum of the products of two arguments' deviations from their means.
    Deviations(usize, usize),
}

impl Statistic {
    pub(super) fn of(function: &str) -> Option<Statistic> {
        match function {
            "stddev" | "stddev_pop" | "var" | "var_pop" => Some(Statistic::Variance),
            "covar_pop" | "covar_samp" => Some(Statistic::Covariance),
            "corr" => Some(Statistic::Correlation),
            _ => None,
        }
    }

    /// The fields after the count.
    fn fields(self) -> &'static [Field] {
        use Field::{Deviations, Mean};
        match self {
            Statistic::Variance => &[Mean(0), Deviations(0, 0)],
            Statistic::Covariance => &[Mean(0), Mean(1), Deviations(0, 1)],
            Statistic::Correlation => &[
                Mean(0),
                Deviations(0, 0),
                Mean(1),
                Deviations(1, 1),
                Deviations(0, 1),
            ],
        }
    }
}

/// The number `digits * 2^exponent`. Its digits are odd or zero, so each value has one form.
#[derive(Clone, Debug, Default)]
struct Exact {
    digits: BigInt,
    exponent: i32,
}

impl Exact {
    fn new(digits: BigInt, exponent: i32) -> Exact {
        digits
            .trailing_zeros()
            .map_or_else(Exact::default, |zeros| Exact {
                digits: &digits >> zeros,
                exponent: exponent + zeros as i32,
            })
    }

    /// An infinity or NaN gives zero.
    fn of(value: f64) -> Exact {
        let fraction = (value.to_bits() & ((1 << 52) - 1)) as i64;
        let sign = if value < 0.0 { -1 } else { 1 };
        match (value.to_bits() >> 52 & 0x7ff) as i32 {
            0x7ff => Exact::default(),
            0 => Exact::new((sign * fraction).into(), -1074),
            biased => Exact::new((sign * (fraction | 1 << 52)).into(), biased - 1075),
        }
    }

    fn times(&self, other: &Exact) -> Exact {
        Exact::new(&self.digits * &other.digits, self.exponent + other.exponent)
    }

    fn scaled(&self, factor: i64) -> Exact {
        Exact::new(&self.digits * factor, self.exponent)
    }

    fn plus(&self, other: &Exact) -> Exact {
        let least = self.exponent.min(other.exponent);
        let aligned = |it: &Exact| &it.digits << (it.exponent - least);
        Exact::new(aligned(self) + aligned(other), least)
    }

    fn divided(&self, divisor: i64) -> f64 {
        let dropped = self.digits.bits().saturating_sub(120);
        let digits = i128::try_from(&self.digits >> dropped).expect("120 bits fit");
        let power = self.exponent + dropped as i32;
        // One power of two could be out of range although the product is not.
        digits as f64 / divisor as f64 * 2f64.powi(power / 2) * 2f64.powi(power - power / 2)
    }

    fn write(&self, out: &mut Vec<u8>) {
        let digits = self.digits.to_signed_bytes_be();
        out.extend_from_slice(&(self.exponent as i16).to_be_bytes());
        out.extend_from_slice(&(digits.len() as u16).to_be_bytes());
        out.extend_from_slice(&digits);
    }

    fn read(bytes: &mut &[u8]) -> Option<Exact> {
        let exponent = i16::from_be_bytes(take(bytes)?);
        let length = u16::from_be_bytes(take(bytes)?);
        let digits = BigInt::from_signed_bytes_be(bytes.split_off(..usize::from(length))?);
        Some(Exact::new(digits, exponent.into()))
    }
}

fn take<const N: usize>(bytes: &mut &[u8]) -> Option<[u8; N]> {
    bytes.split_off(..N)?.try_into().ok()
}

#[derive(Debug)]
pub(super) struct Moments {
    statistic: Statistic,
    count: i64,
    /// For each argument, the infinities and NaNs, which the sums leave out.
    non_finite: [i64; 2],
    sums: [Exact; 2],
    /// By the sum of the two arguments' indexes.
    products: [Exact; 3],
}

impl Moments {
    pub(super) const PART: Part = Part::List {
        count_bytes: 2,
        item_bytes: 1,
    };

    pub(super) fn new(statistic: Statistic) -> Moments {
        Moments {
            statistic,
            count: 0,
            non_finite: [0; 2],
            sums: Default::default(),
            products: Default::default(),
        }
    }

    /// Reads the last value of a state at the start of `bytes`, if there is one, and moves past it.
    pub(super) fn read(statistic: Statistic, bytes: &mut &[u8]) -> Result<Option<Moments>> {
        let length = take(bytes).map_or(0, u16::from_be_bytes);
        if length == 0 {
            return Ok(None);
        }
        let mut parse = || {
            let own = &mut bytes.split_off(..usize::from(length))?;
            let mut moments = Moments::new(statistic);
            for count in [&mut moments.count]
                .into_iter()
                .chain(&mut moments.non_finite)
            {
                *count = i64::from_be_bytes(take(own)?);
            }
            for sum in moments.sums.iter_mut().chain(&mut moments.products) {
                *sum = Exact::read(own)?;
            }
            Some(moments)
        };
        parse().map(Some).ok_or_else(Error::corrupt)
    }

    fn encode(&self) -> Vec<u8> {
        let counts = [self.count].into_iter().chain(self.non_finite);
        let mut own: Vec<u8> = counts.flat_map(i64::to_be_bytes).collect();
        (self.sums.iter().chain(&self.products)).for_each(|it| it.write(&mut own));
        [&(own.len() as u16).to_be_bytes(), &own[..]].concat()
    }

    /// Adds each row without a null a number of times. -1 removes it.
    fn add(&mut self, arguments: &[ArrayRef], times: i64) -> common::Result<()> {
        let columns = arguments.iter().map(|it| cast(it, &DataType::Float64));
        let columns = columns.collect::<Result<Vec<_>, _>>()?;
        for row in (0..columns[0].len()).filter(|row| columns.iter().all(|it| it.is_valid(*row))) {
            let mut values: [Exact; 2] = Default::default();
            for (index, column) in columns.iter().enumerate() {
                let value = column.as_primitive::<Float64Type>().value(row);
                self.non_finite[index] += times * i64::from(!value.is_finite());
                values[index] = Exact::of(value);
            }
            for field in self.statistic.fields() {
                let (sum, term) = match *field {
                    Field::Mean(index) => (&mut self.sums[index], values[index].clone()),
                    Field::Deviations(one, other) => (
                        &mut self.products[one + other],
                        values[one].times(&values[other]),
                    ),
                };
                *sum = sum.plus(&term.scaled(times));
            }
            self.count += times;
            if self.count == 0 {
                // This drops the error of a rounded state.
                *self = Moments::new(self.statistic);
            }
        }
        Ok(())
    }

    fn rounded(&self, field: Field) -> f64 {
        match field {
            _ if self.count == 0 => 0.0,
            Field::Mean(index) if self.non_finite[index] == 0 => {
                self.sums[index].divided(self.count)
            }
            Field::Deviations(one, other)
                if self.non_finite[one] == 0 && self.non_finite[other] == 0 =>
            {
                let correction = self.sums[one].times(&self.sums[other]).scaled(-1);
                let total = self.products[one + other]
                    .scaled(self.count)
                    .plus(&correction);
                let deviations = total.divided(self.count);
                // Only the error of a rounded state can make squares negative.
                if one == other {
                    deviations.max(0.0)
                } else {
                    deviations
                }
            }
            _ => f64::NAN,
        }
    }
}

impl Accumulator for Moments {
    fn update_batch(&mut self, arguments: &[ArrayRef]) -> common::Result<()> {
        self.add(arguments, 1)
    }

    fn retract_batch(&mut self, arguments: &[ArrayRef]) -> common::Result<()> {
        self.add(arguments, -1)
    }

    fn supports_retract_batch(&self) -> bool {
        true
    }

    /// Continues from one rounded state.
    fn merge_batch(&mut self, states: &[ArrayRef]) -> common::Result<()> {
        assert_eq!(self.count, 0, "the groups of a table never merge");
        self.count = states[0].as_primitive::<UInt64Type>().value(0) as i64;
        let mut means: [Exact; 2] = Default::default();
        for (field, state) in self.statistic.fields().iter().zip(&states[1..]) {
            let value = state.as_primitive::<Float64Type>().value(0);
            match *field {
                Field::Mean(index) => {
                    self.non_finite[index] = if value.is_finite() { 0 } else { UNKNOWN_COUNT };
                    means[index] = Exact::of(value);
                    self.sums[index] = means[index].scaled(self.count);
                }
                Field::Deviations(one, other) => {
                    let of_means = self.sums[one].times(&means[other]);
                    self.products[one + other] = Exact::of(value).plus(&of_means);
                }
            }
        }
        Ok(())
    }

    fn state(&mut self) -> common::Result<Vec<ScalarValue>> {
        let mut state = vec![ScalarValue::from(self.count as u64)];
        let fields = self.statistic.fields().iter();
        state.extend(fields.map(|it| ScalarValue::from(self.rounded(*it))));
        state.push(ScalarValue::Binary(Some(self.encode())));
        Ok(state)
    }

    fn evaluate(&mut self) -> common::Result<ScalarValue> {
        internal_err!("DataFusion's accumulator evaluates the state")
    }

    fn size(&self) -> usize {
        size_of::<Moments>()
    }
}
