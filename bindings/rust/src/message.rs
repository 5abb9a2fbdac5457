//! The records that a program produces ([`Message`]) and reads ([`Record`]).

use std::str::FromStr;

use bytes::Bytes;

use crate::error::Error;

/// A record to produce. A plain value converts into one: `"text"`, `Vec<u8>` or [`Bytes`].
///
/// ```
/// use ottla::Message;
/// let message = Message::new("paid").key("order 7").header("source", "till");
/// # let broker = ottla::Broker::new()?;
/// broker.produce("orders", message)?;
/// broker.produce("orders", "a plain value")?;
/// # Ok::<(), ottla::Error>(())
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Message {
    pub(crate) key: Option<Bytes>,
    pub(crate) value: Option<Bytes>,
    pub(crate) headers: Vec<(String, Option<Bytes>)>,
    pub(crate) timestamp: Option<i64>,
    pub(crate) partition: Option<i32>,
}

impl Message {
    /// A message with a value.
    pub fn new(value: impl Into<Bytes>) -> Message {
        Message {
            value: Some(value.into()),
            ..Message::default()
        }
    }

    /// A message with a null value, which deletes its key from a compacted topic.
    pub fn tombstone(key: impl Into<Bytes>) -> Message {
        Message::default().key(key)
    }

    /// Sets the key, which selects the partition as in Kafka's Java client.
    pub fn key(mut self, key: impl Into<Bytes>) -> Message {
        self.key = Some(key.into());
        self
    }

    /// Adds a header.
    pub fn header(mut self, name: &str, value: impl Into<Bytes>) -> Message {
        self.headers.push((name.to_owned(), Some(value.into())));
        self
    }

    /// Adds a header with a null value.
    pub fn null_header(mut self, name: &str) -> Message {
        self.headers.push((name.to_owned(), None));
        self
    }

    /// Sets the timestamp in milliseconds since the epoch. The default is now.
    pub fn timestamp(mut self, ms: i64) -> Message {
        self.timestamp = Some(ms);
        self
    }

    /// Sets the partition.
    pub fn partition(mut self, partition: i32) -> Message {
        self.partition = Some(partition);
        self
    }

    /// About how many bytes it takes in a batch.
    pub(crate) fn size(&self) -> usize {
        let len = |bytes: &Option<Bytes>| bytes.as_ref().map_or(0, Bytes::len);
        let headers = self.headers.iter();
        let headers = headers.map(|(name, value)| name.len() + len(value) + 10);
        32 + len(&self.key) + len(&self.value) + headers.sum::<usize>()
    }
}

impl<T: Into<Bytes>> From<T> for Message {
    fn from(value: T) -> Message {
        Message::new(value)
    }
}

/// Where a message was stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Position {
    /// The partition.
    pub partition: i32,
    /// The offset in it.
    pub offset: i64,
}

/// The outcome of a record's transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecordState {
    /// Its transaction committed, or it was written outside a transaction.
    Committed,
    /// Its transaction aborted. Only `read_uncommitted` consumers see it.
    Aborted,
    /// Its transaction is still open.
    Ongoing,
}

impl RecordState {
    /// The state's name in every language: `committed`, `aborted`, `ongoing`.
    pub fn name(self) -> &'static str {
        match self {
            RecordState::Committed => "committed",
            RecordState::Aborted => "aborted",
            RecordState::Ongoing => "ongoing",
        }
    }
}

impl FromStr for RecordState {
    type Err = Error;

    fn from_str(name: &str) -> Result<RecordState, Error> {
        let all = [Self::Committed, Self::Aborted, Self::Ongoing];
        all.into_iter().find(|it| it.name() == name).ok_or_else(|| {
            Error::invalid(format!(
                "state must be committed, aborted or ongoing, not {name:?}"
            ))
        })
    }
}

/// A stored record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// The partition.
    pub partition: i32,
    /// The offset in it.
    pub offset: i64,
    /// Milliseconds since the epoch.
    pub timestamp: i64,
    /// The key. `None` differs from an empty key.
    pub key: Option<Bytes>,
    /// The value. `None` is a tombstone.
    pub value: Option<Bytes>,
    /// The headers, in the order sent. Invalid UTF-8 in a name is replaced with U+FFFD.
    pub headers: Vec<(String, Option<Bytes>)>,
    /// The outcome of its transaction.
    pub state: RecordState,
}

impl Record {
    /// The key as a string, or an empty string if it is null.
    pub fn key_text(&self) -> String {
        text(&self.key)
    }

    /// The value as a string, or an empty string if it is null.
    pub fn value_text(&self) -> String {
        text(&self.value)
    }
}

fn text(bytes: &Option<Bytes>) -> String {
    let bytes = bytes.as_deref().unwrap_or_default();
    String::from_utf8_lossy(bytes).into_owned()
}
