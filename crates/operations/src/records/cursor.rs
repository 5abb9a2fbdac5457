//! The place at which a read continues, as text: `PARTITION:OFFSET,..[@TOPIC_ID]`.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use ottla_machine::quoted;

/// The offset of the next record in each partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Cursor {
    /// The offsets by partition.
    pub offsets: BTreeMap<i32, i64>,
    /// The id of the topic, which changes when the topic is recreated.
    pub topic_id: Option<String>,
}

impl FromStr for Cursor {
    type Err = String;

    fn from_str(text: &str) -> Result<Cursor, String> {
        let (pairs, topic_id) = match text.split_once('@') {
            Some((pairs, id)) => (pairs, Some(id.to_owned())),
            None => (text, None),
        };
        let mut offsets = BTreeMap::new();
        for pair in pairs.split(',') {
            let parts = pair.split_once(':');
            match parts.and_then(|it| Some((it.0.parse().ok()?, it.1.parse().ok()?))) {
                Some((partition @ 0.., offset @ 0..)) if !offsets.contains_key(&partition) => {
                    offsets.insert(partition, offset);
                }
                _ => {
                    let pair = quoted(pair);
                    return Err(format!(
                        "the cursor is invalid at {pair}: write PARTITION:OFFSET once for each \
                         partition, with commas"
                    ));
                }
            }
        }
        Ok(Cursor { offsets, topic_id })
    }
}

impl fmt::Display for Cursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (at, (partition, offset)) in self.offsets.iter().enumerate() {
            write!(f, "{}{partition}:{offset}", if at == 0 { "" } else { "," })?;
        }
        self.topic_id.iter().try_for_each(|id| write!(f, "@{id}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cursors_survive_a_round_trip() {
        for text in ["0:0", "0:5,7:9223372036854775807@a-_b"] {
            assert_eq!(text.parse::<Cursor>().unwrap().to_string(), text);
        }
    }

    #[test]
    fn malformed_cursors_are_rejected() {
        for text in ["", "@a", "0", "0:-1", "-1:0", "0:1,0:2", "0:1,", "0:1e3"] {
            assert!(text.parse::<Cursor>().is_err(), "{text}");
        }
    }
}
