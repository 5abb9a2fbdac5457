//! Translates calls of scalar and aggregate functions. Many of Flink's functions have the same name
//! as ksqlDB's but another result, so only the calls listed here are translated.

use datafusion::arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use datafusion::logical_expr::Expr;
use ottla_sql_dialect::{Error, Result, SqlType};

use crate::syntax::{self, cast, from_millis, sql_type, to_millis, untranslatable};

/// The functions whose arguments and results are the same in Flink, with their names there. The
/// number is the most arguments that Flink accepts.
const RENAMED: [(&str, &str, usize); 42] = [
    ("abs", "ABS", 1),
    ("acos", "ACOS", 1),
    ("array_distinct", "ARRAY_DISTINCT", 1),
    ("array_has", "ARRAY_CONTAINS", 2),
    ("array_length", "CARDINALITY", 1),
    ("array_max", "ARRAY_MAX", 1),
    ("array_min", "ARRAY_MIN", 1),
    ("array_remove", "ARRAY_REMOVE", 2),
    ("array_union", "ARRAY_UNION", 2),
    ("as_map", "MAP_FROM_ARRAYS", 2),
    ("asin", "ASIN", 1),
    ("atan", "ATAN", 1),
    ("atan2", "ATAN2", 2),
    ("btrim", "TRIM", 1),
    ("ceil", "CEIL", 1),
    ("character_length", "CHAR_LENGTH", 1),
    ("coalesce", "COALESCE", usize::MAX),
    ("concat_ws", "CONCAT_WS", usize::MAX),
    ("cos", "COS", 1),
    ("degrees", "DEGREES", 1),
    ("ends_with", "ENDSWITH", 2),
    ("exp", "EXP", 1),
    ("floor", "FLOOR", 1),
    ("instr", "INSTR", 2),
    ("ln", "LN", 1),
    ("log", "LOG10", 1),
    ("lower", "LOWER", 1),
    ("map_keys", "MAP_KEYS", 1),
    ("map_values", "MAP_VALUES", 1),
    ("md5", "MD5", 1),
    ("nullif", "NULLIF", 2),
    ("pi", "PI", 0),
    ("power", "POWER", 2),
    ("radians", "RADIANS", 1),
    ("random", "RAND", 0),
    ("replace", "REPLACE", 3),
    ("sin", "SIN", 1),
    ("split", "SPLIT", 2),
    ("sqrt", "SQRT", 1),
    ("starts_with", "STARTSWITH", 2),
    ("upper", "UPPER", 1),
    ("uuid", "UUID", 0),
];

/// A translated argument. It prints as its SQL.
pub(crate) struct Argument<'a> {
    pub(crate) expr: &'a Expr,
    pub(crate) sql: String,
    pub(crate) data_type: DataType,
}

impl std::fmt::Display for Argument<'_> {
    fn fmt(&self, formatter: &mut std::fmt::Formatter) -> std::fmt::Result {
        formatter.write_str(&self.sql)
    }
}

impl Argument<'_> {
    fn literal(&self) -> Option<&ScalarValue> {
        match self.expr {
            Expr::Cast(cast) => cast.expr.as_literal(),
            other => other.as_literal(),
        }
    }

    fn text(&self) -> Option<&str> {
        self.literal()?.try_as_str().flatten()
    }

    fn integer(&self) -> Option<i32> {
        match *self.literal()? {
            ScalarValue::Int32(number) => number,
            ScalarValue::Int64(number) => number?.try_into().ok(),
            _ => None,
        }
    }

    /// Flink's positions and lengths must be `INT`.
    fn int(&self) -> String {
        self.integer()
            .map_or_else(|| cast(&self.sql, &SqlType::Int), |it| it.to_string())
    }

    fn pattern(&self) -> Result<String> {
        let pattern = self
            .text()
            .ok_or_else(|| untranslatable("a date pattern that is not a literal"))?;
        syntax::date_pattern(pattern)
    }
}

fn list(arguments: &[Argument]) -> String {
    arguments
        .iter()
        .map(|it| it.sql.as_str())
        .collect::<Vec<_>>()
        .join(", ")
}

fn unknown(name: &str) -> Error {
    untranslatable(format!("this call of the function {}", name.to_uppercase()))
}

pub(crate) fn scalar(name: &str, arguments: &[Argument], result: &DataType) -> Result<String> {
    let only_for_strings = ["lpad", "md5", "rpad", "split", "substring"].contains(&name);
    if only_for_strings && arguments.iter().any(|it| it.data_type.is_binary()) {
        return Err(unknown(name));
    }
    if let Some((_, own, _)) = RENAMED
        .iter()
        .find(|it| it.0 == name && arguments.len() <= it.2)
    {
        return Ok(format!("{own}({})", list(arguments)));
    }
    Ok(match (name, arguments) {
        ("as_value", [value]) => value.sql.clone(),
        ("trim", [text]) => {
            let blanks = syntax::string(r"^[\x00-\x20]+|[\x00-\x20]+\z");
            format!("REGEXP_REPLACE({text}, {blanks}, '')")
        }
        ("sign", [number]) => format!("CAST(SIGN({number}) AS INT)"),
        ("round", [number]) => cast(&round(number, 0), &sql_type(result)?),
        ("round", [number, places]) => {
            let places = places.integer().ok_or_else(|| unknown(name))?;
            cast(&round(number, places), &sql_type(result)?)
        }
        // Flink's CONCAT, GREATEST and LEAST are null if any argument is.
        ("concat", _) if result.is_string() => format!("CONCAT_WS('', {})", list(arguments)),
        ("greatest", _) => format!("ARRAY_MAX(ARRAY[{}])", list(arguments)),
        ("least", _) => format!("ARRAY_MIN(ARRAY[{}])", list(arguments)),
        ("substring", [text, from]) => format!("SUBSTRING({text}, {})", from.int()),
        ("substring", [text, from, length]) => {
            format!("SUBSTRING({text}, {}, {})", from.int(), length.int())
        }
        ("lpad" | "rpad", [text, length, padding]) => {
            format!(
                "{}({text}, {}, {padding})",
                name.to_uppercase(),
                length.int()
            )
        }
        ("repeat", [text, count]) => format!("REPEAT({text}, {})", count.int()),
        ("regexp_extract" | "regexp_extract_all", [pattern, text, group @ ..]) => {
            let group = group.first().map_or("0".to_owned(), Argument::int);
            format!("{}({text}, {pattern}, {group})", name.to_uppercase())
        }
        // Flink's replacement cannot refer to a group.
        ("regexp_replace", [.., to]) if to.text().is_some_and(|it| !it.contains(['$', '\\'])) => {
            format!("REGEXP_REPLACE({})", list(arguments))
        }
        ("extractjsonfield", [json, path]) if path.text().is_some() => {
            format!("COALESCE(JSON_VALUE({json}, {path}), JSON_QUERY({json}, {path}))")
        }
        ("url_extract_host", [url]) => format!("PARSE_URL({url}, 'HOST')"),
        ("url_extract_protocol", [url]) => format!("PARSE_URL({url}, 'PROTOCOL')"),
        _ => match nested(name, arguments, result)? {
            Some(sql) => sql,
            None => time(name, arguments, result)?,
        },
    })
}

/// Flink rounds a negative tie downward, so this moves the number slightly upward first.
fn round(number: &Argument, places: i32) -> String {
    match number.data_type {
        DataType::Float64 if places == 0 => format!("FLOOR({number} + 0.5E0)"),
        DataType::Float64 => format!("ROUND({number} - LEAST({number}, 0E0) * 1E-15, {places})"),
        DataType::Decimal128(_, scale) => {
            format!(
                "ROUND({number} + 0.{}1, {places})",
                "0".repeat(scale.max(0) as usize)
            )
        }
        _ => format!("ROUND({number} + 0.1, {places})"),
    }
}

/// The functions on arrays, maps and structs.
fn nested(name: &str, arguments: &[Argument], result: &DataType) -> Result<Option<String>> {
    Ok(Some(match (name, arguments) {
        ("make_array", [_, ..]) => format!("ARRAY[{}]", list(arguments)),
        ("named_struct", _) => {
            let values: Vec<_> = arguments
                .iter()
                .skip(1)
                .step_by(2)
                .map(|it| it.sql.as_str())
                .collect();
            cast(&format!("ROW({})", values.join(", ")), &sql_type(result)?)
        }
        ("get_field", [parent, key]) => match (&parent.data_type, key.text()) {
            (DataType::Struct(_), Some(field)) => format!("{parent}.{}", syntax::name(field)),
            _ => format!("{parent}[{key}]"),
        },
        ("array_element", [array, index]) => match (index.integer(), index.int()) {
            (Some(1..), index) => format!("{array}[{index}]"),
            // A negative index counts from the end. Flink fails on an index below 1.
            (_, index) => {
                let position = format!(
                    "CASE WHEN {index} < 0 THEN CARDINALITY({array}) + {index} + 1 ELSE {index} END"
                );
                format!("CASE WHEN {position} > 0 THEN {array}[{position}] END")
            }
        },
        ("array_slice", [array, from, to]) => {
            format!("ARRAY_SLICE({array}, {}, {})", from.int(), to.int())
        }
        ("array_sort", [array]) => format!("ARRAY_SORT({array}, TRUE, FALSE)"),
        ("array_sort", [array, order]) => match order.text().map(str::to_uppercase).as_deref() {
            Some("ASC") => format!("ARRAY_SORT({array}, TRUE, FALSE)"),
            Some("DESC") => format!("ARRAY_SORT({array}, FALSE, FALSE)"),
            _ => return Ok(None),
        },
        ("array_to_string", [array, rest @ ..]) => {
            format!("ARRAY_JOIN(CAST({array} AS ARRAY<STRING>), {})", list(rest))
        }
        _ => return Ok(None),
    }))
}

/// The functions on times. Flink's have no argument for a zone.
fn time(name: &str, arguments: &[Argument], result: &DataType) -> Result<String> {
    let unit = |argument: &Argument, known: &[&'static str]| {
        let unit = argument.text().unwrap_or_default().to_uppercase();
        let found = known.iter().find(|it| **it == unit.trim_end_matches('S'));
        found.copied().ok_or_else(|| unknown(name))
    };
    let calendar = ["YEAR", "MONTH", "DAY", "HOUR", "MINUTE"];
    Ok(match (name, arguments) {
        ("now", []) => "LOCALTIMESTAMP".to_owned(),
        ("from_unixtime", [ms]) => from_millis(&ms.sql),
        ("to_millis", [time]) => to_millis(&time.sql),
        ("from_days", [days]) => syntax::from_days(&days.sql),
        ("to_days", [date]) => syntax::to_days(&date.sql),
        ("format_timestamp" | "format_date", [time, pattern]) => {
            format!(
                "DATE_FORMAT({}, {})",
                cast(&time.sql, &SqlType::Timestamp),
                pattern.pattern()?
            )
        }
        ("timestamptostring", [ms, pattern]) => format!(
            "DATE_FORMAT({}, {})",
            from_millis(&ms.sql),
            pattern.pattern()?
        ),
        ("parse_timestamp", [text, pattern]) => {
            format!("TO_TIMESTAMP({text}, {})", pattern.pattern()?)
        }
        ("stringtotimestamp", [text, pattern]) => {
            to_millis(&format!("TO_TIMESTAMP({text}, {})", pattern.pattern()?))
        }
        ("parse_date", [text, pattern]) => format!("TO_DATE({text}, {})", pattern.pattern()?),
        ("timestampadd" | "timestampsub" | "dateadd" | "datesub", [size, count, time]) => {
            let size = unit(size, &["DAY", "HOUR", "MINUTE", "SECOND"])?;
            let count = if name.ends_with("sub") {
                format!("-({})", count.int())
            } else {
                count.int()
            };
            let shifted = format!(
                "TIMESTAMPADD({size}, {count}, {})",
                cast(&time.sql, &SqlType::Timestamp)
            );
            cast(&shifted, &sql_type(result)?)
        }
        ("date_part", [part, time]) => format!(
            "CAST(EXTRACT({} FROM {time}) AS INT)",
            unit(part, &calendar)?
        ),
        ("date_trunc", [part, time]) => format!("FLOOR({time} TO {})", unit(part, &calendar)?),
        _ => return Err(unknown(name)),
    })
}

/// `filter` is empty, or the clause `FILTER` with a space before it.
pub(crate) fn aggregate(
    name: &str,
    arguments: &[Argument],
    is_distinct: bool,
    filter: &str,
) -> Result<String> {
    let is_distinct = is_distinct || name == "count_distinct";
    let own = match (name, arguments) {
        ("count", [value]) if !is_distinct && value.integer().is_some() => {
            return Ok(format!("COUNT(*){filter}"));
        }
        ("count" | "count_distinct", [_]) => "COUNT",
        ("sum", _) => "SUM",
        ("avg", _) => "AVG",
        ("min", _) => "MIN",
        ("max", _) => "MAX",
        ("stddev", _) => "STDDEV_SAMP",
        ("earliest_by_offset", [_]) => "FIRST_VALUE",
        ("latest_by_offset", [_]) => "LAST_VALUE",
        ("collect_list", _) => "ARRAY_AGG",
        ("collect_set", [value]) => {
            return Ok(format!("ARRAY_DISTINCT(ARRAY_AGG({value}){filter})"));
        }
        _ => return Err(unknown(name)),
    };
    let distinct = if is_distinct { "DISTINCT " } else { "" };
    Ok(format!("{own}({distinct}{}){filter}", list(arguments)))
}
