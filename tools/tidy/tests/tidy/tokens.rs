//! Splits Rust source into tokens, so that the rules ignore comments, strings and line breaks.

use ottla_tidy::Source;
use proc_macro2::{Delimiter, TokenStream, TokenTree};

/// Tokenizes a file.
pub fn tokenize(source: &Source) -> TokenStream {
    let tokens = source.text.parse();
    tokens.unwrap_or_else(|error| panic!("{}: {error}", source.path))
}

/// The top-level tokens of a stream, without the items that only tests compile.
pub fn production_tokens(stream: TokenStream) -> Vec<TokenTree> {
    let mut kept = Vec::new();
    let mut tokens = stream.into_iter();
    while let Some(token) = tokens.next() {
        if is_test_attribute(&token) {
            tokens.find(ends_item);
        } else {
            kept.push(token);
        }
    }
    kept
}

fn is_test_attribute(token: &TokenTree) -> bool {
    let TokenTree::Group(group) = token else {
        return false;
    };
    group.delimiter() == Delimiter::Bracket && {
        let text = group.stream().to_string().replace(' ', "");
        text == "cfg(test)" || text.starts_with("cfg(all(test,")
    }
}

fn ends_item(token: &TokenTree) -> bool {
    match token {
        TokenTree::Group(group) => group.delimiter() == Delimiter::Brace,
        TokenTree::Punct(punct) => punct.as_char() == ';',
        _ => false,
    }
}
