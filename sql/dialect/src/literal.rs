//! Gives numbers ksqlDB's types, and reads the booleans and dates that strings stand for.

use std::borrow::Cow;

use datafusion::arrow::array::timezone::Tz;
use datafusion::arrow::compute::kernels::cast_utils::string_to_datetime;
use datafusion::common::{Result, ScalarValue, plan_datafusion_err};

/// An integer is an `INT` or else a `BIGINT`, a number with an exponent is a `DOUBLE`, and any
/// other is the smallest `DECIMAL` that has its digits.
pub(crate) fn number(text: &str) -> Result<ScalarValue> {
    if let Ok(value) = text.parse::<i32>() {
        return Ok(value.into());
    } else if let Ok(value) = text.parse::<i64>() {
        return Ok(value.into());
    }
    let value = if text.contains(['e', 'E']) {
        let double = text.parse::<f64>().ok();
        double.filter(|it| it.is_finite()).map(ScalarValue::from)
    } else {
        decimal(text)
    };
    value.ok_or_else(|| {
        plan_datafusion_err!(
            "the number {text} is out of range; a DECIMAL has at most 38 digits, and a DOUBLE has \
             an exponent of at most 308"
        )
    })
}

fn decimal(text: &str) -> Option<ScalarValue> {
    let (integer, fraction) = text.split_once('.').unwrap_or((text, ""));
    let unscaled: i128 = format!("{integer}{fraction}").parse().ok()?;
    let digits = integer.trim_start_matches(['-', '0']).len() + fraction.len();
    let precision = u8::try_from(digits.max(1)).ok().filter(|it| *it <= 38)?;
    let scale = fraction.len() as i8;
    Some(ScalarValue::Decimal128(Some(unscaled), precision, scale))
}

/// Reads `true`, `yes`, `false`, `no`, or a start of one of them, in any case.
pub(crate) fn boolean(text: &str) -> Option<bool> {
    let words = [
        ("true", true),
        ("yes", true),
        ("false", false),
        ("no", false),
    ];
    let is_start = |word: &str| {
        word.get(..text.len())
            .is_some_and(|it| it.eq_ignore_ascii_case(text))
    };
    let found = words.iter().find(|it| !text.is_empty() && is_start(it.0));
    found.map(|it| it.1)
}

/// Adds the missing parts to a timestamp that stops after one of its parts, such as `2026-01` or
/// `2026-01-31T12+01:00`. Any other text stays as it is.
pub(crate) fn complete_timestamp(text: &str) -> Cow<'_, str> {
    const START_OF_YEAR: &str = "0000-01-01T00:00:00";
    let time = text.get(10..).unwrap_or("");
    let zone = time.find(['+', '-', 'Z']).map_or(text.len(), |it| it + 10);
    let (local, zone) = text.split_at(zone);
    let fits = |(found, model): (u8, u8)| match model {
        b'T' => b"Tt ".contains(&found),
        b'-' | b':' => found == model,
        _ => found.is_ascii_digit(),
    };
    let is_at_boundary = [4, 7, 10, 13, 16].contains(&local.len());
    match is_at_boundary && local.bytes().zip(START_OF_YEAR.bytes()).all(fits) {
        true => format!("{local}{}{zone}", &START_OF_YEAR[local.len()..]).into(),
        false => text.into(),
    }
}

/// Reads `2026-01-31T12:00:00.123+01:00` as microseconds. The text may stop after any part, and
/// the default zone is UTC.
pub(crate) fn timestamp_micros(text: &str) -> Result<i64> {
    match string_to_datetime(&"+00:00".parse::<Tz>()?, &complete_timestamp(text)) {
        Ok(time) => Ok(time.timestamp_micros()),
        Err(_) => Err(plan_datafusion_err!(
            "'{text}' is not a timestamp; write it as '2026-01-31T12:00:00.000+01:00', or a start \
             of that"
        )),
    }
}
