//! Reads the keywords and literals of the statements that only tests have.

use ottla_sql_dialect::{Catalog, Name, Position, Statement, StatementText};

use super::failure::{Failure, Outcome};

/// A position in a statement.
#[derive(Clone, Copy)]
pub(super) struct Words<'a> {
    statement: StatementText<'a>,
    /// It has the types and the functions of the statement.
    catalog: &'a Catalog,
    rest: &'a str,
}

impl<'a> Words<'a> {
    pub(super) fn new(statement: StatementText<'a>, catalog: &'a Catalog) -> Words<'a> {
        let rest = statement.sql;
        Words {
            statement,
            catalog,
            rest,
        }
    }

    /// Moves to `rest`, and past the blanks and comments at its start.
    fn advance(&mut self, rest: &'a str) {
        self.rest = rest.trim_start();
        loop {
            let after = |opening, closing| {
                let inside = self.rest.strip_prefix(opening)?;
                Some(inside.split_once(closing).map_or("", |it| it.1))
            };
            match after("--", "\n").or_else(|| after("/*", "*/")) {
                Some(rest) => self.rest = rest.trim_start(),
                None => return,
            }
        }
    }

    fn consumed(&self) -> &'a str {
        &self.statement.sql[..self.statement.sql.len() - self.rest.len()]
    }

    fn position(&self) -> Position {
        let (consumed, start) = (self.consumed(), self.statement.start);
        let (first, last_line) = match consumed.rsplit_once('\n') {
            Some((_, last_line)) => (1, last_line),
            None => (start.column, consumed),
        };
        Position {
            line: start.line + consumed.matches('\n').count() as u64,
            column: first + last_line.chars().count() as u64,
        }
    }

    pub(super) fn expected(&self, what: &str) -> Box<Failure> {
        let found = self.rest.split_whitespace().next().unwrap_or("the end");
        let found: String = found.chars().take(30).collect();
        let mut failure = Failure::error(format!("expected {what}, found {found}"));
        failure.position = Some(self.position());
        failure
    }

    fn word(&mut self) -> &'a str {
        let end = self
            .rest
            .find(|it: char| !it.is_alphanumeric() && it != '_');
        let (word, rest) = self.rest.split_at(end.unwrap_or(self.rest.len()));
        self.advance(rest);
        word
    }

    /// Consumes these keywords, which spaces separate, if they are next.
    pub(super) fn accept(&mut self, keywords: &str) -> bool {
        let mut ahead = *self;
        let is_next = (keywords.split(' ')).all(|it| ahead.word().eq_ignore_ascii_case(it));
        if is_next {
            *self = ahead;
        }
        is_next
    }

    pub(super) fn require(&mut self, keywords: &str) -> Outcome {
        match self.accept(keywords) {
            true => Ok(()),
            false => Err(self.expected(keywords)),
        }
    }

    pub(super) fn is_at_end(&self) -> bool {
        self.rest.is_empty()
    }

    pub(super) fn number<T: std::str::FromStr>(&mut self) -> Outcome<T> {
        let before = *self;
        (self.word().parse()).map_err(|_| before.expected("a number, at least 0"))
    }

    /// The text between two of these quotes. A doubled quote stands for itself.
    fn quoted(&mut self, quote: char) -> Option<String> {
        let (mut text, mut rest) = (String::new(), self.rest.strip_prefix(quote)?);
        loop {
            let (content, after) = rest.split_once(quote)?;
            text.push_str(content);
            let Some(after) = after.strip_prefix(quote) else {
                self.advance(after);
                return Some(text);
            };
            text.push(quote);
            rest = after;
        }
    }

    pub(super) fn string(&mut self) -> Outcome<String> {
        let text = self.quoted('\'');
        text.ok_or_else(|| self.expected("a string in single quotes"))
    }

    /// A string, `X'0a1b'` or `NULL`.
    pub(super) fn bytes(&mut self) -> Outcome<Option<Vec<u8>>> {
        let before = *self;
        if self.accept("NULL") {
            return Ok(None);
        } else if !self.accept("X") {
            return Ok(Some(self.string()?.into_bytes()));
        }
        let digits: Vec<_> = self.string()?.chars().map(|it| it.to_digit(16)).collect();
        let byte = |pair: &[Option<u32>]| Some((pair[0]? * 16 + (*pair.get(1)?)?) as u8);
        let bytes: Option<Vec<u8>> = digits.chunks(2).map(byte).collect();
        let bytes = bytes.ok_or_else(|| before.expected("pairs of hexadecimal digits"))?;
        Ok(Some(bytes))
    }

    pub(super) fn name(&mut self) -> Outcome<Name> {
        let position = Some(self.position());
        let (text, quoted) = match self.quoted('`').or_else(|| self.quoted('"')) {
            Some(text) => (text, true),
            None => (self.word().to_owned(), false),
        };
        match text.is_empty() {
            true => Err(self.expected("a name")),
            false => Ok(Name {
                text,
                quoted,
                position,
            }),
        }
    }

    /// Consumes a list in parentheses, if one is next.
    pub(super) fn skip_list(&mut self) -> bool {
        let (is_next, mut depth) = (self.rest.starts_with('('), 0);
        while let Some(next) = self.rest.chars().next().filter(|_| is_next) {
            if !matches!(next, '\'' | '"' | '`') || self.quoted(next).is_none() {
                depth += i32::from(next == '(') - i32::from(next == ')');
                self.advance(&self.rest[next.len_utf8()..]);
            }
            if depth == 0 {
                break;
            }
        }
        is_next
    }

    /// The text from here to a later position.
    pub(super) fn until(&self, later: &Words<'a>) -> &'a str {
        &self.rest[..self.rest.len() - later.rest.len()]
    }

    pub(super) fn rest(&self) -> &'a str {
        self.rest
    }

    /// Parses `text` with the dialect's parser, after `keywords` instead of the consumed ones. The
    /// start of `text` keeps this position, so that errors point into the script.
    pub(super) fn parse_as(&self, keywords: &str, text: &str) -> Outcome<Statement> {
        let (here, start) = (self.position(), self.statement.start);
        let padding = match here.line - start.line {
            0 => " ".repeat(
                (self
                    .consumed()
                    .chars()
                    .count()
                    .saturating_sub(keywords.len()))
                .max(1),
            ),
            lines => "\n".repeat(lines as usize) + &" ".repeat(here.column as usize - 1),
        };
        let sql = &format!("{keywords}{padding}{text}");
        let statement = StatementText { sql, start }.parse(usize::MAX)?;
        Ok(self.catalog.link(statement)?)
    }
}
