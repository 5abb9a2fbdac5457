//! Flink's names, types and literals, and its conversions of times.

use datafusion::arrow::datatypes::{DataType, TimeUnit};
use datafusion::common::ScalarValue;
use ottla_sql_dialect::{Error, Result, SqlType};

const DAY_MS: u64 = 86_400_000;

/// The error for something that has no equivalent.
pub(crate) fn untranslatable(what: impl std::fmt::Display) -> Error {
    Error::new(format!("cannot translate to Flink SQL: {what}"))
}

pub(crate) fn name(name: &str) -> String {
    format!("`{}`", name.replace('`', "``"))
}

/// A literal is always on one line, because tools split scripts at a semicolon that ends a line.
pub(crate) fn string(text: &str) -> String {
    let text = text.replace('\'', "''");
    if !text.contains(char::is_control) {
        return format!("'{text}'");
    }
    let escape = |it: char| match it.is_control() || it == '\\' {
        true => format!("\\{:04X}", u32::from(it)),
        false => it.to_string(),
    };
    format!("U&'{}'", text.chars().map(escape).collect::<String>())
}

pub(crate) fn type_name(sql_type: &SqlType) -> String {
    match sql_type {
        SqlType::Time => "TIME(3)".to_owned(),
        SqlType::Timestamp => "TIMESTAMP(6)".to_owned(),
        SqlType::Array(element) => format!("ARRAY<{}>", type_name(element)),
        SqlType::Map(key, value) => format!("MAP<{}, {}>", type_name(key), type_name(value)),
        SqlType::Struct(fields) => {
            let fields = fields
                .iter()
                .map(|it| format!("{} {}", name(&it.0), type_name(&it.1)));
            format!("ROW<{}>", fields.collect::<Vec<_>>().join(", "))
        }
        SqlType::Decimal(precision, scale) => format!("DECIMAL({precision}, {scale})"),
        SqlType::Boolean => "BOOLEAN".to_owned(),
        SqlType::Int => "INT".to_owned(),
        SqlType::BigInt => "BIGINT".to_owned(),
        SqlType::Double => "DOUBLE".to_owned(),
        SqlType::String => "STRING".to_owned(),
        SqlType::Bytes => "BYTES".to_owned(),
        SqlType::Date => "DATE".to_owned(),
    }
}

pub(crate) fn sql_type(data_type: &DataType) -> Result<SqlType> {
    SqlType::from_arrow(data_type).ok_or_else(|| untranslatable(format!("the type {data_type}")))
}

pub(crate) fn cast(sql: &str, to: &SqlType) -> String {
    format!("CAST({sql} AS {})", type_name(to))
}

pub(crate) fn interval(ms: i64) -> Result<String> {
    let (sign, ms) = (if ms < 0 { "-" } else { "" }, ms.unsigned_abs());
    let units = [
        ("SECOND", 1000),
        ("MINUTE", 60_000),
        ("HOUR", 3_600_000),
        ("DAY", DAY_MS),
    ];
    // Flink's short form has at most two digits, and its long form at most 999 days.
    if let Some((unit, size)) = units.iter().find(|it| ms % it.1 == 0 && ms / it.1 < 100) {
        return Ok(format!("INTERVAL '{sign}{}' {unit}", ms / size));
    } else if ms / DAY_MS > 999 {
        return Err(untranslatable("an interval of more than 999 days"));
    }
    let (days, hours, minutes) = (ms / DAY_MS, ms / 3_600_000 % 24, ms / 60_000 % 60);
    let clock = format!(
        "{hours:02}:{minutes:02}:{:02}.{:03}",
        ms / 1000 % 60,
        ms % 1000
    );
    Ok(format!("INTERVAL '{sign}{days} {clock}' DAY(3) TO SECOND"))
}

pub(crate) fn from_millis(ms: &str) -> String {
    format!("CAST(TO_TIMESTAMP_LTZ({ms}, 3) AS TIMESTAMP(3))")
}

/// Flink has no function for this.
pub(crate) fn to_millis(time: &str) -> String {
    format!("(EXTRACT(EPOCH FROM {time}) * 1000 + MOD(EXTRACT(MILLISECOND FROM {time}), 1000))")
}

pub(crate) fn from_days(days: &str) -> String {
    format!("CAST(TO_TIMESTAMP_LTZ(CAST({days} AS BIGINT) * {DAY_MS}, 3) AS DATE)")
}

pub(crate) fn to_days(date: &str) -> String {
    format!("TIMESTAMPDIFF(DAY, DATE '1970-01-01', {date})")
}

/// Flink's cast needs a space before the time, and no zone.
pub(crate) fn from_iso(text: &str) -> String {
    format!("CAST(REPLACE(REPLACE({text}, 'T', ' '), 'Z', '') AS TIMESTAMP(6))")
}

/// Flink's functions ignore a zone when they parse, and fail on one when they format.
pub(crate) fn date_pattern(pattern: &str) -> Result<String> {
    let mut unquoted = pattern.split('\'').step_by(2);
    match unquoted.any(|it| it.contains(['X', 'x', 'Z', 'z', 'V'])) {
        true => Err(untranslatable(format!(
            "the zone in the date pattern '{pattern}'"
        ))),
        false => Ok(string(pattern)),
    }
}

pub(crate) fn literal(value: &ScalarValue) -> Result<String> {
    let data_type = value.data_type();
    Ok(match value {
        ScalarValue::Null => "NULL".to_owned(),
        _ if value.is_null() => cast("NULL", &sql_type(&data_type)?),
        ScalarValue::Boolean(Some(it)) => it.to_string().to_uppercase(),
        ScalarValue::Float64(Some(it)) if it.is_finite() => format!("{it:E}"),
        ScalarValue::Decimal128(.., 1..) => printed(value)?,
        ScalarValue::Decimal128(..) => cast(&printed(value)?, &sql_type(&data_type)?),
        ScalarValue::Binary(Some(bytes)) => {
            format!(
                "X'{}'",
                bytes
                    .iter()
                    .map(|it| format!("{it:02X}"))
                    .collect::<String>()
            )
        }
        ScalarValue::Date32(_) => format!("DATE '{value}'"),
        ScalarValue::IntervalMonthDayNano(Some(it))
            if it.months == 0 && it.nanoseconds % 1_000_000 == 0 =>
        {
            interval(i64::from(it.days) * DAY_MS as i64 + it.nanoseconds / 1_000_000)?
        }
        _ if data_type.is_integer() => value.to_string(),
        _ if data_type.is_string() => string(&value.to_string()),
        _ if matches!(data_type, DataType::Timestamp(..)) => {
            let utc = value.cast_to(&DataType::Timestamp(TimeUnit::Microsecond, None))?;
            format!("TIMESTAMP '{}'", printed(&utc)?.replace('T', " "))
        }
        _ => return Err(untranslatable(format!("the literal {value}"))),
    })
}

/// `Display` prints the internal numbers of decimals and timestamps.
fn printed(value: &ScalarValue) -> Result<String> {
    Ok(value.cast_to(&DataType::Utf8)?.to_string())
}
