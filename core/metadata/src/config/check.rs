//! Validates and normalizes values by Kafka's parsing rules: surrounding whitespace is ignored,
//! booleans are case-insensitive, and lists are split at commas. Kafka must be able to parse what
//! Ottla stores, so whitespace means Java's definition, not Unicode's.

use core::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::collections::BTreeMap;
use std::fmt;

use ottla_formats::properties::{entries, trimmed};

use super::{ConfigType, Definition, HIDDEN, Valid};
use crate::acl::Host;

/// An invalid value for a setting.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BadValue {
    /// The key.
    pub name: &'static str,
    /// The rejected value.
    pub value: String,
    /// A description of the valid values.
    pub allowed: String,
}

impl fmt::Display for BadValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "invalid value {:?} for {}: expected {}",
            self.value, self.name, self.allowed
        )
    }
}

impl std::error::Error for BadValue {}

/// Parses `max.connections.per.ip.overrides`. The core cannot resolve host names, so the only one
/// that it accepts is `localhost`.
pub fn address_limits(value: &str) -> Option<BTreeMap<IpAddr, usize>> {
    let mut limits = BTreeMap::new();
    for entry in entries(value).filter(|it| !it.is_empty()) {
        let (host, count) = entry.rsplit_once(':')?;
        let count = usize::try_from(trimmed(count).parse::<i32>().ok()?).ok()?;
        let host = trimmed(host);
        if host.eq_ignore_ascii_case("localhost") {
            limits.insert(Ipv4Addr::LOCALHOST.into(), count);
            limits.insert(Ipv6Addr::LOCALHOST.into(), count);
        } else {
            let bare = host.strip_prefix('[').and_then(|it| it.strip_suffix(']'));
            limits.insert(Host::address(bare.unwrap_or(host))?, count);
        }
    }
    Some(limits)
}

/// Checks that a broker can use `max.connections.per.ip` with these overrides.
pub fn check_address_limits(default: i64, overrides: &str) -> Result<(), String> {
    match address_limits(overrides) {
        None => Err(
            "max.connections.per.ip.overrides must be a list of IP:COUNT, with addresses instead \
             of host names"
                .to_owned(),
        ),
        Some(overrides) if default == 0 && overrides.is_empty() => Err(
            "max.connections.per.ip=0 would reject every client: raise it, or list the allowed \
             addresses in max.connections.per.ip.overrides"
                .to_owned(),
        ),
        Some(_) => Ok(()),
    }
}

impl Definition {
    /// Validates `value`.
    pub fn check(&self, value: &str) -> Result<(), BadValue> {
        if self.is_valid(trimmed(value)) {
            return Ok(());
        }
        let value = if self.is_sensitive() { HIDDEN } else { value };
        Err(BadValue {
            name: self.name,
            value: value.to_owned(),
            allowed: self.allowed(),
        })
    }

    /// The canonical form of `value`. Kafka parses some stored values without trimming them, and
    /// fails on `" 1"`. An invalid value is returned unchanged, so that errors can quote it.
    pub fn normalize(&self, value: &str) -> String {
        match self.check(value) {
            Ok(()) => printed(self.kind, value),
            Err(_) => value.to_owned(),
        }
    }

    /// The valid values, as a phrase that follows "expected".
    pub fn allowed(&self) -> String {
        let kind = match self.kind {
            ConfigType::Boolean => "true or false",
            ConfigType::String | ConfigType::Password => "a string",
            ConfigType::Class => "a class name",
            ConfigType::List => "a comma-separated list",
            ConfigType::Double => "a number",
            ConfigType::Int | ConfigType::Long | ConfigType::Short => "an integer",
        };
        match self.valid {
            Valid::Any if self.kind == ConfigType::Short => "a 16-bit integer".to_owned(),
            Valid::Any if self.kind == ConfigType::Int => "a 32-bit integer".to_owned(),
            Valid::Any if self.kind == ConfigType::Long => "a 64-bit integer".to_owned(),
            Valid::Any => kind.to_owned(),
            Valid::Filled if self.kind == ConfigType::List => {
                format!("{kind} without empty entries")
            }
            Valid::Filled => "a non-empty string".to_owned(),
            Valid::AtLeast(low) => format!("{kind} from {low} to {}", bounds(self.kind).1),
            Valid::Between(low, high) => format!("{kind} from {low} to {high}"),
            Valid::BetweenOr(low, high, also) => format!("{kind} from {low} to {high}, or {also}"),
            Valid::Fraction(low, high) => format!("{kind} from {low} to {high}"),
            Valid::OneOf(names) | Valid::AnyCase(names) if self.kind == ConfigType::List => {
                format!(
                    "a comma-separated list of distinct values from: {}",
                    names.join(", ")
                )
            }
            Valid::OneOf(names) | Valid::AnyCase(names) => format!("one of {}", names.join(", ")),
            Valid::Throttled => "* or a comma-separated list of PARTITION:BROKER".to_owned(),
            Valid::Reset => {
                "latest, earliest or by_duration:DURATION, such as by_duration:PT1H".to_owned()
            }
        }
    }

    fn is_valid(&self, value: &str) -> bool {
        match self.kind {
            ConfigType::Boolean => parse_boolean(value).is_some(),
            ConfigType::Int | ConfigType::Long | ConfigType::Short => {
                let (low, high) = bounds(self.kind);
                parse_integer(value).is_some_and(|n| n >= low && n <= high && self.in_range(n))
            }
            ConfigType::Double => value
                .parse::<f64>()
                .is_ok_and(|n| n.is_finite() && self.is_fraction(n)),
            ConfigType::List => self.is_list(value),
            ConfigType::String | ConfigType::Class | ConfigType::Password => self.is_text(value),
        }
    }

    fn in_range(&self, n: i64) -> bool {
        match self.valid {
            Valid::AtLeast(low) => n >= low,
            Valid::Between(low, high) => n >= low && n <= high,
            Valid::BetweenOr(low, high, also) => n == also || (n >= low && n <= high),
            _ => true,
        }
    }

    fn is_fraction(&self, n: f64) -> bool {
        match self.valid {
            Valid::Fraction(low, high) => n >= low && n <= high,
            _ => true,
        }
    }

    fn is_text(&self, value: &str) -> bool {
        match self.valid {
            Valid::Filled => !value.is_empty(),
            Valid::OneOf(names) => names.contains(&value),
            Valid::AnyCase(names) => names.iter().any(|name| name.eq_ignore_ascii_case(value)),
            Valid::Reset => {
                value == "latest"
                    || value == "earliest"
                    || value.strip_prefix("by_duration:").is_some_and(is_duration)
            }
            _ => true,
        }
    }

    fn is_list(&self, value: &str) -> bool {
        match self.valid {
            Valid::Filled => entries(value).all(|entry| !entry.is_empty()),
            Valid::OneOf(names) => {
                let given: Vec<&str> = entries(value).collect();
                let known = given.iter().all(|entry| names.contains(entry));
                known && (1..given.len()).all(|at| !given[..at].contains(&given[at]))
            }
            Valid::Throttled => value == "*" || entries(value).all(is_pair),
            _ => true,
        }
    }
}

/// The value as Kafka prints it once it has parsed it.
pub(super) fn printed(kind: ConfigType, text: &str) -> String {
    let text = trimmed(text);
    match kind {
        ConfigType::Boolean => text.to_ascii_lowercase(),
        ConfigType::List => entries(text).collect::<Vec<_>>().join(","),
        ConfigType::Int | ConfigType::Long | ConfigType::Short => {
            parse_integer(text).map_or_else(|| text.to_owned(), |number| number.to_string())
        }
        _ => text.to_owned(),
    }
}

pub(super) fn parse_boolean(value: &str) -> Option<bool> {
    if value.eq_ignore_ascii_case("true") {
        Some(true)
    } else if value.eq_ignore_ascii_case("false") {
        Some(false)
    } else {
        None
    }
}

pub(super) fn parse_integer(value: &str) -> Option<i64> {
    value.parse().ok()
}

fn bounds(kind: ConfigType) -> (i64, i64) {
    match kind {
        ConfigType::Short => (i16::MIN.into(), i16::MAX.into()),
        ConfigType::Int => (i32::MIN.into(), i32::MAX.into()),
        _ => (i64::MIN, i64::MAX),
    }
}

fn is_pair(entry: &str) -> bool {
    let Some((partition, broker)) = entry.split_once(':') else {
        return false;
    };
    // Kafka allows no sign here.
    let number = |text: &str| !text.starts_with(['+', '-']) && text.parse::<i32>().is_ok();
    number(partition) && number(broker)
}

/// `PnDTnHnMn.nS`, not negative; each part once and in this order.
fn is_duration(text: &str) -> bool {
    let Some(rest) = text.strip_prefix('P') else {
        return false;
    };
    let (days, time) = match rest.split_once('T') {
        Some((days, time)) => (days, Some(time)),
        None => (rest, None),
    };
    let days_fit = days.is_empty() || in_units(days, "D");
    let time_fits = time.is_none_or(|time| !time.is_empty() && in_units(time, "HMS"));
    days_fit && time_fits && !(days.is_empty() && time.is_none())
}

fn in_units(mut text: &str, units: &str) -> bool {
    let mut left = units;
    while !text.is_empty() {
        let Some(at) = text.find(|c: char| c.is_ascii_uppercase()) else {
            return false;
        };
        let (number, unit) = (&text[..at], &text[at..at + 1]);
        let fraction_allowed = unit == "S";
        let digits = number.replacen('.', "", usize::from(fraction_allowed));
        if digits.is_empty() || !digits.bytes().all(|b| b.is_ascii_digit()) {
            return false;
        }
        let Some(place) = left.find(unit) else {
            return false;
        };
        left = &left[place + 1..];
        text = &text[at + 1..];
    }
    true
}
