//! Functions on dates and times. The default zone is UTC, whatever the machine's zone is.

use std::rc::Rc;

use chrono::{DateTime, NaiveDateTime};
use datafusion::arrow::datatypes::{Date32Type, Time64MicrosecondType, TimestampMicrosecondType};
use datafusion::functions::datetime::expr_fn::now;
use datafusion::logical_expr::Expr;

use super::date_pattern::DatePattern;
use super::parameter::Parameter::{self, Date, Integer, Syntax, Text, Time, Timestamp};
use super::row::{Compiled, NoValue, Row, Value, compiled};
use super::scalar::{Body, Function};
use super::zone::Zone;

const DAY_MICROS: i64 = 86_400_000_000;
const PATTERN: Parameter = Syntax(|source| pattern(source).map(drop));
const ZONE: Parameter = Syntax(|name| Zone::new(name).map(drop));
const UNIT: Parameter = Syntax(|name| unit_micros(name).map(drop));

#[rustfmt::skip]
pub(super) static FUNCTIONS: &[Function] = &[
    Function::new("unix_timestamp", &[Timestamp], Body::Rewrite(|it, _| TO_MILLIS.udf().call(vec![or_now(it)]))).optional(1),
    Function::new("unix_date", &[Date], Body::Rewrite(|it, _| TO_DAYS.udf().call(vec![or_now(it)]))).optional(1),
    Function::new("from_unixtime", &[Integer], Body::Timestamp(from_millis)),
    Function::new("from_days", &[Integer], Body::Date(|row| to_date(row.integer(0)?))),
    Function::new("convert_tz", &[Timestamp, ZONE, ZONE], Body::Timestamp(convert)),
    Function::new("format_timestamp", &[Timestamp, PATTERN, ZONE], Body::Text(|row| format(row, timestamp(row, 0)?))).optional(1),
    Function::new("format_date", &[Date, PATTERN], Body::Text(|row| format(row, midnight(date(row, 0)?)?))),
    Function::new("format_time", &[Time, PATTERN], Body::Text(|row| format(row, time(row, 0)?))),
    Function::new("parse_timestamp", &[Text, PATTERN, ZONE], Body::Timestamp(parse)).optional(1),
    Function::new("parse_date", &[Text, PATTERN], Body::Date(parse_date)),
    Function::new("parse_time", &[Text, PATTERN], Body::Time(|row| Ok(parse_local(row)?.rem_euclid(DAY_MICROS)))),
    Function::new("timestampadd", &[UNIT, Integer, Timestamp], Body::Timestamp(|row| shift(row, timestamp(row, 2)?, 1))),
    Function::new("timestampsub", &[UNIT, Integer, Timestamp], Body::Timestamp(|row| shift(row, timestamp(row, 2)?, -1))),
    Function::new("dateadd", &[UNIT, Integer, Date], Body::Date(|row| shift_date(row, 1))),
    Function::new("datesub", &[UNIT, Integer, Date], Body::Date(|row| shift_date(row, -1))),
    Function::new("timeadd", &[UNIT, Integer, Time], Body::Time(|row| shift_time(row, 1))),
    Function::new("timesub", &[UNIT, Integer, Time], Body::Time(|row| shift_time(row, -1))),
    Function::new("timestamptostring", &[Integer, PATTERN, ZONE], Body::Text(|row| format(row, from_millis(row)?))).optional(1),
    Function::new("stringtotimestamp", &[Text, PATTERN, ZONE], Body::BigInt(|row| Ok(parse(row)?.div_euclid(1000)))).optional(1),
    Function::new("datetostring", &[Integer, PATTERN], Body::Text(|row| format(row, midnight(row.integer(0)?)?))),
    Function::new("stringtodate", &[Text, PATTERN], Body::Int(parse_date)),
];

static TO_MILLIS: Function = Function::new(
    "to_millis",
    &[Timestamp],
    Body::BigInt(|row| Ok(timestamp(row, 0)?.div_euclid(1000))),
);

static TO_DAYS: Function = Function::new(
    "to_days",
    &[Date],
    Body::Int(|row| row.primitive::<Date32Type>(0)),
);

fn or_now(mut arguments: Vec<Expr>) -> Expr {
    arguments.pop().unwrap_or_else(now)
}

fn timestamp(row: &Row, argument: usize) -> Value<i64> {
    row.primitive::<TimestampMicrosecondType>(argument)
}

fn date(row: &Row, argument: usize) -> Value<i64> {
    row.primitive::<Date32Type>(argument).map(i64::from)
}

fn time(row: &Row, argument: usize) -> Value<i64> {
    row.primitive::<Time64MicrosecondType>(argument)
}

fn zone(row: &Row, argument: usize) -> Value<Zone> {
    thread_local!(static ZONES: Compiled<Zone> = Compiled::default());
    match row.has(argument) {
        true => Ok(*compiled(&ZONES, row.text(argument)?, Zone::new)?),
        false => Ok(Zone::UTC),
    }
}

fn pattern(source: &str) -> Result<Rc<DatePattern>, String> {
    thread_local!(static PATTERNS: Compiled<DatePattern> = Compiled::default());
    compiled(&PATTERNS, source, DatePattern::new)
}

fn unit_micros(name: &str) -> Result<i64, String> {
    let units = [
        ("MICROSECOND", 1),
        ("MILLISECOND", 1000),
        ("SECOND", 1_000_000),
        ("MINUTE", 60_000_000),
        ("HOUR", 3_600_000_000),
        ("DAY", DAY_MICROS),
    ];
    let singular = name.strip_suffix(['s', 'S']).unwrap_or(name);
    let unit = units.iter().find(|it| it.0.eq_ignore_ascii_case(singular));
    unit.map(|it| it.1).ok_or_else(|| {
        format!("{name} is not a time unit; use MILLISECONDS, SECONDS, MINUTES, HOURS or DAYS")
    })
}

fn in_range<T>(value: Option<T>) -> Value<T> {
    value.ok_or_else(|| NoValue::Error("the time is out of range".to_owned()))
}

/// Accepts only the times that output formats can print.
fn calendar(micros: Option<i64>) -> Value<NaiveDateTime> {
    Ok(in_range(micros.and_then(DateTime::from_timestamp_micros))?.naive_utc())
}

fn micros(time: NaiveDateTime) -> i64 {
    time.and_utc().timestamp_micros()
}

fn from_millis(row: &Row) -> Value<i64> {
    calendar(row.integer(0)?.checked_mul(1000)).map(micros)
}

fn midnight(days: i64) -> Value<i64> {
    calendar(days.checked_mul(DAY_MICROS)).map(micros)
}

fn to_date(days: i64) -> Value<i32> {
    midnight(days).map(|_| days as i32)
}

fn format(row: &Row, micros: i64) -> Value<String> {
    Ok(pattern(row.text(1)?)?.format_in(micros, zone(row, 2)?)?)
}

fn parse(row: &Row) -> Value<i64> {
    Ok(pattern(row.text(1)?)?.parse_in(row.text(0)?, zone(row, 2)?)?)
}

fn parse_local(row: &Row) -> Value<i64> {
    Ok(micros(pattern(row.text(1)?)?.parse_local(row.text(0)?)?.0))
}

fn parse_date(row: &Row) -> Value<i32> {
    to_date(parse_local(row)?.div_euclid(DAY_MICROS))
}

fn convert(row: &Row) -> Value<i64> {
    let utc = in_range(zone(row, 1)?.to_utc(calendar(Some(timestamp(row, 0)?))?))?;
    in_range(utc.checked_add_offset(zone(row, 2)?.offset(utc))).map(micros)
}

fn interval(row: &Row, sign: i64) -> Value<i64> {
    in_range(
        row.integer(1)?
            .checked_mul(unit_micros(row.text(0)?)? * sign),
    )
}

fn shift(row: &Row, start: i64, sign: i64) -> Value<i64> {
    calendar(start.checked_add(interval(row, sign)?)).map(micros)
}

fn shift_date(row: &Row, sign: i64) -> Value<i32> {
    to_date(shift(row, midnight(date(row, 2)?)?, sign)?.div_euclid(DAY_MICROS))
}

fn shift_time(row: &Row, sign: i64) -> Value<i64> {
    Ok((time(row, 2)? + interval(row, sign)? % DAY_MICROS).rem_euclid(DAY_MICROS))
}
