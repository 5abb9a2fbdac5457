//! Identifiers, and the rules that match them to streams, tables, topics and columns.

use std::fmt;

use datafusion::sql::sqlparser::ast::Ident;

use crate::error::{Error, Position};

/// An identifier as the statement spells it. It prints without quotes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Name {
    /// The spelling, without quotes.
    pub text: String,
    /// True inside backticks or double quotes, which make the case significant.
    pub quoted: bool,
    /// The place in the script.
    pub position: Option<Position>,
}

impl Name {
    /// A name that matches in any case.
    pub fn unquoted(text: impl Into<String>) -> Name {
        Name {
            text: text.into(),
            quoted: false,
            position: None,
        }
    }

    /// The name of an object that a statement creates: upper case, unless it is quoted.
    pub fn folded(&self) -> String {
        if self.quoted {
            self.text.clone()
        } else {
            self.text.to_uppercase()
        }
    }

    /// Returns the candidate that this name refers to: the exact match, else, for an unquoted
    /// name, the one in upper case, else the first in any case.
    pub fn find<'a, T: ?Sized>(
        &self,
        candidates: impl IntoIterator<Item = &'a T>,
        name_of: impl Fn(&'a T) -> &'a str,
    ) -> Option<&'a T> {
        let ranked = candidates.into_iter();
        let ranked = ranked.filter_map(|it| Some((self.rank(name_of(it))?, it)));
        ranked.min_by_key(|(rank, _)| *rank).map(|(_, it)| it)
    }

    /// An error at this name's position.
    pub fn error(&self, message: impl Into<String>) -> Error {
        Error::new(message).at(self.position)
    }

    /// The name of a new column or field, in a statement that may fold names.
    pub(crate) fn spelled(&self, folds: bool) -> String {
        if folds {
            self.folded()
        } else {
            self.text.clone()
        }
    }

    pub(crate) fn is_spelled_as(&self, other: &Name) -> bool {
        self.text == other.text && self.quoted == other.quoted
    }

    /// A lower rank is a better match.
    pub(crate) fn rank(&self, candidate: &str) -> Option<u8> {
        fn upper(text: &str) -> impl Iterator<Item = char> {
            text.chars().flat_map(char::to_uppercase)
        }
        if self.text == candidate {
            Some(0)
        } else if self.quoted || !upper(&self.text).eq(upper(candidate)) {
            None
        } else if upper(candidate).eq(candidate.chars()) {
            Some(1)
        } else {
            Some(2)
        }
    }
}

/// Spells a stored name for a declaration: in backticks, unless folding leaves it unchanged.
pub fn quote(name: &str) -> String {
    let is_plain = |it: char| it.is_ascii_uppercase() || it.is_ascii_digit() || it == '_';
    if name.chars().all(is_plain) && name.starts_with(|it: char| !it.is_ascii_digit()) {
        name.to_owned()
    } else {
        format!("`{}`", name.replace('`', "``"))
    }
}

/// Applies Kafka's rule for the names of topics.
pub(crate) fn is_topic_name(name: &str) -> bool {
    let is_legal = |it: u8| it.is_ascii_alphanumeric() || b"._-".contains(&it);
    (1..=249).contains(&name.len()) && name.bytes().all(is_legal) && name != "." && name != ".."
}

impl From<&Ident> for Name {
    fn from(ident: &Ident) -> Name {
        Name {
            text: ident.value.clone(),
            quoted: ident.quote_style.is_some(),
            position: Position::of(ident.span),
        }
    }
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}
