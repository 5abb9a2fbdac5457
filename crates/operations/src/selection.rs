//! Selects topics and partitions the way people name them: `TOPIC`, `TOPIC:0,1` or a pattern.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::str::FromStr;

use ottla_client::admin::{DescribeTopics, PartitionDescription};
use ottla_client::{Admin, Error, TopicPartition};
use ottla_machine::CollectBTree;
use regex_lite::Regex;

use crate::names;

/// A regular expression that has to match a whole name.
#[derive(Clone, Debug)]
pub struct Pattern(Regex);

impl FromStr for Pattern {
    type Err = String;

    fn from_str(text: &str) -> Result<Pattern, String> {
        // The first check rejects a parenthesis that would escape the anchors.
        let anchored = Regex::new(text).and_then(|_| Regex::new(&format!("(?s)^(?:{text})$")));
        let invalid = |why| format!("invalid regular expression ({why}); .* matches any text");
        anchored.map(Pattern).map_err(invalid)
    }
}

impl Pattern {
    /// Whether it matches the whole name.
    pub fn matches(&self, name: &str) -> bool {
        self.0.is_match(name)
    }
}

/// Some or all partitions of a topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Selection {
    /// The topic's name.
    pub topic: String,
    /// The partitions, or none for all.
    pub partitions: Vec<i32>,
}

impl Selection {
    /// Selects all partitions if `partitions` is empty.
    pub fn new(topic: &str, partitions: Vec<i32>) -> Selection {
        let topic = topic.to_owned();
        Selection { topic, partitions }
    }

    /// Parses selections that commas or spaces separate, such as `orders:0, 1, refunds`.
    pub fn parse_list(text: &str) -> Result<Vec<Selection>, String> {
        let mut all: Vec<Selection> = Vec::new();
        for piece in text.split(',') {
            for (index, word) in piece.split_whitespace().enumerate() {
                let follows_comma = index == 0;
                let partition = word.parse().ok().filter(|it| 0 <= *it);
                match (all.last_mut(), partition) {
                    (Some(last), Some(partition))
                        if follows_comma && !last.partitions.is_empty() =>
                    {
                        last.partitions.push(partition);
                    }
                    _ => all.push(word.parse()?),
                }
            }
        }
        // An empty list would select all topics.
        match all.is_empty() && text.contains(',') {
            true => Err("expected a topic before the comma".into()),
            false => Ok(all),
        }
    }

    /// Whether it includes a partition.
    pub fn contains(&self, id: &TopicPartition) -> bool {
        *self.topic == *id.topic
            && (self.partitions.is_empty() || self.partitions.contains(&id.partition))
    }
}

impl fmt::Display for Selection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.topic)?;
        for (index, partition) in self.partitions.iter().enumerate() {
            write!(f, "{}{partition}", if index == 0 { ':' } else { ',' })?;
        }
        Ok(())
    }
}

impl FromStr for Selection {
    type Err = String;

    fn from_str(text: &str) -> Result<Selection, String> {
        let (topic, list) = text.split_once(':').unzip();
        let topic = names::parse(topic.unwrap_or(text))?;
        if topic.contains([',', ' ']) {
            return Err(format!(
                "{topic:?} is not one topic: select each topic separately"
            ));
        }
        let Some(list) = list else {
            return Ok(Selection::new(&topic, Vec::new()));
        };
        let partitions = list
            .split(',')
            .map(|it| it.trim().parse().ok().filter(|it| *it >= 0));
        let partitions: Option<Vec<i32>> = partitions.collect();
        let partitions = partitions.ok_or("expected TOPIC, or TOPIC:0,1 for some partitions")?;
        Ok(Selection::new(&topic, partitions))
    }
}

/// Describes the selected partitions. A topic or partition that does not exist is an error.
pub async fn resolve(
    admin: &Admin,
    selections: &[Selection],
) -> Result<BTreeMap<TopicPartition, PartitionDescription>, Error> {
    let names: BTreeSet<_> = selections.iter().map(|it| it.topic.clone()).collect_btree();
    let topics = names.into_iter().collect();
    let topics = admin.run(DescribeTopics { topics }).await?.all()?;
    let mut found = BTreeMap::new();
    for Selection { topic, partitions } in selections {
        let all = &topics[topic].partitions;
        let indexes = match partitions.is_empty() {
            true => all.iter().map(|it| it.partition).collect(),
            false => partitions.clone(),
        };
        for index in indexes {
            let Ok(at) = all.binary_search_by_key(&index, |it| it.partition) else {
                let last = all.len().saturating_sub(1);
                let why = format!("topic {topic} has no partition {index}: its last one is {last}");
                return Err(Error::invalid(why));
            };
            found.insert(TopicPartition::new(topic.as_str(), index), all[at].clone());
        }
    }
    Ok(found)
}

/// Lists partitions compactly, such as `orders:0,1 refunds:3`.
pub fn summarize(partitions: &[TopicPartition]) -> String {
    let mut topics: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for id in partitions.iter().collect_btree::<BTreeSet<_>>() {
        topics
            .entry(&id.topic)
            .or_default()
            .push(id.partition.to_string());
    }
    let topics = topics
        .iter()
        .map(|(name, all)| format!("{name}:{}", all.join(",")));
    topics.collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn summary_parses_as_a_selection() {
        let ids = [TopicPartition::new("a", 10), TopicPartition::new("a", 2)];
        assert_eq!(
            summarize(&ids).parse(),
            Ok(Selection::new("a", vec![2, 10]))
        );
        for text in ["a:", "a:-1", "a:1,", "a:x", "a:99999999999", "a,b", "a "] {
            assert!(text.parse::<Selection>().is_err(), "{text}");
        }
    }

    #[test]
    fn commas_separate_topics_and_partitions() {
        let all = Selection::parse_list(" a, b,c:0, 1,2 7, d:3,").unwrap();
        let all: Vec<_> = all.iter().map(Selection::to_string).collect();
        assert_eq!(all, ["a", "b", "c:0,1,2", "7", "d:3"]);
        assert_eq!(Selection::parse_list(""), Ok(Vec::new()));
        assert!(Selection::parse_list(",").is_err());
    }
}
