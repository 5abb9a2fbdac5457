//! Time zones, by the names that Java accepts.

use chrono::{
    Datelike, FixedOffset, LocalResult, NaiveDate, NaiveDateTime, Offset, TimeDelta, TimeZone,
};
use chrono_tz::Tz;

/// Abbreviations that the time zone database lacks.
const ABBREVIATIONS: [(&str, &str); 11] = [
    ("Z", "+00:00"),
    ("PST", "America/Los_Angeles"),
    ("CST", "America/Chicago"),
    ("IST", "Asia/Kolkata"),
    ("JST", "Asia/Tokyo"),
    ("PDT", "-07:00"),
    ("MDT", "-06:00"),
    ("CDT", "-05:00"),
    ("EDT", "-04:00"),
    ("CEST", "+02:00"),
    ("EEST", "+03:00"),
];

/// The last year whose changes of offset the time zone database lists.
const LAST_YEAR: i32 = 2099;

/// A region or a fixed offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Zone {
    Region(Tz),
    Fixed(FixedOffset),
}

impl Zone {
    pub(super) const UTC: Zone = Zone::Region(Tz::UTC);

    pub(super) fn new(name: &str) -> Result<Zone, String> {
        let long = ABBREVIATIONS.iter().find(|it| it.0 == name);
        let long = long.map_or(name, |it| it.1);
        let offset = long.strip_prefix("UTC").or(long.strip_prefix("GMT"));
        match (parse_offset(offset.unwrap_or(long)), long.parse()) {
            (Some((offset, "")), _) => Ok(Zone::Fixed(offset)),
            (_, Ok(region)) => Ok(Zone::Region(region)),
            _ => Err(format!(
                "'{name}' is not a time zone; use a name such as 'Europe/London', 'UTC' or '+02:00'"
            )),
        }
    }

    /// The zone's offset at a time in UTC.
    pub(super) fn offset(self, utc: NaiveDateTime) -> FixedOffset {
        match self {
            Zone::Region(region) => region.offset_from_utc_datetime(&listed(utc)).fix(),
            Zone::Fixed(offset) => offset,
        }
    }

    /// Converts a local time. As in Java, a time that daylight saving skips or repeats has the
    /// offset from before the change.
    pub(super) fn to_utc(self, local: NaiveDateTime) -> Option<NaiveDateTime> {
        let offset = match self {
            Zone::Fixed(offset) => offset,
            Zone::Region(region) => match region.offset_from_local_datetime(&listed(local)) {
                LocalResult::Single(it) | LocalResult::Ambiguous(it, _) => it.fix(),
                LocalResult::None => self.offset(local.checked_sub_signed(TimeDelta::days(1))?),
            },
        };
        local.checked_sub_offset(offset)
    }

    pub(super) fn name(self) -> String {
        match self {
            Zone::Region(region) => region.name().to_owned(),
            Zone::Fixed(offset) => offset.to_string(),
        }
    }

    pub(super) fn abbreviation(self, utc: NaiveDateTime) -> String {
        match self {
            Zone::Region(region) => region.offset_from_utc_datetime(&listed(utc)).to_string(),
            Zone::Fixed(offset) => offset.to_string(),
        }
    }
}

/// Moves a time after [`LAST_YEAR`] to a listed year with the same calendar, and so with the same
/// days of daylight saving.
fn listed(time: NaiveDateTime) -> NaiveDateTime {
    if time.year() <= LAST_YEAR {
        return time;
    }
    let calendar = |year| NaiveDate::from_yo_opt(year, 1).map(|it| (it.weekday(), it.leap_year()));
    // Every calendar occurs within 28 years.
    let same = (LAST_YEAR - 27..=LAST_YEAR).rfind(|it| calendar(*it) == calendar(time.year()));
    same.and_then(|it| time.with_year(it)).unwrap_or(time)
}

/// Parses `+h`, `+hh`, `+hhmm` or `+hh:mm` at the start of `text`, and returns the remaining text.
pub(super) fn parse_offset(text: &str) -> Option<(FixedOffset, &str)> {
    let sign = if text.starts_with('-') { -1 } else { 1 };
    let (hours, rest) = split_digits(text.strip_prefix(['+', '-'])?, 2);
    let (minutes, rest) = match split_digits(rest.strip_prefix(':').unwrap_or(rest), 2) {
        (minutes, rest) if minutes.len() == 2 => (minutes.parse().ok()?, rest),
        _ => (0, rest),
    };
    let seconds = hours.parse::<i32>().ok()? * 3600 + minutes * 60;
    let offset = FixedOffset::east_opt(sign * seconds).filter(|_| minutes < 60)?;
    Some((offset, rest))
}

/// Splits `text` after its leading digits, of which it takes at most `limit`.
pub(super) fn split_digits(text: &str, limit: usize) -> (&str, &str) {
    let digits = text.bytes().take(limit).take_while(u8::is_ascii_digit);
    text.split_at(digits.count())
}
