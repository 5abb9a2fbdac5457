//! Parses a file of group offsets, as Kafka's tool, `ottla group reset` or a spreadsheet writes it.

use ottla_client::TopicPartition;
use ottla_machine::quoted;
use serde::Deserialize;

use crate::reset::Offsets;

/// The names of the column with the offsets, in order of preference.
const OFFSET_COLUMNS: [&str; 4] = ["offset", "newoffset", "currentoffset", "committedoffset"];

/// The positions of the topic, the partition and the offset in a line.
type Columns = [usize; 3];

#[derive(Deserialize)]
struct Entry {
    topic: String,
    partition: i32,
    offset: i64,
}

/// Parses lines that start with `TOPIC,PARTITION,OFFSET`, or JSON objects with those three fields.
/// A header can name the columns in any order. Other columns, blank lines and `#` comments are
/// skipped. The error is a line number and a message.
pub fn parse(text: &str) -> Result<Offsets, (usize, String)> {
    let (mut offsets, mut columns) = (Offsets::new(), [0, 1, 2]);
    for (number, line) in (1..).zip(text.lines().map(str::trim_end)) {
        let entry = parse_line(line, &mut columns).map_err(|why| (number, why))?;
        let Some(entry) = entry else { continue };
        let id = TopicPartition::new(entry.topic, entry.partition);
        let earlier = offsets.insert(id.clone(), entry.offset);
        if earlier.is_some_and(|it| it != entry.offset) {
            let why = format!("{} has two offsets", quoted(&id.to_string()));
            return Err((number, why));
        }
    }
    Ok(offsets)
}

fn parse_line(line: &str, columns: &mut Columns) -> Result<Option<Entry>, String> {
    let start = line.trim_start();
    // Indentation is no column, unless a header has said that the first column is another one.
    let mut fields = split(if columns.contains(&0) { start } else { line });
    while fields.last() == Some(&"") {
        fields.pop();
    }
    if fields.is_empty() || start.starts_with('#') {
        return Ok(None);
    }
    let entry = if start.starts_with('{') {
        let invalid = |why| format!("expected JSON with topic, partition and offset: {why}");
        serde_json::from_str(line).map_err(invalid)?
    } else if let Some(named) = header(&fields)? {
        *columns = named;
        return Ok(None);
    } else {
        row(&fields, *columns)?
    };
    match entry {
        Entry { topic, .. } if topic.is_empty() => Err("the topic is empty".into()),
        Entry { partition: ..0, .. } => Err("the partition is negative".into()),
        Entry { offset: ..0, .. } => Err("the offset is negative".into()),
        entry => Ok(Some(entry)),
    }
}

/// Splits a line at the separators that are not within quotes. If the first separator is another
/// one, a comma is not: the offset `1,234` must not be read as 1.
fn split(line: &str) -> Vec<&str> {
    let (mut is_quoted, mut first) = (false, None);
    let fields = line.split(|c: char| {
        is_quoted ^= c == '"';
        let is_separator = !is_quoted && matches!(c, ',' | ';' | '\t');
        is_separator && (*first.get_or_insert(c) == ',' || c != ',')
    });
    fields.map(|it| it.trim().trim_matches('"')).collect()
}

/// The columns that a line names, or `None` if it is not a header.
fn header(fields: &[&str]) -> Result<Option<Columns>, String> {
    let names = fields.iter();
    let names = Vec::from_iter(names.map(|it| it.to_lowercase().replace(['-', '_', ' '], "")));
    let find = |name: &str| names.iter().position(|it| it == name);
    let has_number = fields.iter().any(|it| it.parse::<i64>().is_ok());
    let Some(partition) = find("partition").filter(|_| !has_number) else {
        return Ok(None);
    };
    match (find("topic"), OFFSET_COLUMNS.into_iter().find_map(find)) {
        (Some(topic), Some(offset)) => Ok(Some([topic, partition, offset])),
        (None | Some(0), None | Some(2)) if (partition, names.len()) == (1, 3) => {
            Ok(Some([0, 1, 2]))
        }
        (None, _) => Err("the header has no column \"topic\"".into()),
        (_, None) => Err("the header has no column \"offset\"".into()),
    }
}

fn row(fields: &[&str], [topic, partition, offset]: Columns) -> Result<Entry, String> {
    let remedy = "write TOPIC,PARTITION,OFFSET, or name the columns in a header";
    let field = |name: &str, at: usize| {
        let missing = || format!("column {} with the {name} is missing: {remedy}", at + 1);
        fields.get(at).copied().ok_or_else(missing)
    };
    let invalid = |name: &str, at: usize| {
        let (text, column) = (quoted(fields[at]), at + 1);
        format!("{text} in column {column} is not a valid {name}: {remedy}")
    };
    Ok(Entry {
        topic: field("topic", topic)?.into(),
        partition: (field("partition", partition)?.parse())
            .map_err(|_| invalid("partition", partition))?,
        offset: (field("offset", offset)?.parse()).map_err(|_| invalid("offset", offset))?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn offsets_parse_from_csv_and_json() {
        let expected = Offsets::from([(TopicPartition::new("partition", 1), 7)]);
        for text in [
            "topic,partition,offset\n\n# a\n\"partition\"; 1; 7\n,,\n",
            r#"{"topic":"partition","partition":1,"offset":7,"lag":0}"#,
            "partition,1,7,",
            "partition,1,7,a note",
            "name,partition,position\npartition,1,7",
            "Note,OFFSET,Partition,Topic\n\"a, b\",7,1,partition",
            "GROUP\tTOPIC\tPARTITION\tLOG-END-OFFSET\tCURRENT-OFFSET\n\tpartition\t1\t9\t7",
        ] {
            assert_eq!(parse(text).as_ref(), Ok(&expected), "{text}");
        }
    }

    #[test]
    fn each_malformed_line_gets_its_own_message() {
        for (line, expected) in [
            ("a,0", "column 3 with the offset is missing"),
            ("a,1,-1", "offset is negative"),
            ("a,0,2", "two offsets"),
            ("g,a,0,1", "column 2 is not a valid partition"),
            ("a,1,1e3", "column 3 is not a valid offset"),
            ("a;1;1,234", "column 3 is not a valid offset"),
            ("a\t1\t1,234", "column 3 is not a valid offset"),
            (",1,1", "topic is empty"),
            ("{}", "missing field"),
            ("topic,partition,lag,end", "no column \"offset\""),
        ] {
            let (number, why) = parse(&format!("a,0,1\n{line}")).unwrap_err();
            assert!(number == 2 && why.contains(expected), "{line}: {why}");
        }
    }
}
