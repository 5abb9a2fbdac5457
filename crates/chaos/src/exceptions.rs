//! The faults that a team skips or accepts, from the flags and from the file of `--config`.

use std::path::Path;

use toml::de::{DeTable, DeValue};

use crate::input::read_text;
use crate::options::Options;
use crate::plan::Fault;

/// The names in a plan file. A word that is none of them is a typing error.
const WORDS: &str = "kill stall-and-kill terminate freeze expire time-out scale-out disconnect \
    reject outage blackout isolate-broker crash-broker repeat malformed fail before after later-ms \
    Fetch Produce OffsetCommit TxnOffsetCommit EndTxn ShareAcknowledge Store Dependency \
    NOT_LEADER_OR_FOLLOWER NOT_ENOUGH_REPLICAS REQUEST_TIMED_OUT TOPIC_AUTHORIZATION_FAILED \
    UNKNOWN_SERVER_ERROR NOT_COORDINATOR COORDINATOR_NOT_AVAILABLE";
const TOPIC: &str = "topic=";

/// Selects the faults that have all its words.
#[derive(Debug)]
struct Selector(Vec<String>);

impl Selector {
    fn parse(text: &str) -> Result<Selector, String> {
        let words: Vec<String> = text.split_whitespace().map(String::from).collect();
        let is_known =
            |word: &String| word.starts_with(TOPIC) || WORDS.split(' ').any(|it| it == word);
        if words.is_empty() || !words.iter().all(is_known) {
            return Err(format!(
                "{text:?} names no fault. Use {TOPIC}NAME and these words: {WORDS}"
            ));
        }
        Ok(Selector(words))
    }

    fn selects(&self, fault: &Fault) -> bool {
        let names = serde_json::json!([fault.action, fault.moment, fault.point.api]).to_string();
        let has = |word: &String| match word.strip_prefix(TOPIC) {
            Some(topic) => fault.point.topic.as_deref() == Some(topic),
            None => names.split('"').any(|it| it == word),
        };
        self.0.iter().all(has) || fault.trigger.as_ref().is_some_and(|it| self.selects(it))
    }
}

#[derive(Debug, Default)]
pub struct Exceptions {
    skipped: Vec<Selector>,
    accepted: Vec<Selector>,
}

impl Exceptions {
    pub fn new(options: &Options) -> Result<Exceptions, String> {
        let parse = |flag: &str, texts: &[String]| -> Result<Vec<Selector>, String> {
            let parsed: Result<_, _> = texts.iter().map(|it| Selector::parse(it)).collect();
            parsed.map_err(|why| format!("{flag}: {why}"))
        };
        let mut exceptions = Exceptions {
            skipped: parse("--skip", &options.skip)?,
            accepted: parse("--accept", &options.accept)?,
        };
        if let Some(path) = &options.config {
            exceptions.add_file(path, &read_text(path)?)?;
        }
        Ok(exceptions)
    }

    fn add_file(&mut self, path: &Path, text: &str) -> Result<(), String> {
        let at = |offset: usize, why: &str| {
            let line = text.bytes().take(offset).filter(|it| *it == b'\n').count() + 1;
            format!("{}, line {line}: {why}", path.display())
        };
        let table = DeTable::parse(text);
        let table = table.map_err(|why| at(why.span().unwrap_or_default().start, why.message()))?;
        let expected = "expected a list of strings named skip or accept, as in skip = [\"freeze\"]";
        for (key, value) in table.get_ref() {
            let (list, items) = match (&**key.get_ref(), value.get_ref()) {
                ("skip", DeValue::Array(items)) => (&mut self.skipped, items),
                ("accept", DeValue::Array(items)) => (&mut self.accepted, items),
                _ => return Err(at(key.span().start, expected)),
            };
            for item in items.iter() {
                let selector = match item.get_ref() {
                    DeValue::String(text) => Selector::parse(text),
                    _ => Err(expected.into()),
                };
                list.push(selector.map_err(|why| at(item.span().start, &why))?);
            }
        }
        Ok(())
    }

    pub fn skips(&self, fault: &Fault) -> bool {
        self.skipped.iter().any(|it| it.selects(fault))
    }

    pub fn accepts(&self, fault: &Fault) -> bool {
        self.accepted.iter().any(|it| it.selects(fault))
    }

    /// Whether a violation of this fault fails the test.
    pub fn is_binding(&self, fault: &Fault) -> bool {
        !self.skips(fault) && !self.accepts(fault)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::{Action, Api, Moment, Rejection};

    #[test]
    fn selector_needs_all_its_words() {
        let action = Action::Reject(Rejection::TopicAuthorizationFailed);
        let rejection = Fault::new(action, Moment::Before, Api::Produce.of("kill"));
        let selects = |text, fault| Selector::parse(text).unwrap().selects(fault);
        assert!(selects("TOPIC_AUTHORIZATION_FAILED", &rejection));
        assert!(selects("reject before Produce topic=kill", &rejection));
        assert!(!selects("reject after", &rejection));
        assert!(!selects("kill", &rejection));
        let mut stall = Fault::new(Action::StallAndKill, Moment::Before, Api::Produce.of("a"));
        assert!(!selects("kill", &stall));
        stall.trigger = Some(Box::new(rejection.clone()));
        assert!(Selector::parse("reject").unwrap().selects(&stall));
    }

    #[test]
    fn error_in_the_file_names_its_line() {
        for text in [
            "\nskip = [\"kil\"]",
            "\nskipped = []",
            "\nskip = \"kill\"",
            "accept = [\n1]",
            "\nskip = [,]",
        ] {
            let why = Exceptions::default().add_file(Path::new("a.toml"), text);
            assert!(why.unwrap_err().starts_with("a.toml, line 2: "), "{text}");
        }
    }
}
