//! Parses and formats durations and sizes, and formats times and counts. The parsers fit
//! clap's `value_parser`.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

/// The wall clock, in milliseconds since the epoch.
pub fn now_ms() -> i64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH);
    since.map_or(0, |since| since.as_millis() as i64)
}

/// Parses a duration such as `500ms` or `1h30m`. Its milliseconds fit an `i64`.
pub fn parse_duration(text: &str) -> Result<Duration, String> {
    let parsed = humantime::parse_duration(text).ok();
    let parsed = parsed.filter(|it| i64::try_from(it.as_millis()).is_ok());
    parsed.ok_or_else(|| "expected a duration with a unit, such as 500ms, 30s, 1h30m or 7d".into())
}

/// Parses a size such as `4096`, `50MB` or `1.5GiB`. `k`, `M`, `G` and `T` are powers of 1,000, and
/// `Ki`, `Mi`, `Gi` and `Ti` of 1,024. The result fits an `i64`.
pub fn parse_bytes(text: &str) -> Result<u64, String> {
    let lower = text.to_ascii_lowercase();
    let (number, unit) = lower.split_at(lower.find(char::is_alphabetic).unwrap_or(lower.len()));
    let unit = unit.strip_suffix('b').unwrap_or(unit);
    let (prefix, base) = match unit.strip_suffix('i') {
        Some(prefix) if !prefix.is_empty() => (prefix, 1024_f64),
        _ => (unit, 1000_f64),
    };
    let power = ["", "k", "m", "g", "t"].iter().position(|it| *it == prefix);
    let number = number.trim().parse::<f64>().ok();
    let bytes = number
        .zip(power)
        .map(|(it, power)| it * base.powi(power as i32));
    let bytes = bytes.filter(|it| (0.0..i64::MAX as f64).contains(it));
    bytes
        .map(|it| it.round() as u64)
        .ok_or_else(|| "expected a size such as 4096, 50MB or 1.5GiB".into())
}

/// Formats a size in powers of 1,000, such as `1.5 MB`.
pub fn bytes(bytes: u64) -> String {
    if bytes < 1000 {
        return format!("{bytes} B");
    }
    let mut size = bytes as f64 / 1000.0;
    for unit in ["kB", "MB", "GB", "TB"] {
        if size < 999.95 {
            return format!("{size:.1} {unit}");
        }
        size /= 1000.0;
    }
    format!("{size:.1} PB")
}

/// Formats milliseconds with at most two units, such as `1h30m`.
pub fn duration(ms: i64) -> String {
    let seconds = ms / 1000;
    let two = |large: i64, unit: &str, small: i64, next: &str| match small {
        0 => format!("{large}{unit}"),
        _ => format!("{large}{unit}{small}{next}"),
    };
    match seconds {
        ..1 => format!("{}ms", ms.max(0)),
        1..60 => format!("{seconds}s"),
        60..3600 => two(seconds / 60, "m", seconds % 60, "s"),
        3600..86_400 => two(seconds / 3600, "h", seconds / 60 % 60, "m"),
        _ => two(seconds / 86_400, "d", seconds / 3600 % 24, "h"),
    }
}

/// Formats milliseconds since the epoch as RFC 3339 in UTC, or as `@MILLISECONDS` if the year is
/// out of range.
pub fn time(ms: i64) -> String {
    let time = OffsetDateTime::from_unix_timestamp_nanos(i128::from(ms) * 1_000_000).ok();
    let text = time.and_then(|it| it.format(&Rfc3339).ok());
    text.unwrap_or_else(|| format!("@{ms}"))
}

/// A number with a regular noun: `1 topic`, `2 topics`.
pub fn count(number: impl ToString, noun: &str) -> String {
    match number.to_string().as_str() {
        "1" => format!("1 {noun}"),
        number => format!("{number} {noun}s"),
    }
}

/// A group's lag, such as `7`, `7 to 12` or `up to 5`. `most` includes the records in partitions
/// without a committed offset, which the group may or may not read.
pub fn lag_range(lag: Option<i64>, most: Option<i64>, format: fn(i64) -> String) -> Option<String> {
    match (lag, most) {
        (None | Some(0), Some(most @ 1..)) => Some(format!("up to {}", format(most))),
        (Some(lag), Some(most)) if lag < most => {
            Some(format!("{} to {}", format(lag), format(most)))
        }
        _ => lag.or(most).map(format),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_have_decimal_and_binary_units() {
        for (text, size) in [("7", 7), ("7B", 7), ("50MB", 50_000_000), ("1.5 KiB", 1536)] {
            assert_eq!(parse_bytes(text), Ok(size), "{text}");
        }
        for text in ["", "MB", "-1", "1i", "nan", "1e3", "99999999T", "1ä"] {
            assert!(parse_bytes(text).is_err(), "{text}");
        }
        assert_eq!(
            [999, 1500, 999_999].map(bytes),
            ["999 B", "1.5 kB", "1.0 MB"]
        );
    }

    #[test]
    fn durations_show_two_units() {
        let shown = [-1, 999, 61_000, 5_400_000, 86_400_000].map(duration);
        assert_eq!(shown, ["0ms", "999ms", "1m1s", "1h30m", "1d"]);
    }
}
