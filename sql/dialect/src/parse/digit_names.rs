//! Names that start with a digit, such as `2way`. The tokenizer returns them as a number and a word.

use datafusion::sql::sqlparser::tokenizer::{Span, Token, TokenWithSpan};

use super::tokens::is_word;

/// The keywords that can follow a number. They need no space before them, as in `a = 1AND b = 2`.
const KEYWORDS: [&str; 37] = [
    "AND",
    "AS",
    "ASC",
    "BETWEEN",
    "CROSS",
    "DESC",
    "ELSE",
    "EMIT",
    "END",
    "EXCEPT",
    "FOLLOWING",
    "FROM",
    "FULL",
    "GROUP",
    "HAVING",
    "ILIKE",
    "IN",
    "INNER",
    "INTERSECT",
    "IS",
    "JOIN",
    "LEFT",
    "LIKE",
    "LIMIT",
    "NOT",
    "NULLS",
    "OFFSET",
    "OR",
    "ORDER",
    "PARTITION",
    "PRECEDING",
    "RIGHT",
    "THEN",
    "UNION",
    "WHEN",
    "WHERE",
    "WINDOW",
];

/// Makes one word of each number and the word directly after it. The tokens have no white space.
pub(super) fn join(tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    let mut joined: Vec<TokenWithSpan> = Vec::with_capacity(tokens.len());
    for token in tokens {
        let Some(text) = name(&joined, &token) else {
            joined.push(token);
            continue;
        };
        let mut start = joined
            .pop()
            .expect("a name starts with a number")
            .span
            .start;
        // In `t.2way`, the number has taken the period.
        if text.starts_with('.') {
            let period = start;
            start.column += 1;
            joined.push(TokenWithSpan::new(Token::Period, Span::new(period, start)));
        }
        let word = Token::make_word(text.trim_start_matches('.'), None);
        joined.push(TokenWithSpan::new(word, Span::new(start, token.span.end)));
    }
    joined
}

/// The text of the name that `next` ends, if there is one.
fn name(before: &[TokenWithSpan], next: &TokenWithSpan) -> Option<String> {
    let (number, before) = before.split_last()?;
    let (Token::Number(digits, _), Token::Word(word)) = (&number.token, &next.token) else {
        return None;
    };
    let previous = before.last()?;
    let is_qualified = matches!(previous.token, Token::Word(_) | Token::RBracket)
        && previous.span.end == number.span.start;
    let digits = match is_qualified {
        true => digits.trim_start_matches('.'),
        false => digits,
    };
    let is_name = number.span.end == next.span.start
        && word.quote_style.is_none()
        && digits.bytes().all(|it| it.is_ascii_alphanumeric())
        && !KEYWORDS.iter().any(|it| is_word(&next.token, it))
        && !is_word(&previous.token, "INTERVAL");
    is_name.then(|| format!("{}{}", number.token, word.value))
}
