//! The regular expressions of `pattern` and `patternProperties`.
//!
//! JSON Schema uses ECMAScript's syntax. This module translates it for `regex-lite`, which never
//! backtracks. Lookaheads directly after a leading `^` become expressions of their own. Other
//! lookarounds and backreferences go to `backtracking`. A pattern that neither can evaluate is
//! valid in a schema, and is an error only when a value reaches it.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::iter::Peekable;
use std::str::Chars;

use regex_lite::{Regex, RegexBuilder};
use unicode_general_category::get_general_category;

use super::backtracking::Program;

/// The memory for the compiled patterns of one schema.
const TOTAL_BYTES: usize = 32 << 20;
/// The sizes to try for a compiled expression. The library does not report the actual size.
const SIZES: [usize; 5] = [1 << 10, 8 << 10, 64 << 10, 512 << 10, 4 << 20];
/// The length of a translated pattern.
const TRANSLATED_BYTES: usize = 128 << 10;
/// ECMAScript's `\s`, as the inside of a class.
const SPACE: &str = r"\t-\r \xA0\u1680\u2000-\u200A\u2028\u2029\u202F\u205F\u3000\uFEFF";
/// The complement of [`SPACE`].
const NOT_SPACE: &str = concat!(
    r"\x00-\x08\x0E-\x1F!-\x9F\xA1-\u167F\u1681-\u1FFF\u200B-\u2027\u202A-\u202E",
    r"\u2030-\u205E\u2060-\u2FFF\u3001-\uFEFE\uFF00-\x{10FFFF}"
);

/// A compiled pattern.
#[derive(Debug)]
pub struct Pattern {
    /// The pattern as the schema has it.
    pub source: String,
    /// The error is why the pattern cannot be evaluated.
    matcher: Result<Matcher, &'static str>,
    /// The steps for each byte of a text.
    rate: usize,
}

#[derive(Debug)]
enum Matcher {
    /// Expressions with the result that each must have.
    Linear(Vec<(Regex, bool)>),
    Backtracking(Program),
}

impl PartialEq for Pattern {
    fn eq(&self, other: &Pattern) -> bool {
        self.source == other.source
    }
}

impl Pattern {
    /// Whether the pattern occurs in `text`. The error is what prevents evaluating the pattern.
    /// Backtracking reduces `steps` by its work beyond [`Pattern::cost`].
    pub fn matches(&self, text: &str, steps: &mut usize) -> Result<bool, &'static str> {
        match self.matcher.as_ref().map_err(|it| *it)? {
            Matcher::Linear(parts) => Ok(parts.iter().all(|it| it.0.is_match(text) == it.1)),
            Matcher::Backtracking(program) => program.is_match(text, steps),
        }
    }

    /// The steps that matching `text` counts as.
    pub fn cost(&self, text: &str) -> usize {
        (1 + text.len()).saturating_mul(self.rate)
    }
}

enum Problem {
    Invalid(String),
    Unsupported(&'static str),
    NeedsBacktracking,
}

const TOO_LARGE: Problem = Problem::Unsupported("it exceeds the size limit for patterns");

/// Compiles the patterns of one schema, within one memory limit.
#[derive(Default)]
pub struct Patterns {
    bytes: usize,
    categories: BTreeMap<(String, bool), String>,
}

impl Patterns {
    /// Compiles a pattern. The error describes its invalid syntax.
    pub fn compile(&mut self, source: &str) -> Result<Pattern, String> {
        let before = self.bytes;
        let matcher = match self.parts(source) {
            Ok(parts) => Ok(Matcher::Linear(parts)),
            Err(Problem::NeedsBacktracking) => self.program(source).map(Matcher::Backtracking),
            Err(Problem::Unsupported(why)) => Err(why),
            Err(Problem::Invalid(why)) => return Err(why),
        };
        let mut rate = match matcher {
            Ok(Matcher::Linear(_)) => (self.bytes - before) / 4096,
            _ => 0,
        };
        if is_narrow(source) {
            rate = rate.min(source.len());
        }
        Ok(Pattern {
            source: source.into(),
            rate: 1 + rate,
            matcher,
        })
    }

    /// Registries hold such patterns without a check of their syntax, so none is invalid.
    fn program(&mut self, source: &str) -> Result<Program, &'static str> {
        let translated = self
            .translate(source, true)
            .map_err(|problem| match problem {
                Problem::Unsupported(why) => why,
                _ => "it has a syntax error",
            })?;
        let mut available = TOTAL_BYTES.saturating_sub(self.bytes);
        let program = Program::compile(&translated, &mut available);
        self.bytes = self.bytes.max(TOTAL_BYTES - available);
        program
    }

    fn parts(&mut self, source: &str) -> Result<Vec<(Regex, bool)>, Problem> {
        let mut parts = Vec::new();
        let mut rest = source.strip_prefix('^').unwrap_or("");
        while rest.starts_with("(?=") || rest.starts_with("(?!") {
            let Some(end) = top_level(&rest[3..], ')') else {
                break;
            };
            let ahead = format!("^(?:{})", &rest[3..3 + end]);
            parts.push((self.build(&ahead)?, rest.starts_with("(?=")));
            rest = &rest[4 + end..];
        }
        // In `^(?=a)b|c`, the lookahead applies to only one alternative.
        if parts.is_empty() || top_level(rest, '|').is_some() {
            return Ok(vec![(self.build(source)?, true)]);
        }
        parts.push((self.build(&format!("^(?:{rest})"))?, true));
        Ok(parts)
    }

    fn build(&mut self, source: &str) -> Result<Regex, Problem> {
        if self.bytes > TOTAL_BYTES {
            return Err(TOO_LARGE);
        }
        let translated = self.translate(source, false)?;
        for size in SIZES {
            self.bytes += size;
            match RegexBuilder::new(&translated).size_limit(size).build() {
                Ok(regex) => return Ok(regex),
                Err(error) if error.to_string().contains("size limit") => {}
                Err(error) => return Err(Problem::Invalid(error.to_string())),
            }
        }
        Err(TOO_LARGE)
    }

    fn translate(&mut self, source: &str, backtracks: bool) -> Result<String, Problem> {
        let mut out = String::new();
        let mut chars = source.chars().peekable();
        let mut in_class = false;
        // Capture groups cost memory during a match, and only backreferences need them.
        let group = if backtracks { "(" } else { "(?:" };
        while let Some(it) = chars.next() {
            let ahead = |text: &str| chars.clone().take(text.len()).eq(text.chars());
            match it {
                '\\' if !in_class && matches!(chars.clone().next(), Some('1'..='9')) => {
                    if !backtracks {
                        return Err(Problem::NeedsBacktracking);
                    }
                    out.push(it);
                }
                '\\' => self.escape(&mut chars, in_class, &mut out)?,
                '[' | '&' | '~' if in_class => out.extend(['\\', it]),
                '-' if in_class && (out.ends_with('-') || ahead("\\w") || ahead("\\d")) => {
                    out.push_str(r"\-");
                }
                '[' if ahead("^]") => {
                    chars.nth(1);
                    out.push_str("(?s:.)");
                }
                '[' | ']' => {
                    in_class = it == '[';
                    out.push(it);
                }
                _ if in_class => out.push(it),
                '(' if ["?=", "?!", "?<=", "?<!", "?>"].into_iter().any(ahead) => {
                    if !backtracks {
                        return Err(Problem::NeedsBacktracking);
                    }
                    out.push(it);
                }
                '(' if !ahead("?") => out.push_str(group),
                '(' if ahead("?<") || ahead("?P<") => {
                    chars.find(|it| *it == '>');
                    out.push_str(group);
                }
                '{' if !chars.peek().is_some_and(char::is_ascii_digit) => out.push_str(r"\{"),
                '.' => out.push_str(r"[^\n\r\u2028\u2029]"),
                _ => out.push(it),
            }
            if out.len() > TRANSLATED_BYTES {
                self.bytes += out.len();
                return Err(TOO_LARGE);
            }
        }
        Ok(out)
    }

    fn escape(
        &mut self,
        chars: &mut Peekable<Chars<'_>>,
        in_class: bool,
        out: &mut String,
    ) -> Result<(), Problem> {
        let Some(it) = chars.next() else {
            return Err(Problem::Invalid("it ends with a backslash".into()));
        };
        let class = match it {
            's' => SPACE,
            'S' => NOT_SPACE,
            'd' => r"\d",
            'w' => r"\w",
            'p' | 'P' => {
                let name = match chars.next_if_eq(&'{') {
                    Some(_) => chars.by_ref().take_while(|it| *it != '}').collect(),
                    None => chars.next().into_iter().collect(),
                };
                self.category(name, it == 'p')?
            }
            _ => return plain_escape(it, chars, in_class, out),
        };
        match in_class {
            // In `[\w-.]`, the hyphen is a literal.
            true if chars.next_if_eq(&'-').is_some() => out.extend([class, r"\-"]),
            true => out.push_str(class),
            false => out.extend(["[", class, "]"]),
        }
        Ok(())
    }

    /// The characters in or outside of a general category such as `Lu`, as the inside of a class.
    fn category(&mut self, name: String, inside: bool) -> Result<&str, Problem> {
        let name = match name.as_str() {
            "Letter" => "L".into(),
            "Number" => "N".into(),
            "digit" => "Nd".into(),
            _ => name,
        };
        let known =
            "Lu Ll Lt Lm Lo Mn Mc Me Nd Nl No Pc Pd Ps Pe Pi Pf Po Sm Sc Sk So Zs Zl Zp Cc Cf";
        if name.is_empty() || !known.split(' ').any(|it| it.starts_with(&name)) {
            return Err(Problem::Unsupported("it uses an unknown Unicode property"));
        }
        let entry = self.categories.entry((name, inside));
        Ok(entry.or_insert_with_key(|(name, _)| {
            let member = |it| get_general_category(it).abbreviation().starts_with(name) == inside;
            // The planes in the two gaps are unassigned or private throughout.
            let all = ('\0'..='\u{40000}').chain('\u{dffff}'..='\u{f0000}');
            let mut all = all.chain([char::MAX]).peekable();
            let mut class = String::new();
            while let Some(first) = all.find(|it| member(*it)) {
                let last = std::iter::from_fn(|| all.next_if(|it| member(*it))).last();
                let (first, last) = (u32::from(first), u32::from(last.unwrap_or(first)));
                write!(class, r"\x{{{first:X}}}-\x{{{last:X}}}").expect("a string grows");
            }
            class
        }))
    }
}

fn plain_escape(
    it: char,
    chars: &mut Peekable<Chars<'_>>,
    in_class: bool,
    out: &mut String,
) -> Result<(), Problem> {
    let literal = match it {
        'b' if in_class => 8,
        '0' => 0,
        'c' if chars.peek().is_some_and(char::is_ascii_alphabetic) => {
            chars.next().map_or(0, u32::from) % 32
        }
        '1'..='9' | 'k' => {
            return Err(Problem::Unsupported(
                "it uses a named backreference or an octal escape",
            ));
        }
        'u' if chars.next_if(|it| "dD".contains(*it)).is_some() => {
            if !chars.peek().is_some_and(|it| ('0'..='7').contains(it)) {
                return Err(Problem::Unsupported("it uses a UTF-16 surrogate"));
            }
            out.push_str(r"\uD");
            return Ok(());
        }
        'u' | 'x' if chars.peek() == Some(&'{') => {
            out.push_str(r"\x");
            out.extend(chars.by_ref().take_while(|it| *it != '}').chain(['}']));
            return Ok(());
        }
        'D' | 'W' | 'b' | 'B' | 'f' | 'n' | 'r' | 't' | 'v' | 'u' | 'x' | 'A' | 'z' => {
            out.extend(['\\', it]);
            return Ok(());
        }
        _ if it.is_ascii_alphabetic() => {
            return Err(Problem::Unsupported("it uses an unknown escape"));
        }
        _ => u32::from(it),
    };
    write!(out, r"\x{{{literal:X}}}").expect("a string grows");
    Ok(())
}

/// Whether a match is in few states at a time, however large the compiled expression is. That is
/// true of an anchored pattern such as `^\p{L}{1,255}$`, with one repetition and no alternatives.
fn is_narrow(source: &str) -> bool {
    let plain = source.replace(r"\p{", r"\p");
    let count = |wanted| {
        top_level(&plain, wanted).map_or(0, |at| {
            1 + usize::from(top_level(&plain[at + 1..], wanted).is_some())
        })
    };
    let repetitions: usize = ['*', '+', '?', '{'].map(count).iter().sum();
    source.starts_with('^') && repetitions == 1 && count('(') + count('|') == 0
}

/// The position of the first `wanted` character outside of groups, classes and escapes.
fn top_level(text: &str, wanted: char) -> Option<usize> {
    let (mut depth, mut in_class, mut escaped) = (0, false, false);
    for (index, it) in text.char_indices() {
        match it {
            _ if escaped => escaped = false,
            '\\' => escaped = true,
            '[' | ']' => in_class = it == '[',
            _ if in_class => {}
            _ if it == wanted && depth == 0 => return Some(index),
            '(' => depth += 1,
            ')' => depth -= 1,
            _ => {}
        }
    }
    None
}
