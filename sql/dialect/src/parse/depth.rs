//! Rejects statements whose syntax tree would be too deep, before the parser builds it: even
//! dropping such a tree overflows the stack.

use datafusion::sql::sqlparser::keywords::Keyword;
use datafusion::sql::sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::error::{Error, Result};
use crate::limits::{MAX_DEPTH, MAX_NESTING, MAX_RELATIONS};

/// The text inside a pair of brackets, or between `CASE` and `END`.
#[derive(Default)]
struct Level {
    is_case: bool,
    /// The operators of the current item of the list.
    operators: usize,
    /// The depth of the deepest brackets in the current item.
    inner: usize,
    /// The depth of the deepest item so far.
    depth: usize,
}

/// Checks an estimate of the depth. Any keyword may be an operator, unless it follows one: many
/// names of columns are keywords too.
pub(super) fn check(tokens: &[TokenWithSpan]) -> Result<()> {
    let mut outer: Vec<Level> = Vec::new();
    let mut level = Level::default();
    let (mut set_operations, mut follows_operator) = (0, false);
    for TokenWithSpan { token, span } in tokens {
        let keyword = match token {
            Token::Word(word) => word.keyword,
            _ => Keyword::NoKeyword,
        };
        let is_operand = std::mem::take(&mut follows_operator) || keyword == Keyword::NoKeyword;
        match (token, keyword) {
            (Token::LParen | Token::LBracket | Token::LBrace, _) | (_, Keyword::CASE) => {
                level.operators += 1;
                outer.push(std::mem::take(&mut level));
                level.is_case = keyword == Keyword::CASE;
            }
            (Token::RParen | Token::RBracket | Token::RBrace, _) => {
                // A column may be named `case`, and then has no `END`.
                while level.is_case {
                    close(&mut level, &mut outer);
                }
                close(&mut level, &mut outer);
            }
            (_, Keyword::END) if level.is_case => close(&mut level, &mut outer),
            (Token::Comma, _) => (level.operators, level.inner) = (0, 0),
            (_, Keyword::WHEN) if level.is_case => (level.operators, level.inner) = (0, 0),
            (_, Keyword::UNION | Keyword::EXCEPT | Keyword::INTERSECT | Keyword::MINUS) => {
                set_operations += 1;
                (level.operators, level.inner) = (0, 0);
            }
            (Token::Word(_), _) if is_operand => {}
            (Token::Number(..) | Token::SingleQuotedString(_), _) => {}
            _ => (level.operators, follows_operator) = (level.operators + 1, true),
        }
        level.depth = level.depth.max(level.operators + level.inner);
        let problem = if outer.len() > MAX_NESTING {
            format!("the statement has more than {MAX_NESTING} levels of nesting; simplify it")
        } else if level.depth > MAX_DEPTH {
            format!(
                "the expression chains more than {MAX_DEPTH} operators; \
                 use IN, or group its parts with parentheses"
            )
        } else if set_operations >= MAX_RELATIONS {
            format!("the statement combines more than {MAX_RELATIONS} queries; split it")
        } else {
            continue;
        };
        return Err(Error::spanning(*span, problem));
    }
    Ok(())
}

fn close(level: &mut Level, outer: &mut Vec<Level>) {
    let depth = level.depth;
    *level = outer.pop().unwrap_or_default();
    level.inner = level.inner.max(depth);
}
