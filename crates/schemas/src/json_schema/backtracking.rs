//! Matches the patterns that need backtracking: those with lookarounds or backreferences.
//!
//! The input is a pattern that `pattern` has translated, and `regex-lite` evaluates its character
//! classes. Every step counts against the validator's budget. The crates that backtrack either have
//! no such bound or depend on the full `regex` engine, which takes long to build.

use std::collections::BTreeMap;

use regex_lite::Regex;

/// The operations of one pattern, after its counted repetitions have been written out.
const OPERATIONS: usize = 100_000;
/// The nesting of groups.
const DEPTH: usize = 50;
/// The alternatives and the captures that a match may have to return to.
const PENDING: usize = 1 << 20;
/// The bytes of a class that count as one step. `regex-lite` scans a class's ranges in order.
const CLASS_BYTES_PER_STEP: usize = 512;

const TOO_LARGE: &str = "it exceeds the size limit for patterns";
const SYNTAX: &str = "it has a syntax error or an unsupported kind of group";
const TOO_SLOW: &str = "it backtracks too much for this value";

type Outcome<T> = Result<T, &'static str>;

/// Jumps are relative, so that a repetition can copy its body.
#[derive(Clone, Copy, Debug)]
enum Operation {
    Literal(char),
    Class(usize),
    Start,
    End,
    Boundary(bool),
    /// Continues at the first target, and at the second if that fails.
    Split(isize, isize),
    Jump(isize),
    /// Stores the position in a slot.
    Save(usize),
    /// Fails if the position is the one in the slot, which ends a loop that consumes nothing.
    Progress(usize),
    Backreference(usize),
    /// The next `length` operations are the body, including its `Match`.
    Look {
        /// For a lookbehind, the number of positions at which the body may start.
        behind: Option<usize>,
        wanted: bool,
        length: usize,
    },
    Match,
}

use Operation::*;

/// A compiled pattern.
#[derive(Debug, Default)]
pub struct Program {
    operations: Vec<Operation>,
    classes: Vec<Regex>,
    /// For each capture group, the slot of its start. The next slot has its end.
    groups: Vec<usize>,
    slots: usize,
}

impl Program {
    /// Compiles a translated pattern, and subtracts its memory from `bytes`.
    pub fn compile(source: &str, bytes: &mut usize) -> Outcome<Program> {
        let mut compiler = Compiler {
            rest: source,
            program: Program::default(),
            classes: BTreeMap::new(),
            bytes,
        };
        let mut operations = compiler.alternatives(0)?;
        operations.push(Match);
        let groups = compiler.program.groups.len();
        let is_dangling = |it: &Operation| matches!(it, Backreference(it) if *it >= groups);
        if !compiler.rest.is_empty() || operations.iter().any(is_dangling) {
            return Err(SYNTAX);
        }
        Ok(Program {
            operations,
            ..compiler.program
        })
    }

    /// Whether the pattern occurs in `text`. Reduces `steps`, and fails if they are used up.
    pub fn is_match(&self, text: &str, steps: &mut usize) -> Outcome<bool> {
        let mut search = Search {
            program: self,
            text,
            slots: vec![None; self.slots],
            pending: Vec::new(),
            steps,
        };
        search.spend(self.slots)?;
        for start in (0..=text.len()).filter(|it| text.is_char_boundary(*it)) {
            if search.run(0, start, None)? {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

struct Compiler<'a> {
    rest: &'a str,
    program: Program,
    classes: BTreeMap<&'a str, usize>,
    bytes: &'a mut usize,
}

impl<'a> Compiler<'a> {
    fn eat(&mut self, prefix: &str) -> bool {
        let rest = self.rest.strip_prefix(prefix);
        self.rest = rest.unwrap_or(self.rest);
        rest.is_some()
    }

    fn take(&mut self, length: usize) -> Outcome<&'a str> {
        let (taken, rest) = self.rest.split_at_checked(length).ok_or(SYNTAX)?;
        self.rest = rest;
        Ok(taken)
    }

    fn reserve(&mut self, bytes: usize) -> Outcome<()> {
        *self.bytes = self.bytes.checked_sub(bytes).ok_or(TOO_LARGE)?;
        Ok(())
    }

    fn slots(&mut self, count: usize) -> usize {
        self.program.slots += count;
        self.program.slots - count
    }

    fn alternatives(&mut self, depth: usize) -> Outcome<Vec<Operation>> {
        let (mut out, mut exits) = (Vec::new(), Vec::new());
        loop {
            let mut branch = Vec::new();
            while !self.rest.is_empty() && !self.rest.starts_with(['|', ')']) {
                let atom = self.atom(depth)?;
                branch.extend(self.repetition(atom)?);
            }
            if !self.eat("|") {
                out.extend(branch);
                break;
            }
            out.push(Split(1, branch.len() as isize + 2));
            out.extend(branch);
            exits.push(out.len());
            out.push(Jump(0));
        }
        for exit in exits {
            out[exit] = Jump((out.len() - exit) as isize);
        }
        Ok(out)
    }

    fn atom(&mut self, depth: usize) -> Outcome<Vec<Operation>> {
        self.reserve(4 * size_of::<Operation>())?;
        let mut chars = self.rest.chars();
        let (first, second) = (chars.next().ok_or(SYNTAX)?, chars.next());
        let class = match (first, second) {
            ('(', _) if self.rest.starts_with("(?s:.)") => 6,
            ('(', _) if depth == DEPTH => return Err(TOO_LARGE),
            ('(', _) => return self.group(depth + 1),
            ('[', _) => class_length(self.rest).ok_or(SYNTAX)?,
            ('\\', Some('1'..='9')) => {
                let digits = self.rest[1..].bytes().take_while(u8::is_ascii_digit);
                let group = self.take(1 + digits.count())?[1..].parse::<usize>();
                return Ok(vec![Backreference(group.map_err(|_| SYNTAX)? - 1)]);
            }
            ('\\', Some(it @ ('b' | 'B' | 'A' | 'z'))) => {
                self.take(2)?;
                return Ok(vec![match it {
                    'A' => Start,
                    'z' => End,
                    _ => Boundary(it == 'b'),
                }]);
            }
            ('\\', Some('x')) if chars.next() == Some('{') => {
                self.rest.find('}').ok_or(SYNTAX)? + 1
            }
            ('\\', Some('x')) => 4,
            ('\\', Some('u')) => 6,
            ('\\', _) => 2,
            ('*' | '+' | '?' | '{', _) => return Err(SYNTAX),
            _ => {
                self.take(first.len_utf8())?;
                return Ok(vec![match first {
                    '^' => Start,
                    '$' => End,
                    _ => Literal(first),
                }]);
            }
        };
        let class = self.take(class)?;
        if !self.classes.contains_key(class) {
            self.reserve(1024 + class.len())?;
            self.classes.insert(class, self.program.classes.len());
            (self.program.classes).push(Regex::new(class).map_err(|_| SYNTAX)?);
        }
        Ok(vec![Class(self.classes[class])])
    }

    fn group(&mut self, depth: usize) -> Outcome<Vec<Operation>> {
        let mut openings = ["(?=", "(?!", "(?<=", "(?<!", "(?:", "("].into_iter();
        let opening = openings.find(|it| self.eat(it)).ok_or(SYNTAX)?;
        let slot = (opening == "(").then(|| self.slots(2));
        self.program.groups.extend(slot);
        let body = self.alternatives(depth)?;
        if !self.eat(")") {
            return Err(SYNTAX);
        }
        let (first, last) = match slot {
            Some(slot) => (Save(slot), Save(slot + 1)),
            None if opening == "(?:" => return Ok(body),
            None => {
                let (wanted, length) = (opening.ends_with('='), body.len() + 1);
                // Without these, each operation consumes at most one character.
                let is_unbounded = |it: &Operation| matches!(it, Progress(_) | Backreference(_));
                let starts = match body.iter().any(is_unbounded) {
                    true => usize::MAX,
                    false => length,
                };
                let behind = opening.contains('<').then_some(starts);
                (
                    Look {
                        behind,
                        wanted,
                        length,
                    },
                    Match,
                )
            }
        };
        Ok([&[first], &body[..], &[last]].concat())
    }

    /// Applies the quantifier that follows an atom, if there is one.
    fn repetition(&mut self, body: Vec<Operation>) -> Outcome<Vec<Operation>> {
        let (min, max) = if self.eat("*") {
            (0, None)
        } else if self.eat("+") {
            (1, None)
        } else if self.eat("?") {
            (0, Some(1))
        } else if self.eat("{") {
            let counts = self.take(self.rest.find('}').ok_or(SYNTAX)?)?;
            self.take(1)?;
            let (min, max) = counts.split_once(',').unwrap_or((counts, counts));
            let number = |text: &str| text.parse::<usize>().map_err(|_| SYNTAX);
            let max = (!max.is_empty()).then(|| number(max));
            (number(min)?, max.transpose()?)
        } else {
            return Ok(body);
        };
        let is_lazy = self.eat("?");
        let split = |skip| {
            if is_lazy {
                Split(skip, 1)
            } else {
                Split(1, skip)
            }
        };
        let optional = max
            .map_or(Some(1), |it| it.checked_sub(min))
            .ok_or(SYNTAX)?;
        let size = (body.len() + 4).saturating_mul(min.saturating_add(optional));
        if size > OPERATIONS {
            return Err(TOO_LARGE);
        }
        self.reserve(size * size_of::<Operation>())?;
        let (mut out, length) = (body.repeat(min), body.len() as isize);
        if max.is_none() {
            let slot = self.slots(1);
            out.extend([split(length + 4), Save(slot)]);
            out.extend(body);
            out.extend([Progress(slot), Jump(-length - 3)]);
            return Ok(out);
        }
        for left in (1..=optional as isize).rev() {
            out.push(split(left * (length + 1)));
            out.extend(&body);
        }
        Ok(out)
    }
}

/// The length of the class at the start of `text`.
fn class_length(text: &str) -> Option<usize> {
    let mut escaped = false;
    let is_end = |it: u8| {
        let found = it == b']' && !escaped;
        escaped = it == b'\\' && !escaped;
        found
    };
    text.bytes().position(is_end).map(|it| it + 1)
}

/// What a failure returns to.
enum Pending {
    /// An operation and a position.
    Alternative(usize, usize),
    /// A slot and its earlier content.
    Restore(usize, Option<usize>),
}

struct Search<'a> {
    program: &'a Program,
    text: &'a str,
    slots: Vec<Option<usize>>,
    pending: Vec<Pending>,
    steps: &'a mut usize,
}

impl Search<'_> {
    fn spend(&mut self, steps: usize) -> Outcome<()> {
        *self.steps = self.steps.saturating_sub(steps);
        match *self.steps == 0 || self.pending.len() > PENDING {
            true => Err(TOO_SLOW),
            false => Ok(()),
        }
    }

    /// Whether the operations from `first` match from `start`, and up to `end` if that is given.
    fn run(&mut self, first: usize, start: usize, end: Option<usize>) -> Outcome<bool> {
        let base = self.pending.len();
        self.pending.push(Pending::Alternative(first, start));
        while self.pending.len() > base {
            match self.pending.pop() {
                Some(Pending::Restore(slot, content)) => self.slots[slot] = content,
                Some(Pending::Alternative(next, at)) if self.follow(next, at, end)? => {
                    // A lookaround is never entered again, but a later failure undoes its captures.
                    let own = self.pending.split_off(base).into_iter();
                    (self.pending).extend(own.filter(|it| matches!(it, Pending::Restore(..))));
                    return Ok(true);
                }
                _ => {}
            }
        }
        Ok(false)
    }

    /// Follows one path until it matches or fails.
    fn follow(&mut self, mut next: usize, mut at: usize, end: Option<usize>) -> Outcome<bool> {
        let (program, text) = (self.program, self.text);
        loop {
            self.spend(1)?;
            let (rest, mut jump) = (&text[at..], 1);
            let character = &rest[..rest.chars().next().map_or(0, char::len_utf8)];
            let consumed = match program.operations[next] {
                Match => return Ok(end.is_none_or(|it| it == at)),
                Literal(it) => rest.starts_with(it).then_some(it.len_utf8()),
                Class(it) => {
                    let class = &program.classes[it];
                    if !character.is_ascii() {
                        self.spend(class.as_str().len() / CLASS_BYTES_PER_STEP)?;
                    }
                    class.is_match(character).then_some(character.len())
                }
                Start => (at == 0).then_some(0),
                End => rest.is_empty().then_some(0),
                Boundary(wanted) => {
                    let is_word = |it: char| it.is_ascii_alphanumeric() || it == '_';
                    let found = text[..at].ends_with(is_word) != rest.starts_with(is_word);
                    (found == wanted).then_some(0)
                }
                Split(first, second) => {
                    (self.pending).push(Pending::Alternative(next.wrapping_add_signed(second), at));
                    jump = first;
                    Some(0)
                }
                Jump(target) => {
                    jump = target;
                    Some(0)
                }
                Save(slot) => {
                    (self.pending).push(Pending::Restore(slot, self.slots[slot].replace(at)));
                    Some(0)
                }
                Progress(slot) => (self.slots[slot] != Some(at)).then_some(0),
                Backreference(group) => {
                    let slot = program.groups[group];
                    let range = self.slots[slot].zip(self.slots[slot + 1]);
                    let captured = range.and_then(|it| text.get(it.0..it.1)).unwrap_or("");
                    self.spend(captured.len() / 16)?;
                    rest.starts_with(captured).then_some(captured.len())
                }
                Look {
                    behind,
                    wanted,
                    length,
                } => {
                    jump += length as isize;
                    (self.look(next + 1, at, behind)? == wanted).then_some(0)
                }
            };
            let Some(consumed) = consumed else {
                return Ok(false);
            };
            (next, at) = (next.wrapping_add_signed(jump), at + consumed);
        }
    }

    fn look(&mut self, body: usize, at: usize, behind: Option<usize>) -> Outcome<bool> {
        let Some(count) = behind else {
            return self.run(body, at, None);
        };
        let text = self.text;
        let starts = (0..=at).rev().filter(|it| text.is_char_boundary(*it));
        for start in starts.take(count) {
            if self.run(body, start, Some(at))? {
                return Ok(true);
            }
        }
        Ok(false)
    }
}
