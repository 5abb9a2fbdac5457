//! Parses the statements of a test. Those with rows or columns are rewritten for the dialect's
//! parser, so that they have the same syntax as `INSERT` and `CREATE`.

use ottla_sql_dialect::{
    Catalog, Declare, Insert, MAX_STATEMENT_BYTES, Name, Statement, StatementText,
};

use super::failure::Outcome;
use super::topics::Message;
use super::words::Words;

/// The partitions of a topic in a test.
const MAX_PARTITIONS: usize = 1000;

/// A statement of a test.
pub(super) enum Command {
    /// A statement that also runs on a cluster.
    Sql(Statement),
    InsertTombstones(Box<Insert>),
    Produce {
        topic: String,
        partition: usize,
        timestamp: Option<i64>,
        message: Message,
    },
    RegisterSchema {
        subject: String,
        format: String,
        file: String,
    },
    AdvanceTime(i64),
    Begin,
    Commit(Pace),
    Restart,
    /// The next records. They are tombstones if the flag is set.
    AssertValues(Box<Insert>, bool),
    AssertNoValues(Name),
    /// The whole content. `None` asserts that there is none.
    AssertRows(Name, Option<Box<Insert>>),
    AssertError(String),
    AssertDefinition {
        declared: Box<Declare>,
        has_columns: bool,
        has_properties: bool,
    },
}

/// How queries process the records that are waiting.
#[derive(Clone, Copy)]
pub(super) struct Pace {
    /// The records that a query fetches from each partition between two commits.
    pub(super) records: usize,
    /// Whether a query restores its state after each commit.
    pub(super) restarts: bool,
}

impl Pace {
    /// As in ksqlDB's tests, a table then emits every change.
    pub(super) const EACH_RECORD: Pace = Pace {
        records: 1,
        restarts: false,
    };
}

pub(super) fn parse(text: StatementText<'_>, catalog: &Catalog) -> Outcome<Command> {
    let words = &mut Words::new(text, catalog);
    let command = if words.accept("ASSERT") {
        match assertion(words)? {
            short @ (Command::AssertNoValues(_)
            | Command::AssertRows(_, None)
            | Command::AssertError(_)) => short,
            parsed => return Ok(parsed),
        }
    } else if words.accept("INSERT NULL VALUES") {
        return keys(words).map(Command::InsertTombstones);
    } else if words.accept("PRODUCE") {
        produce(words)?
    } else if words.accept("REGISTER SCHEMA") {
        let (subject, format) = (words.string()?, words.name()?.text);
        let file = words.require("FROM").and_then(|()| words.string())?;
        Command::RegisterSchema {
            subject,
            format,
            file,
        }
    } else if words.accept("ADVANCE") {
        words.require("TIME TO")?;
        Command::AdvanceTime(if words.accept("END") {
            i64::MAX
        } else {
            words.number()?
        })
    } else if words.accept("BEGIN") {
        Command::Begin
    } else if words.accept("COMMIT") {
        Command::Commit(pace(words)?)
    } else if words.accept("RESTART") {
        Command::Restart
    } else {
        return Ok(Command::Sql(
            catalog.link(text.parse(MAX_STATEMENT_BYTES)?)?,
        ));
    };
    match words.is_at_end() {
        true => Ok(command),
        false => Err(words.expected("a semicolon")),
    }
}

fn assertion(words: &mut Words<'_>) -> Outcome<Command> {
    if words.accept("VALUES") {
        Ok(Command::AssertValues(rows(words, words.rest())?, false))
    } else if words.accept("NULL VALUES") {
        Ok(Command::AssertValues(keys(words)?, true))
    } else if words.accept("NO VALUES") {
        words.name().map(Command::AssertNoValues)
    } else if words.accept("ROWS") {
        let rows = rows(words, words.rest())?;
        Ok(Command::AssertRows(rows.name.clone(), Some(rows)))
    } else if words.accept("NO ROWS") {
        Ok(Command::AssertRows(words.name()?, None))
    } else if words.accept("ERROR") {
        words.string().map(Command::AssertError)
    } else {
        definition(words)
    }
}

/// `name [(columns)] VALUES (...), ...`
fn rows(words: &Words<'_>, text: &str) -> Outcome<Box<Insert>> {
    match words.parse_as("INSERT INTO", text)? {
        Statement::Insert(insert) => Ok(insert),
        _ => Err(words.expected("a name, followed by VALUES")),
    }
}

/// `name (columns) KEY (...), ...`
fn keys(words: &Words<'_>) -> Outcome<Box<Insert>> {
    let mut ahead = *words;
    ahead.name()?;
    ahead.skip_list();
    let head = words.until(&ahead);
    ahead.require("KEY")?;
    rows(words, &format!("{head}VALUES{}", ahead.rest()))
}

/// `STREAM | TABLE name [(columns)] [WITH (...)]`
fn definition(words: &Words<'_>) -> Outcome<Command> {
    let choices = "VALUES, NULL VALUES, NO VALUES, ROWS, NO ROWS, ERROR, STREAM or TABLE";
    let mut ahead = *words;
    if !ahead.accept("STREAM") && !ahead.accept("TABLE") {
        return Err(words.expected(choices));
    }
    ahead.name()?;
    let (has_columns, has_properties) = (ahead.skip_list(), !ahead.is_at_end());
    let required = match has_properties {
        true => "",
        false => "\nWITH (KAFKA_TOPIC='unchecked', FORMAT='JSON')",
    };
    match words.parse_as("CREATE", &[words.rest(), required].concat())? {
        Statement::Declare(declared) => Ok(Command::AssertDefinition {
            declared,
            has_columns,
            has_properties,
        }),
        _ => Err(ahead.expected("WITH or a semicolon")),
    }
}

/// `'topic' [PARTITION n] [ROWTIME ms] [HEADER 'name' bytes]... [KEY bytes] VALUE bytes`
fn produce(words: &mut Words<'_>) -> Outcome<Command> {
    let (topic, mut message) = (words.string()?, Message::default());
    let (mut partition, mut timestamp) = (0, None);
    while !words.accept("VALUE") {
        if words.accept("PARTITION") {
            let before = *words;
            partition = words.number()?;
            if MAX_PARTITIONS <= partition {
                return Err(before.expected(&format!("a partition below {MAX_PARTITIONS}")));
            }
        } else if words.accept("ROWTIME") {
            timestamp = Some(words.number()?);
        } else if words.accept("HEADER") {
            message.headers.push((words.string()?, words.bytes()?));
        } else if words.accept("KEY") {
            message.key = words.bytes()?;
        } else {
            return Err(words.expected("PARTITION, ROWTIME, HEADER, KEY or VALUE"));
        }
    }
    message.value = words.bytes()?;
    Ok(Command::Produce {
        topic,
        partition,
        timestamp,
        message,
    })
}

/// `[EVERY n RECORDS] [AND RESTART]`
fn pace(words: &mut Words<'_>) -> Outcome<Pace> {
    let mut records = usize::MAX;
    if words.accept("EVERY") {
        let before = *words;
        records = words.number()?;
        if records == 0 {
            return Err(before.expected("at least 1"));
        } else if !words.accept("RECORD") {
            words.require("RECORDS")?;
        }
    }
    let restarts = words.accept("AND RESTART");
    Ok(Pace { records, restarts })
}
