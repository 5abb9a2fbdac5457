//! The identity of an `INSERT INTO ... SELECT` without a `QUERY_ID`: its target and its `SELECT`.
//! A script that runs again therefore finds its query, instead of starting a second one.

use datafusion::sql::sqlparser::dialect::GenericDialect;
use datafusion::sql::sqlparser::tokenizer::{Token, Tokenizer};

use crate::catalog::{Catalog, Query};
use crate::relation::Relation;

impl Query {
    /// Whether this is an `INSERT INTO` with that target.
    pub fn inserts_into(&self, target: &Relation) -> bool {
        // Every other query has the name of its result.
        self.name != self.output.name && self.output.name == target.name
    }

    /// Whether both statements have the same `SELECT`, apart from its layout.
    pub fn has_select_of(&self, other: &Query) -> bool {
        select(&self.sql) == select(&other.sql)
    }
}

/// The name of the query with the same target and `SELECT`, or else a new one. Two writers that run
/// the same statement choose the same name, so only one of them succeeds.
pub(crate) fn name(catalog: &Catalog, query: &Query) -> String {
    let mut inserts = catalog
        .queries()
        .filter(|it| it.inserts_into(&query.output));
    if let Some(existing) = inserts.find(|it| it.has_select_of(query)) {
        return existing.name.clone();
    }
    let identity = format!("{} {}", query.output.name, select(&query.sql).join(" "));
    // FNV-1a, because the standard library's hash may change between releases.
    let hash = identity
        .bytes()
        .fold(0xcbf2_9ce4_8422_2325, |hash: u64, byte| {
            (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3)
        });
    format!(
        "INSERTQUERY_{:012X}",
        (hash ^ (hash >> 48)) & 0xffff_ffff_ffff
    )
}

/// The tokens from `SELECT` on, without white space, comments, the case of unquoted words and the
/// optional `EMIT CHANGES`.
fn select(sql: &str) -> Vec<String> {
    let Ok(tokens) = Tokenizer::new(&GenericDialect, sql).tokenize() else {
        return vec![sql.to_owned()];
    };
    let words = tokens.into_iter().filter_map(|token| match token {
        Token::Whitespace(_) => None,
        Token::Word(word) if word.quote_style.is_none() => Some(word.value.to_uppercase()),
        other => Some(other.to_string()),
    });
    let mut words: Vec<String> = words.skip_while(|it| it != "SELECT").collect();
    if words.ends_with(&["EMIT".to_owned(), "CHANGES".to_owned()]) {
        words.truncate(words.len() - 2);
    }
    words
}
