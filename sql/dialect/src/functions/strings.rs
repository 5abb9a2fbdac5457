//! Functions on strings. Positions start at 1, and count Unicode code points.

use std::rc::Rc;

use datafusion::arrow::datatypes::DataType;
use datafusion::functions::{string, unicode};
use datafusion::logical_expr::{Expr, cast};
use indexmap::IndexMap;
use regex::Regex;

use super::bytes;
use super::parameter::Parameter::{self, Any, Integer, Syntax, Text, Texts};
use super::row::{Compiled, NoValue, Row, Value, check_length, compiled, or_null};
use super::scalar::{Body, Function};

/// The largest result of a replacement, whose size is the product of its arguments' sizes.
const MAX_REPLACED_BYTES: usize = 64 << 20;
const REGEX: Parameter = Syntax(|source| regex(source).map(drop));
const PARTIAL_MASK: &[Parameter] = &[Text, Integer, Text, Text, Text, Text];

#[rustfmt::skip]
pub(super) static FUNCTIONS: &[Function] = &[
    Function::new("ucase", &[Text], Body::Rewrite(|it, _| string::upper().call(it))),
    Function::new("lcase", &[Text], Body::Rewrite(|it, _| string::lower().call(it))),
    Function::new("len", &[Any], Body::Rewrite(len)),
    Function::new("chr", &[Any], Body::Rewrite(chr)),
    Function::new("substring", &[Text, Integer, Integer], Body::Text(substring)).optional(1).for_bytes(&bytes::SUBSTRING),
    Function::new("trim", &[Text, Text], Body::Text(trim)).optional(1),
    Function::new("initcap", &[Text], Body::Text(initcap)),
    Function::new("instr", &[Text, Text, Integer, Integer], Body::Int(instr)).optional(2),
    Function::new("lpad", &[Text, Integer, Text], Body::Text(|row| pad(row, true))).optional(1).for_bytes(&bytes::LPAD),
    Function::new("rpad", &[Text, Integer, Text], Body::Text(|row| pad(row, false))).optional(1).for_bytes(&bytes::RPAD),
    Function::new("repeat", &[Text, Integer], Body::Text(repeat)),
    Function::new("replace", &[Text, Text, Text], Body::Text(replace)),
    Function::new("elt", &[Integer, Texts], Body::Text(elt)).repeating(),
    Function::new("field", &[Text, Texts], Body::Int(field)).repeating(),
    Function::new("split", &[Text, Text], Body::Texts(split)).for_bytes(&bytes::SPLIT),
    Function::new("split_to_map", &[Text, Text, Text], Body::TextMap(split_to_map)),
    Function::new("mask", &[Text; 5], Body::Text(|row| mask(row, 1, |_| true))).optional(4),
    Function::new("mask_left", PARTIAL_MASK, Body::Text(|row| mask_part(row, true, true))).optional(4),
    Function::new("mask_right", PARTIAL_MASK, Body::Text(|row| mask_part(row, false, true))).optional(4),
    Function::new("mask_keep_left", PARTIAL_MASK, Body::Text(|row| mask_part(row, true, false))).optional(4),
    Function::new("mask_keep_right", PARTIAL_MASK, Body::Text(|row| mask_part(row, false, false))).optional(4),
    Function::new("regexp_extract", &[REGEX, Text, Integer], Body::Text(regexp_extract)).optional(1),
    Function::new("regexp_extract_all", &[REGEX, Text, Integer], Body::Texts(regexp_extract_all)).optional(1),
    Function::new("regexp_replace", &[Text, REGEX, Text], Body::Text(regexp_replace)),
    Function::new("regexp_split_to_array", &[Text, REGEX], Body::Texts(regexp_split)),
];

static CHARACTER: Function = Function::new("character", &[Text], Body::Text(character));
static BYTE_COUNT: Function = Function::new(
    "byte_count",
    &[Parameter::Bytes],
    Body::Int(|row| Ok(row.bytes(0)?.len() as i32)),
);

fn len(arguments: Vec<Expr>, types: &[DataType]) -> Expr {
    match types[0].is_binary() {
        true => BYTE_COUNT.udf().call(arguments),
        false => unicode::character_length().call(arguments),
    }
}

fn chr(mut arguments: Vec<Expr>, _: &[DataType]) -> Expr {
    CHARACTER
        .udf()
        .call(vec![cast(arguments.remove(0), DataType::Utf8)])
}

/// Takes a decimal code point, or UTF-16 code units such as `\u004b`.
fn character(row: &Row) -> Value<String> {
    let code = row.text(0)?;
    let Some(units) = code.strip_prefix("\\u") else {
        return or_null(code.parse().ok().and_then(char::from_u32).map(String::from));
    };
    let units = units
        .split("\\u")
        .map(|it| u16::from_str_radix(it, 16).ok());
    or_null(String::from_utf16(&or_null(units.collect::<Option<Vec<_>>>())?).ok())
}

/// A negative position counts from the end.
fn substring(row: &Row) -> Value<String> {
    let (text, position) = (row.text(0)?, row.integer(1)?);
    let length = row.integer_or(2, i64::MAX)?.max(0) as usize;
    let start = match position {
        0.. => (position as usize).saturating_sub(1),
        _ => text
            .chars()
            .count()
            .saturating_sub(position.unsigned_abs() as usize),
    };
    Ok(prefix(&text[prefix(text, start).len()..], length).to_owned())
}

fn prefix(text: &str, characters: usize) -> &str {
    text.char_indices()
        .nth(characters)
        .map_or(text, |it| &text[..it.0])
}

/// By default, it removes spaces and control characters, as Java's `String.trim` does.
fn trim(row: &Row) -> Value<String> {
    let text = row.text(0)?;
    if !row.has(1) {
        return Ok(text.trim_matches(|it| it <= ' ').to_owned());
    }
    let removed = row.text(1)?;
    Ok(text
        .trim_matches(|it: char| removed.contains(it))
        .to_owned())
}

fn initcap(row: &Row) -> Value<String> {
    let mut result = String::new();
    for word in row.text(0)?.split_inclusive(char::is_whitespace) {
        let first = prefix(word, 1);
        result += &first.to_uppercase();
        result += &word[first.len()..].to_lowercase();
    }
    Ok(result)
}

fn instr(row: &Row) -> Value<i32> {
    let (text, wanted) = (row.text(0)?, row.text(1)?);
    let (position, occurrence) = (row.integer_or(2, 1)?, row.integer_or(3, 1)?);
    if position == 0 || occurrence < 1 {
        return Ok(0);
    }
    let matches = text.char_indices().zip(1..);
    let matches =
        matches.filter_map(|((byte, _), at)| text[byte..].starts_with(wanted).then_some(at));
    let skipped = occurrence as usize - 1;
    let found = if position > 0 {
        matches.filter(|at| *at >= position).nth(skipped)
    } else {
        // The match must end at or before the position.
        let last = text.chars().count() as i64 - wanted.chars().count() as i64 + 2;
        let matches: Vec<i64> = matches
            .filter(|at| *at <= last.saturating_add(position))
            .collect();
        matches.into_iter().nth_back(skipped)
    };
    Ok(found.unwrap_or(0) as i32)
}

fn pad(row: &Row, left: bool) -> Value<String> {
    let (text, padding) = (row.text(0)?, row.text_or(2, " ")?);
    let length = u128::try_from(row.integer(1)?)
        .ok()
        .filter(|_| !padding.is_empty());
    let length = check_length(or_null(length)?)?;
    let text = prefix(text, length);
    let padding = padding.chars().cycle().take(length - text.chars().count());
    Ok(match left {
        true => padding.chain(text.chars()).collect(),
        false => text.chars().chain(padding).collect(),
    })
}

fn repeat(row: &Row) -> Value<String> {
    let (text, count) = (row.text(0)?, row.integer(1)?.max(0));
    check_length(text.chars().count() as u128 * count as u128)?;
    Ok(text.repeat(count as usize))
}

/// Rejects a replacement before it allocates too much. `matches` is called only if it may.
fn check_replacement(text: &str, replacement: &str, matches: impl FnOnce() -> usize) -> Value<()> {
    let is_small = |bytes: usize| bytes <= MAX_REPLACED_BYTES;
    // All copies of one group together are no longer than the text.
    let groups = || text.len().saturating_mul(replacement.matches("${").count());
    let size = |matches: usize| matches.saturating_mul(replacement.len());
    match is_small(size(text.len() + 1)) || is_small(size(matches()).saturating_add(groups())) {
        true => Ok(()),
        false => Err(format!("the result exceeds the limit of {MAX_REPLACED_BYTES} bytes").into()),
    }
}

fn replace(row: &Row) -> Value<String> {
    let (text, from, to) = (row.text(0)?, row.text(1)?, row.text(2)?);
    check_replacement(text, to, || text.matches(from).count())?;
    Ok(text.replace(from, to))
}

fn elt(row: &Row) -> Value<String> {
    let position = usize::try_from(row.integer(0)?).ok();
    let index = or_null(position.and_then(|it| it.checked_sub(1)))?;
    let found = row.texts(1).get(index).copied().flatten();
    Ok(or_null(found)?.to_owned())
}

fn field(row: &Row) -> Value<i32> {
    let Ok(wanted) = row.text(0) else {
        return Ok(0);
    };
    let found = row.texts(1).iter().position(|it| *it == Some(wanted));
    Ok(found.map_or(0, |it| it as i32 + 1))
}

fn characters(text: &str) -> Vec<String> {
    text.chars().map(String::from).collect()
}

fn split(row: &Row) -> Value<Vec<String>> {
    Ok(match (row.text(0)?, row.text(1)?) {
        (text, "") => characters(text),
        (text, delimiter) => text.split(delimiter).map(String::from).collect(),
    })
}

fn split_to_map(row: &Row) -> Value<Vec<(String, String)>> {
    let (text, between_entries, after_key) = (row.text(0)?, row.text(1)?, row.text(2)?);
    if between_entries.is_empty() || after_key.is_empty() {
        return Err(NoValue::Null);
    }
    let entries = text
        .split(between_entries)
        .filter_map(|it| it.split_once(after_key));
    let entries: IndexMap<_, _> = entries.collect();
    Ok(entries
        .into_iter()
        .map(|(key, value)| (key.to_owned(), value.to_owned()))
        .collect())
}

/// Masks the characters at one end, or all others.
fn mask_part(row: &Row, left: bool, masks_end: bool) -> Value<String> {
    let (length, count) = (row.text(0)?.chars().count(), row.integer(1)?);
    let count = usize::try_from(count).map_err(|_| format!("the count, {count}, is negative"))?;
    mask(row, 2, |at| {
        masks_end
            == if left {
                at < count
            } else {
                length - at <= count
            }
    })
}

fn mask(row: &Row, first_mask: usize, is_masked: impl Fn(usize) -> bool) -> Value<String> {
    let mask = |index, default| {
        row.text_or(first_mask + index, default)
            .ok()?
            .chars()
            .next()
    };
    let (upper, lower, digit, other) = (mask(0, "X"), mask(1, "x"), mask(2, "n"), mask(3, "-"));
    let masked = row.text(0)?.chars().enumerate().map(|(at, it)| match it {
        _ if !is_masked(at) => it,
        _ if it.is_uppercase() => upper.unwrap_or(it),
        _ if it.is_lowercase() => lower.unwrap_or(it),
        _ if it.is_numeric() => digit.unwrap_or(it),
        _ => other.unwrap_or(it),
    });
    Ok(masked.collect())
}

fn regex(source: &str) -> Result<Rc<Regex>, String> {
    thread_local!(static REGEXES: Compiled<Regex> = Compiled::default());
    compiled(&REGEXES, source, |source| {
        Regex::new(source).map_err(|error| {
            // The lines before the last one repeat the pattern.
            let error = error.to_string();
            let reason = error
                .lines()
                .last()
                .unwrap_or_default()
                .trim_start_matches("error: ");
            format!("invalid regular expression '{source}': {reason}")
        })
    })
}

/// The pattern of an extraction, and its group. A group that the pattern lacks gives null.
fn pattern_and_group(row: &Row) -> Value<(Rc<Regex>, usize)> {
    let regex = regex(row.text(0)?)?;
    let group = usize::try_from(row.integer_or(2, 0)?).ok();
    let group = or_null(group.filter(|it| *it < regex.captures_len()))?;
    Ok((regex, group))
}

fn regexp_extract(row: &Row) -> Value<String> {
    let (regex, group) = pattern_and_group(row)?;
    let found = regex.captures(row.text(1)?).and_then(|it| it.get(group));
    Ok(or_null(found)?.as_str().to_owned())
}

fn regexp_extract_all(row: &Row) -> Value<Vec<String>> {
    let (regex, group) = pattern_and_group(row)?;
    let found = regex
        .captures_iter(row.text(1)?)
        .filter_map(|it| it.get(group));
    Ok(found.map(|it| it.as_str().to_owned()).collect())
}

fn regexp_replace(row: &Row) -> Value<String> {
    let (text, regex) = (row.text(0)?, regex(row.text(1)?)?);
    // In Java, `$1_a` is group 1 and two characters, and a backslash escapes a character.
    let mut replacement = String::new();
    let mut chars = row.text(2)?.chars().peekable();
    while let Some(next) = chars.next() {
        match next {
            '\\' if chars.next_if_eq(&'$').is_some() => replacement += "$$",
            '\\' => replacement.extend(chars.next()),
            '$' if chars.peek().is_some_and(char::is_ascii_digit) => {
                replacement += "${";
                replacement.extend(chars.next());
                if regex.captures_len() > 10 {
                    replacement.extend(chars.next_if(char::is_ascii_digit));
                }
                replacement.push('}');
            }
            _ => replacement.push(next),
        }
    }
    check_replacement(text, &replacement, || regex.find_iter(text).count())?;
    Ok(regex.replace_all(text, replacement).into_owned())
}

fn regexp_split(row: &Row) -> Value<Vec<String>> {
    Ok(match (row.text(0)?, row.text(1)?) {
        (text, "") => characters(text),
        (text, source) => regex(source)?.split(text).map(String::from).collect(),
    })
}
