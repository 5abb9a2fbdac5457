//! Topic subscriptions by regular expression, in RE2 syntax. An expression must match the whole
//! topic name, and matching takes time linear in the length of the name.

mod classes;
mod syntax;
#[cfg(test)]
mod tests;

use crate::group::limits;

/// A compiled regular expression for topic names.
#[derive(Clone, Debug)]
pub struct TopicRegex {
    compiled: regex_lite::Regex,
    elements: usize,
}

impl TopicRegex {
    /// Compiles an expression. Fails with the reason if it is invalid or exceeds a limit.
    pub fn new(re2: &str) -> Result<TopicRegex, &'static str> {
        if re2.len() > limits::REGEX_BYTES {
            return Err("expression too long: it may have 32767 bytes");
        }
        let (translated, elements) = syntax::translate(re2)?;
        let compiled = regex_lite::RegexBuilder::new(&format!("^(?:{translated})$"))
            // A group can nest a repetition, an alternation and a concatenation.
            .nest_limit(3 * limits::REGEX_DEPTH as u32 + 8)
            .size_limit(limits::REGEX_COMPILED_BYTES)
            .build();
        let compiled = compiled.map_err(|_| syntax::TOO_COMPLEX)?;
        Ok(TopicRegex { compiled, elements })
    }

    /// Whether the expression matches the whole name.
    pub fn matches(&self, topic: &str) -> bool {
        self.compiled.is_match(topic)
    }

    /// An upper bound of the steps that [`TopicRegex::matches`] takes.
    pub(in crate::group) fn steps(&self, topic: &str) -> usize {
        (self.elements + 1) * (topic.len() + 1)
    }
}
