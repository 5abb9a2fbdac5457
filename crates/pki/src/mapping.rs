//! `ssl.principal.mapping.rules`: maps a distinguished name to a principal name (KIP-371).
//!
//! The first rule whose pattern matches the complete name applies. Patterns are Java's, run by
//! regex-lite. Syntax that regex-lite lacks or reads differently is rejected at startup.

use regex_lite::{Captures, Regex, RegexBuilder};

use crate::error::Error;
use crate::limits::{PRINCIPAL_BYTES, REGEX_BYTES, REGEX_GROUPS, RULES_BYTES};

pub(crate) const SETTING: &str = "ssl.principal.mapping.rules";
const SYNTAX: &str = "write DEFAULT or RULE:pattern/replacement/ with an optional L or U, escape \
                      other slashes, and separate rules with commas";

/// Parsed mapping rules.
#[derive(Clone, Debug)]
pub struct PrincipalMapper(Vec<Rule>);

#[derive(Clone, Debug)]
enum Rule {
    Default,
    Replace {
        anchored: Regex,
        pattern: Regex,
        replacement: Vec<Part>,
        case: Option<char>,
    },
}

#[derive(Clone, Debug)]
enum Part {
    Literal(char),
    Group(usize),
}

impl PrincipalMapper {
    /// Parses the value of `ssl.principal.mapping.rules`.
    pub fn new(rules: &str) -> Result<PrincipalMapper, Error> {
        if rules.len() > RULES_BYTES {
            let cause = format!("the value is longer than {RULES_BYTES} bytes; combine rules");
            return Err(Error::new(SETTING, cause));
        }
        let (mut rest, mut parsed) = (rules, Vec::new());
        loop {
            rest = rest.trim_start_matches(|it: char| it == ',' || it.is_ascii_whitespace());
            if rest.is_empty() {
                break;
            }
            let number = parsed.len() + 1;
            let invalid = |cause| Error::new(SETTING, format!("rule {number} is invalid: {cause}"));
            parsed.push(parse_rule(&mut rest).map_err(invalid)?);
            rest = rest.trim_ascii_start();
            if !rest.is_empty() && !rest.starts_with(',') {
                return Err(invalid(format!("unexpected {rest:?}; {SYNTAX}")));
            }
        }
        if parsed.is_empty() {
            return Err(Error::new(SETTING, format!("there are no rules; {SYNTAX}")));
        }
        Ok(PrincipalMapper(parsed))
    }

    /// Maps a name in RFC 2253 form. It is an error if no rule matches.
    pub fn map(&self, name: &str) -> Result<String, Error> {
        let too_long = || Error::new(SETTING, format!("a name exceeds {PRINCIPAL_BYTES} bytes"));
        if name.len() > PRINCIPAL_BYTES {
            return Err(too_long());
        }
        for rule in &self.0 {
            let Rule::Replace {
                anchored,
                pattern,
                replacement,
                case,
            } = rule
            else {
                return Ok(name.to_owned());
            };
            if anchored.is_match(name) {
                let mapped = replace_all(pattern, replacement, name).map(|mapped| match case {
                    Some('L') => mapped.to_lowercase(),
                    Some(_) => mapped.to_uppercase(),
                    None => mapped,
                });
                return mapped
                    .filter(|it| it.len() <= PRINCIPAL_BYTES)
                    .ok_or_else(too_long);
            }
        }
        let cause = format!("no rule matches {name:?}; add a rule, or end the list with DEFAULT");
        Err(Error::new(SETTING, cause))
    }
}

fn parse_rule(rest: &mut &str) -> Result<Rule, String> {
    if let Some(after) = rest.strip_prefix("DEFAULT") {
        *rest = after;
        return Ok(Rule::Default);
    }
    let parts = rest.strip_prefix("RULE:").and_then(until_slash);
    let parts = parts.and_then(|(pattern, after)| Some((pattern, until_slash(after)?)));
    let (source, (replacement, after)) = parts.ok_or(SYNTAX)?;
    let case = after.chars().next().filter(|it| matches!(it, 'L' | 'U'));
    *rest = &after[usize::from(case.is_some())..];
    let unsupported = |cause: String| format!("{cause} in {source:?}; rewrite the pattern");
    let translated = translate(source).map_err(|it| unsupported(format!("unsupported {it}")))?;
    let compile = |pattern: &str| {
        let regex = RegexBuilder::new(pattern).size_limit(REGEX_BYTES).build();
        regex.map_err(|error| unsupported(error.to_string()))
    };
    let pattern = compile(&translated)?;
    if pattern.captures_len() - 1 > REGEX_GROUPS {
        return Err(unsupported(format!("more than {REGEX_GROUPS} groups")));
    }
    Ok(Rule::Replace {
        anchored: compile(&format!("^(?:{translated})$"))?,
        replacement: parse_replacement(replacement, &pattern)?,
        pattern,
        case,
    })
}

/// Splits at the first slash that is not escaped.
fn until_slash(text: &str) -> Option<(&str, &str)> {
    let mut characters = text.char_indices();
    loop {
        match characters.next()? {
            (_, '\\') => drop(characters.next()),
            (at, '/') => return Some((&text[..at], &text[at + 1..])),
            _ => {}
        }
    }
}

/// Rewrites or rejects the syntax that regex-lite accepts with another meaning than Java.
fn translate(pattern: &str) -> Result<String, &'static str> {
    let mut out = String::new();
    let mut characters = pattern.chars();
    let mut in_class = false;
    while let Some(character) = characters.next() {
        let rest = characters.as_str();
        match character {
            '\\' => match characters.next() {
                Some(literal @ ('<' | '>')) => out.push(literal),
                // A class cannot start a range, so Java reads the next dash as itself.
                Some(class @ ('d' | 'D' | 's' | 'S' | 'w' | 'W'))
                    if in_class && rest[1..].starts_with('-') =>
                {
                    out.extend(['\\', class, '\\']);
                    out.extend(characters.next());
                }
                Some('v') => return Err("escape \\v"),
                escaped => out.extend(['\\'].into_iter().chain(escaped)),
            },
            '[' if in_class => return Err("nested character class"),
            '[' if rest.starts_with(']') || rest.starts_with("^]") => return Err("unescaped ]"),
            '[' | ']' => {
                in_class = character == '[';
                out.push(character);
            }
            _ if in_class => out.push(character),
            '.' => out.push_str(r"[^\n\r\x{85}\x{2028}\x{2029}]"),
            '*' | '+' | '?' | '}' if rest.starts_with('+') => return Err("possessive quantifier"),
            '(' if rest.starts_with('?') => {
                let known = ["?:", "?<", "?i)", "?i:", "?-i)", "?-i:"];
                if !known.iter().any(|it| rest.starts_with(it)) {
                    return Err("look-around, atomic group or flag other than (?i)");
                }
                out.push(character);
            }
            _ => out.push(character),
        }
    }
    Ok(out)
}

fn parse_replacement(text: &str, pattern: &Regex) -> Result<Vec<Part>, String> {
    let groups = pattern.captures_len() - 1;
    let invalid = || format!("a $ in {text:?} refers to no group; write \\$ for a dollar sign");
    let digit = |text: &str| Some(text.chars().next()?.to_digit(10)? as usize);
    let mut parts = Vec::new();
    let mut characters = text.chars();
    while let Some(character) = characters.next() {
        let mut rest = characters.as_str();
        match (character, digit(rest)) {
            ('\\', _) => parts.extend(characters.next().map(Part::Literal)),
            // Kafka treats a reference beyond the last group as text.
            ('$', Some(first)) if 0 < groups && groups < first => parts.push(Part::Literal('$')),
            ('$', Some(first)) if first <= groups => {
                let mut group = 0;
                while let Some(next) = digit(rest).filter(|next| group * 10 + next <= groups) {
                    (group, rest) = (group * 10 + next, &rest[1..]);
                }
                parts.push(Part::Group(group));
                characters = rest.chars();
            }
            ('$', _) => {
                let named = rest.strip_prefix('{').and_then(|it| it.split_once('}'));
                let (name, after) = named.ok_or_else(invalid)?;
                let group = pattern.capture_names().position(|it| it == Some(name));
                parts.push(Part::Group(group.ok_or_else(invalid)?));
                characters = after.chars();
            }
            _ => parts.push(Part::Literal(character)),
        }
    }
    Ok(parts)
}

/// Java's `replaceAll`, which unlike Rust's also replaces an empty match directly after another
/// match. Returns `None` if the result is too long.
fn replace_all(pattern: &Regex, replacement: &[Part], name: &str) -> Option<String> {
    let search = |from: usize| -> Option<Captures<'_>> {
        (from <= name.len()).then(|| pattern.captures_at(name, from))?
    };
    let (mut out, mut copied, mut from) = (String::new(), 0, 0);
    while let Some(captures) = search(from) {
        let matched = captures.get(0)?;
        out.push_str(&name[copied..matched.start()]);
        for part in replacement {
            match part {
                Part::Literal(character) => out.push(*character),
                Part::Group(group) => {
                    out.push_str(captures.get(*group).map_or("", |it| it.as_str()))
                }
            }
            if out.len() > PRINCIPAL_BYTES {
                return None;
            }
        }
        (copied, from) = (matched.end(), matched.end());
        if matched.is_empty() {
            from += name[from..].chars().next().map_or(1, char::len_utf8);
        }
    }
    Some(out + &name[copied..])
}
