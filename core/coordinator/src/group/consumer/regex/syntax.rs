//! Translates RE2 syntax, which Kafka uses, into an expression that `regex-lite` reads the same way.
//!
//! The dialects differ in `\Q…\E`, `\p` classes, octal escapes, literal braces, flags, and the
//! operators inside a class. The output avoids all of those: it has only explicit classes, plain
//! groups, repetitions and anchors. It is equivalent on topic names, not on arbitrary text.
//!
//! The *size* of an expression bounds the matcher's work per character. In a run of characters, two
//! partial matches can overlap only where the run's first character occurs again. The others add
//! nothing to the size, so a long list of topic names is small.

use super::classes::{self, CharSet};
use crate::group::limits;

/// RE2's limit for the bounds of a counted repetition.
const MAX_REPEAT: usize = 1_000;

/// The reason that an expression is rejected.
type Parsed<T> = Result<T, &'static str>;

pub(super) const TOO_COMPLEX: &str = "expression too large: it may have 4096 elements, with \
    counted repetitions expanded, and 32 nested groups";
const BAD_ESCAPE: &str = "invalid escape sequence";
const BAD_RANGE: &str = "invalid character class range";
const BAD_GROUP: &str = "invalid or unsupported Perl syntax";

/// Returns the translation, and its size with counted repetitions expanded.
pub(super) fn translate(re2: &str) -> Parsed<(String, usize)> {
    let mut parser = Parser {
        rest: re2,
        output: String::new(),
        ignores_case: false,
        run_start: CharSet::MAX,
    };
    let size = parser.alternatives(0)?;
    match parser.rest.is_empty() {
        true => Ok((parser.output, size)),
        false => Err("unexpected )"),
    }
}

struct Parser<'a> {
    rest: &'a str,
    output: String,
    ignores_case: bool,
    /// The first class of the current run of characters. Any operator or parenthesis ends the run.
    run_start: CharSet,
}

impl<'a> Parser<'a> {
    fn next(&mut self) -> Option<char> {
        let next = self.rest.chars().next()?;
        self.rest = &self.rest[next.len_utf8()..];
        Some(next)
    }

    fn eat(&mut self, prefix: &str) -> bool {
        let rest = self.rest.strip_prefix(prefix);
        self.rest = rest.unwrap_or(self.rest);
        rest.is_some()
    }

    /// Consumes the text up to and including `end`, and returns it without `end`.
    fn until(&mut self, end: &str) -> Option<&'a str> {
        let (text, rest) = self.rest.split_once(end)?;
        self.rest = rest;
        Some(text)
    }

    /// Parses up to a closing parenthesis or the end, and returns the size.
    fn alternatives(&mut self, depth: usize) -> Parsed<usize> {
        let mut size = 0;
        // The size of the element that a repetition would apply to.
        let mut operand: Result<usize, &str> = Err("missing argument to repetition operator");
        while !self.rest.is_empty() && !self.rest.starts_with(')') {
            if self.rest.starts_with(['|', '(', '*', '+', '?', '{']) {
                self.run_start = CharSet::MAX;
            }
            if let Some(copies) = self.repetition()? {
                size += operand? * (copies.max(1) - 1) + 1;
                operand = Err("invalid nested repetition operator");
            } else if self.eat("|") {
                self.output.push('|');
                size += 1;
                operand = Err("missing argument to repetition operator");
            } else if self.eat("\\Q") {
                let text = self.until("\\E");
                for it in text
                    .unwrap_or_else(|| std::mem::take(&mut self.rest))
                    .chars()
                {
                    size += self.write(self.folded(classes::range(it.into(), it.into())));
                    operand = Ok(1);
                }
            } else if let Some(element) = self.element(depth)? {
                size += element;
                operand = Ok(element.max(1));
            }
            if size > limits::REGEX_ELEMENTS {
                return Err(TOO_COMPLEX);
            }
        }
        Ok(size)
    }

    /// Parses a repetition operator, and returns how many copies of its operand it compiles to.
    fn repetition(&mut self) -> Parsed<Option<usize>> {
        let (len, copies) = if self.rest.starts_with(['*', '+', '?']) {
            (1, 1)
        } else if let Some((len, min, max)) = counted_repetition(self.rest) {
            if max < min || max > MAX_REPEAT {
                return Err("invalid repeat count");
            }
            (len, max)
        } else {
            return Ok(None);
        };
        self.output.push_str(&self.rest[..len]);
        self.rest = &self.rest[len..];
        // Greediness does not affect whether a whole name matches.
        self.eat("?");
        Ok(Some(copies))
    }

    /// Parses a group, an anchor or a class, and returns its size. Flags alone have none.
    fn element(&mut self, depth: usize) -> Parsed<Option<usize>> {
        if self.eat("(") {
            return self.group(depth + 1);
        }
        let anchors = ["^", "$", "\\A", "\\z", "\\b", "\\B"];
        if let Some(anchor) = anchors.into_iter().find(|it| self.eat(it)) {
            self.output.push_str(&format!("(?:{anchor})"));
            return Ok(Some(1));
        }
        let set = if self.eat(".") {
            CharSet::MAX
        } else if self.eat("[") {
            self.class()?
        } else if let Some(set) = self.escaped_class()? {
            set
        } else {
            let code = self.character()?;
            self.folded(classes::range(code, code))
        };
        Ok(Some(self.write(set)))
    }

    fn group(&mut self, depth: usize) -> Parsed<Option<usize>> {
        let ignored_case = self.ignores_case;
        if self.eat("?P<") || self.eat("?<") {
            let name = self.until(">").unwrap_or_default();
            if name.is_empty()
                || !name
                    .chars()
                    .all(|it| it.is_ascii_alphanumeric() || it == '_')
            {
                return Err("invalid named capture");
            }
        } else if self.eat("?") && self.flags()? == ')' {
            return Ok(None);
        }
        if depth > limits::REGEX_DEPTH {
            return Err(TOO_COMPLEX);
        }
        self.output.push_str("(?:");
        let size = self.alternatives(depth)?;
        self.output.push(')');
        self.run_start = CharSet::MAX;
        self.ignores_case = ignored_case;
        match self.eat(")") {
            true => Ok(Some(size + 1)),
            false => Err("missing closing )"),
        }
    }

    /// Parses flags, and returns the character that ends them. Only `i` affects a topic name.
    fn flags(&mut self) -> Parsed<char> {
        let (mut enables, mut previous) = (true, '?');
        loop {
            let next = self.next().ok_or(BAD_GROUP)?;
            match next {
                'i' => self.ignores_case = enables,
                'm' | 's' | 'U' => {}
                '-' if enables => enables = false,
                ':' | ')' if previous != '-' => return Ok(next),
                _ => return Err(BAD_GROUP),
            }
            previous = next;
        }
    }

    /// Parses a class after its opening bracket.
    fn class(&mut self) -> Parsed<CharSet> {
        let is_negated = self.eat("^");
        let mut set = self.class_item()?;
        while !self.eat("]") {
            set |= self.class_item()?;
        }
        Ok(if is_negated { !set } else { set })
    }

    fn class_item(&mut self) -> Parsed<CharSet> {
        if let Some(rest) = self.rest.strip_prefix("[:")
            && let Some((name, rest)) = rest.split_once(":]")
        {
            self.rest = rest;
            return self.named_class(name, classes::posix);
        }
        if let Some(set) = self.escaped_class()? {
            return Ok(set);
        }
        let low = self.character()?;
        let is_range = !self.rest.starts_with("-]") && self.eat("-");
        let high = if is_range { self.character()? } else { low };
        match low <= high {
            true => Ok(self.folded(classes::range(low, high))),
            false => Err(BAD_RANGE),
        }
    }

    /// Parses `\d`, `\s`, `\w`, `\p` or a negation of those, if one is next.
    fn escaped_class(&mut self) -> Parsed<Option<CharSet>> {
        let [b'\\', letter, ..] = *self.rest.as_bytes() else {
            return Ok(None);
        };
        let posix_name = match letter.to_ascii_lowercase() {
            b'd' => Some("digit"),
            b's' => Some("space"),
            b'w' => Some("word"),
            b'p' => None,
            _ => return Ok(None),
        };
        self.rest = &self.rest[2..];
        let set = if let Some(name) = posix_name {
            self.named_class(name, classes::posix)?
        } else if self.eat("{") {
            let name = self.until("}").ok_or(BAD_RANGE)?;
            self.named_class(name, classes::unicode)?
        } else {
            let name = self.next().ok_or(BAD_RANGE)?;
            self.named_class(&name.to_string(), classes::unicode)?
        };
        Ok(Some(if letter.is_ascii_uppercase() {
            !set
        } else {
            set
        }))
    }

    fn named_class(&self, name: &str, lookup: fn(&str) -> Option<CharSet>) -> Parsed<CharSet> {
        let negated = name.strip_prefix('^');
        let set = self.folded(lookup(negated.unwrap_or(name)).ok_or(BAD_RANGE)?);
        Ok(if negated.is_some() { !set } else { set })
    }

    /// Parses a literal or escaped character, and returns its code point.
    fn character(&mut self) -> Parsed<u32> {
        // Only a class can end where a character is expected.
        let first = self.next().ok_or("missing closing ]")?;
        if first != '\\' {
            return Ok(first.into());
        }
        let octal = self.rest.bytes().take(3);
        let octal = octal.take_while(|it| matches!(it, b'0'..=b'7')).count();
        // A single digit other than 0 would be a backreference.
        if octal > 1 || self.rest.starts_with('0') {
            return self.code_point(octal, 8);
        }
        match self
            .next()
            .ok_or("trailing backslash at end of expression")?
        {
            'x' if self.eat("{") => {
                let code = self.code_point(self.rest.find('}').ok_or(BAD_ESCAPE)?, 16)?;
                self.eat("}");
                Ok(code)
            }
            'x' => self.code_point(2, 16),
            'a' => Ok(7),
            't' => Ok(9),
            'n' => Ok(10),
            'v' => Ok(11),
            'f' => Ok(12),
            'r' => Ok(13),
            it if it.is_ascii_alphanumeric() => Err(BAD_ESCAPE),
            it => Ok(it.into()),
        }
    }

    fn code_point(&mut self, len: usize, radix: u32) -> Parsed<u32> {
        let (digits, rest) = self.rest.split_at_checked(len).ok_or(BAD_ESCAPE)?;
        self.rest = rest;
        let code = u32::from_str_radix(digits, radix).ok();
        let code = code.filter(|it| *it <= char::MAX.into() && !digits.starts_with('+'));
        code.ok_or(BAD_ESCAPE)
    }

    fn folded(&self, set: CharSet) -> CharSet {
        match self.ignores_case {
            true => classes::fold_case(set),
            false => set,
        }
    }

    /// Writes a class, and returns its size.
    fn write(&mut self, set: CharSet) -> usize {
        // A class must not be empty, and no topic name contains a space. The hyphen sorts before
        // all other characters, and is a literal in the first position.
        self.output.push('[');
        self.output.extend(classes::topic_characters(set));
        self.output.push_str(" ]");
        let overlap = set & self.run_start;
        if overlap == set {
            self.run_start = set;
        }
        usize::from(overlap != 0 || set == 0)
    }
}

/// Recognizes `{n}`, `{n,}` or `{n,m}`, and returns its length and its bounds. RE2 treats any other
/// brace as a literal.
fn counted_repetition(text: &str) -> Option<(usize, usize, usize)> {
    let text = text.strip_prefix('{')?;
    let len = text.find(|it: char| !it.is_ascii_digit() && it != ',')?;
    text[len..].strip_prefix('}')?;
    let number = |digits: &str| {
        let is_padded = digits.len() > 1 && digits.starts_with('0');
        let is_number = !digits.is_empty() && !is_padded && !digits.contains(',');
        is_number.then(|| digits.parse().unwrap_or(usize::MAX))
    };
    let (min, max) = text[..len].split_once(',').unwrap_or((&text[..len], ""));
    let min = number(min)?;
    let max = if max.is_empty() { min } else { number(max)? };
    Some((len + 2, min, max))
}
