//! Formats and parses times with the patterns of Java's `DateTimeFormatter`, in English.

use std::ops::RangeInclusive;

use chrono::{DateTime, Datelike, Days, NaiveDate, NaiveDateTime, Timelike};

use super::zone::{Zone, parse_offset, split_digits};

const MONTHS: [&str; 12] = [
    "January",
    "February",
    "March",
    "April",
    "May",
    "June",
    "July",
    "August",
    "September",
    "October",
    "November",
    "December",
];
const DAYS: [&str; 7] = [
    "Monday",
    "Tuesday",
    "Wednesday",
    "Thursday",
    "Friday",
    "Saturday",
    "Sunday",
];
/// Parsing recurses into optional sections, so their nesting needs a limit.
const MAX_DEPTH: usize = 8;

/// A pattern such as `yyyy-MM-dd'T'HH:mm:ssX`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DatePattern {
    source: String,
    parts: Vec<Part>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Part {
    Literal(char),
    /// A pattern letter, and how often it is repeated.
    Field(char, usize),
    Optional(Vec<Part>),
}

/// The fields that parsing has found.
#[derive(Clone, Copy, Default)]
struct Fields {
    year: Option<u32>,
    month: Option<u32>,
    day: Option<u32>,
    day_of_year: Option<u32>,
    hour: u32,
    afternoon: bool,
    minute: u32,
    second: u32,
    nanosecond: u32,
    zone: Option<Zone>,
}

impl DatePattern {
    /// Compiles a pattern. The error names the part that is invalid or unsupported.
    pub fn new(pattern: &str) -> Result<DatePattern, String> {
        let parts = compile(&mut pattern.chars().peekable(), 0);
        let parts = parts.map_err(|it| format!("invalid date pattern '{pattern}': {it}"))?;
        let source = pattern.to_owned();
        Ok(DatePattern { source, parts })
    }

    /// Returns microseconds since 1970. A text without a zone is in UTC, and fields that the
    /// pattern lacks are those of 1970-01-01 00:00:00.
    pub fn parse(&self, text: &str) -> Result<i64, String> {
        self.parse_in(text, Zone::UTC)
    }

    /// Formats microseconds since 1970, in UTC. Fails beyond the year 262,000.
    pub fn format(&self, micros: i64) -> Result<String, String> {
        self.format_in(micros, Zone::UTC)
    }

    pub(super) fn parse_in(&self, text: &str, zone: Zone) -> Result<i64, String> {
        let (local, own_zone) = self.parse_local(text)?;
        let utc = own_zone.unwrap_or(zone).to_utc(local);
        let utc = utc.ok_or_else(|| format!("'{text}' is out of range"))?;
        Ok(utc.and_utc().timestamp_micros())
    }

    /// Returns the time as written, and its zone if it has one.
    pub(super) fn parse_local(&self, text: &str) -> Result<(NaiveDateTime, Option<Zone>), String> {
        let mut fields = Fields::default();
        let complete = parse(&self.parts, text, &mut fields) == Some("");
        match fields.resolve() {
            Some(local) if complete => Ok((local, fields.zone)),
            _ => Err(format!(
                "'{text}' does not match the date pattern '{}'",
                self.source
            )),
        }
    }

    pub(super) fn format_in(&self, micros: i64, zone: Zone) -> Result<String, String> {
        let out_of_range = || format!("the time {micros} (microseconds) is out of range");
        let utc = DateTime::from_timestamp_micros(micros).ok_or_else(out_of_range)?;
        let utc = utc.naive_utc();
        let local = utc.checked_add_offset(zone.offset(utc));
        let mut text = String::with_capacity(self.source.len() + 8);
        format(
            &self.parts,
            utc,
            local.ok_or_else(out_of_range)?,
            zone,
            &mut text,
        );
        Ok(text)
    }
}

fn compile(
    chars: &mut std::iter::Peekable<std::str::Chars>,
    depth: usize,
) -> Result<Vec<Part>, String> {
    let mut parts = Vec::new();
    let mut quoted = false;
    while let Some(letter) = chars.next() {
        match letter {
            '\'' if chars.next_if_eq(&'\'').is_some() => parts.push(Part::Literal('\'')),
            '\'' => quoted = !quoted,
            _ if quoted => parts.push(Part::Literal(letter)),
            '[' if depth == MAX_DEPTH => return Err("[ is nested too deeply".to_owned()),
            '[' => parts.push(Part::Optional(compile(chars, depth + 1)?)),
            ']' if depth == 0 => return Err("] has no matching [".to_owned()),
            ']' => break,
            _ if letter.is_ascii_alphabetic() => {
                let count = 1 + std::iter::from_fn(|| chars.next_if_eq(&letter)).count();
                let counts = match letter {
                    'Y' => return Err("Y, the week-based year, is not supported; use y".to_owned()),
                    'y' | 'u' | 'S' => 1..=9,
                    'M' | 'L' | 'E' => 1..=4,
                    'D' | 'X' | 'x' | 'Z' | 'z' => 1..=3,
                    'd' | 'H' | 'h' | 'K' | 'k' | 'm' | 's' => 1..=2,
                    'a' => 1..=1,
                    'G' => 1..=3,
                    'V' => 2..=2,
                    _ => 0..=0,
                };
                if !counts.contains(&count) {
                    let field = letter.to_string().repeat(count);
                    return Err(format!(
                        "{field} is not supported; put literal letters in quotes"
                    ));
                }
                parts.push(Part::Field(letter, count));
            }
            _ => parts.push(Part::Literal(letter)),
        }
    }
    if quoted {
        return Err("a quote is not closed".to_owned());
    }
    Ok(parts)
}

fn format(parts: &[Part], utc: NaiveDateTime, local: NaiveDateTime, zone: Zone, out: &mut String) {
    for part in parts {
        let (letter, count) = match part {
            Part::Field(letter, count) => (*letter, *count),
            Part::Literal(letter) => {
                out.push(*letter);
                continue;
            }
            Part::Optional(parts) => {
                format(parts, utc, local, zone, out);
                continue;
            }
        };
        let name = |name: &'static str| if count < 4 { &name[..3] } else { name };
        match letter {
            'M' | 'L' if count > 2 => out.push_str(name(MONTHS[local.month0() as usize])),
            'E' => out.push_str(name(DAYS[local.weekday().num_days_from_monday() as usize])),
            'a' => out.push_str(if local.hour() < 12 { "AM" } else { "PM" }),
            'G' => out.push_str(if local.year() > 0 { "AD" } else { "BC" }),
            'V' => out.push_str(&zone.name()),
            'z' => out.push_str(&zone.abbreviation(utc)),
            'X' | 'x' | 'Z' => {
                format_offset(letter, count, zone.offset(utc).local_minus_utc(), out)
            }
            _ => {
                if matches!(letter, 'y' | 'u') && count != 2 && local.year() < 0 {
                    out.push('-');
                }
                push_padded(number(letter, count, local), count, out);
            }
        }
    }
}

fn number(letter: char, count: usize, local: NaiveDateTime) -> u32 {
    match letter {
        'y' | 'u' if count == 2 => local.year().unsigned_abs() % 100,
        'y' | 'u' => local.year().unsigned_abs(),
        'M' | 'L' => local.month(),
        'd' => local.day(),
        'D' => local.ordinal(),
        'H' => local.hour(),
        'k' => (local.hour() + 23) % 24 + 1,
        'K' => local.hour() % 12,
        'h' => local.hour12().1,
        'm' => local.minute(),
        's' => local.second(),
        _ => local.nanosecond() / 10u32.pow(9 - count as u32),
    }
}

fn push_padded(number: u32, width: usize, out: &mut String) {
    let digits = number.checked_ilog10().map_or(1, |it| it + 1);
    for position in (0..digits.max(width as u32)).rev() {
        out.push(char::from(b'0' + (number / 10u32.pow(position) % 10) as u8));
    }
}

fn format_offset(letter: char, count: usize, seconds: i32, out: &mut String) {
    if letter == 'X' && seconds == 0 {
        return out.push('Z');
    }
    let minutes = seconds.unsigned_abs() / 60;
    out.push(if seconds < 0 { '-' } else { '+' });
    push_padded(minutes / 60, 2, out);
    if letter != 'Z' && count == 3 {
        out.push(':');
    }
    if letter == 'Z' || count > 1 || !minutes.is_multiple_of(60) {
        push_padded(minutes % 60, 2, out);
    }
}

/// Returns the text after the parts, if they match.
fn parse<'a>(parts: &[Part], mut text: &'a str, fields: &mut Fields) -> Option<&'a str> {
    for (index, part) in parts.iter().enumerate() {
        text = match part {
            Part::Literal(letter) => {
                text.strip_prefix(|it: char| it.eq_ignore_ascii_case(letter))?
            }
            Part::Optional(parts) => {
                let mut attempt = *fields;
                let rest = parse(parts, text, &mut attempt);
                rest.inspect(|_| *fields = attempt).unwrap_or(text)
            }
            Part::Field(letter, count) => match widths(part) {
                None => fields.parse_name(*letter, *count, text)?,
                Some(widths) => {
                    // In `yyyyMMdd`, the year leaves four digits for the fields after it.
                    let adjacent = parts[index + 1..].iter().map_while(self::widths);
                    let reserved: usize = adjacent.map(|it| *it.start()).sum();
                    let available = split_digits(text, 64).0.len().checked_sub(reserved)?;
                    let (digits, rest) = text.split_at(available.min(*widths.end()));
                    let number = digits
                        .parse()
                        .ok()
                        .filter(|_| widths.contains(&digits.len()))?;
                    fields.set(*letter, *count, number)?;
                    rest
                }
            },
        };
    }
    Some(text)
}

/// How many digits a numeric field may have.
fn widths(part: &Part) -> Option<RangeInclusive<usize>> {
    match *part {
        Part::Field('y' | 'u', 2) => Some(2..=2),
        Part::Field('y' | 'u', count) => Some(count..=count.max(4)),
        Part::Field('S', count) => Some(count..=count),
        Part::Field('D', count) => Some(count..=3),
        Part::Field('M' | 'L' | 'd' | 'H' | 'h' | 'K' | 'k' | 'm' | 's', count @ 1..=2) => {
            Some(count..=2)
        }
        _ => None,
    }
}

/// Finds the name, or its first three letters, at the start of `text`.
fn find_name<'a>(names: &[&str], short: bool, text: &'a str) -> Option<(u32, &'a str)> {
    names.iter().zip(0..).find_map(|(name, index)| {
        let name = if short { &name[..3] } else { name };
        let (start, rest) = text.split_at_checked(name.len())?;
        start.eq_ignore_ascii_case(name).then_some((index, rest))
    })
}

impl Fields {
    fn set(&mut self, letter: char, count: usize, number: u32) -> Option<()> {
        match (letter, number) {
            ('y' | 'u', _) if count == 2 => self.year = Some(2000 + number),
            ('y' | 'u', _) => self.year = Some(number),
            ('M' | 'L', _) => self.month = Some(number),
            ('d', _) => self.day = Some(number),
            ('D', 1..=366) => self.day_of_year = Some(number),
            ('H', 0..=23) | ('k', 1..=24) => self.hour = number % 24,
            ('K', 0..=11) | ('h', 1..=12) => self.hour = number % 12,
            ('m', _) => self.minute = number,
            ('s', _) => self.second = number,
            ('S', _) => self.nanosecond = number * 10u32.pow(9 - count as u32),
            _ => return None,
        }
        Some(())
    }

    fn parse_name<'a>(&mut self, letter: char, count: usize, text: &'a str) -> Option<&'a str> {
        match letter {
            'M' | 'L' => {
                let (month, rest) = find_name(&MONTHS, count < 4, text)?;
                self.month = Some(month + 1);
                Some(rest)
            }
            'E' => Some(find_name(&DAYS, count < 4, text)?.1),
            'G' => Some(find_name(&["AD"], false, text)?.1),
            'a' => {
                let (half, rest) = find_name(&["AM", "PM"], false, text)?;
                self.afternoon = half == 1;
                Some(rest)
            }
            _ if text.starts_with(['+', '-']) => {
                let (offset, rest) = parse_offset(text)?;
                self.zone = Some(Zone::Fixed(offset));
                Some(rest)
            }
            'V' | 'z' => {
                let is_end = |it: char| !it.is_ascii_alphanumeric() && !"/_+-:".contains(it);
                let (name, rest) = text.split_at(text.find(is_end).unwrap_or(text.len()));
                // An offset before the name is more precise when daylight saving repeats an hour.
                self.zone = self.zone.or(Some(Zone::new(name).ok()?));
                Some(rest)
            }
            _ => {
                self.zone = Some(Zone::UTC);
                text.strip_prefix(['Z', 'z'])
            }
        }
    }

    fn resolve(&self) -> Option<NaiveDateTime> {
        let year = i32::try_from(self.year.unwrap_or(1970)).ok()?;
        let date = match (self.day_of_year, self.day.unwrap_or(1)) {
            (Some(day), _) => NaiveDate::from_yo_opt(year, day)?,
            // As in Java, June 31 is June 30.
            (None, day @ 1..=31) => {
                let first = NaiveDate::from_ymd_opt(year, self.month.unwrap_or(1), 1)?;
                let day = day.min(first.num_days_in_month().into());
                first.checked_add_days(Days::new(u64::from(day) - 1))?
            }
            _ => return None,
        };
        let hour = if self.afternoon {
            self.hour % 12 + 12
        } else {
            self.hour
        };
        date.and_hms_nano_opt(hour, self.minute, self.second, self.nanosecond)
    }
}
