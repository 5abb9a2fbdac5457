//! Reads the records that a request's parameters select, and writes them as JSON. It joins no
//! group and commits nothing.
//!
//! Invariant: the cursor is never beyond a matching record that has not been returned.

use std::collections::VecDeque;

use ottla_client::ConsumerRecord;
use ottla_client::admin::TopicDescription;
use ottla_machine::quoted;
use ottla_operations::records::{Codec, Cursor, Position, Query, Scan, write_json};
use ottla_operations::units::now_ms;
use ottla_web::{ApiError, Caller, Request};
use tokio::sync::OwnedSemaphorePermit;
use tokio::task::spawn_blocking;

use crate::backend::{Backend, describe, partition};
use crate::errors::{self, RETRIABLE, TOPIC_NOT_FOUND};
use crate::failure::Failure;
use crate::limits;

/// [`Reader::next`] returns after the record that exceeds this size.
const STEP_BYTES: usize = 256 << 10;

/// A record as JSON.
pub struct Row {
    pub partition: i32,
    pub offset: i64,
    pub json: Vec<u8>,
}

pub struct Reader {
    pub scan: Scan,
    /// The place after the rows that have been passed to [`Reader::advance`].
    pub cursor: Cursor,
    topic: String,
    codec: Codec,
    /// Matches that have not become rows yet.
    matches: VecDeque<ConsumerRecord>,
    _permit: OwnedSemaphorePermit,
}

fn invalid(why: String) -> ApiError {
    errors::error(400, why)
}

/// A query parameter. An empty one counts as absent.
fn parameter<'a>(request: &'a Request, name: &str) -> Option<&'a str> {
    request.query(name).filter(|it| !it.is_empty())
}

impl Reader {
    /// Starts to read. `query` has one topic and the route's defaults, and `resume` overrides the
    /// parameter `cursor`.
    pub async fn start(
        backend: &Backend,
        request: &Request,
        mut query: Query,
        resume: Option<&str>,
    ) -> Result<Reader, Failure> {
        apply_parameters(request, &mut query)?;
        let cursor = resume.or(parameter(request, "cursor")).map(str::parse);
        query.resume = cursor.transpose().map_err(invalid)?;
        let (caller, permit) = (&request.caller, backend.reserve_stream()?);
        let topic = describe(caller, &query.topics[0]).await?;
        query.partitions = partitions(request, &topic)?;
        let registry = match request.flag("raw")? {
            true => None,
            false => backend.clients(caller).schemas.registry()?,
        };
        let codec = Codec::with_header_limit(limits::RECORD_HEADERS).with_registry(registry);
        query.codec = codec.clone();
        let consumer = (caller.consumer()).set("buffer.memory", prefetched_bytes(&query));
        let admin = caller.admin().map_err(errors::kafka)?;
        let scan = Scan::start(&admin, consumer, query).await?;
        // A cursor could not tell such a partition from a new one.
        if let Some(index) = scan.offline().first().map(|it| it.partition) {
            let why = format!("partition {index} has no leader: try again, or select others");
            return Err(ApiError::new(RETRIABLE, why).into());
        }
        Ok(Reader {
            cursor: scan.cursor(),
            scan,
            topic: topic.name,
            codec,
            matches: VecDeque::new(),
            _permit: permit,
        })
    }

    /// Returns the next rows, which are often none, or `None` at the end. The caller passes each
    /// to [`Reader::advance`] before it calls this again.
    pub async fn next(&mut self) -> Result<Option<Vec<Row>>, Failure> {
        if self.matches.is_empty() {
            // This passes the records that did not match, and adds new partitions.
            self.cursor = self.scan.cursor();
            let Some(matches) = self.scan.next().await? else {
                return Ok(None);
            };
            self.matches = matches.into();
        }
        let mut rows = Vec::new();
        if !self.matches.is_empty() {
            let (mut matches, codec) = (std::mem::take(&mut self.matches), self.codec.clone());
            let done = spawn_blocking(move || (render(&codec, &mut matches), matches)).await;
            (rows, self.matches) = done.map_err(|why| errors::error(500, why))?;
        }
        // Otherwise the form of a record, and the result of a filter, would depend on an outage.
        if self.codec.has_missed_schemas() {
            let cause = self.codec.take_warnings().pop().unwrap_or_default();
            let why = format!("the Schema Registry failed: try again, or set raw=true. {cause}");
            return Err(errors::error(RETRIABLE, why).into());
        }
        Ok(Some(rows))
    }

    /// Fails if the cursor belongs to a deleted topic. The consumer reports all other failures.
    pub async fn check_topic(&self, caller: &Caller) -> Result<(), Failure> {
        match describe(caller, &self.topic).await {
            Ok(topic) if self.cursor.topic_id.as_ref() != Some(&topic.id) => {
                Ok(self.scan.check_topics().await?)
            }
            Err(error) if error.code == TOPIC_NOT_FOUND => Err(error.into()),
            _ => Ok(()),
        }
    }

    pub fn advance(&mut self, row: &Row) {
        let next = row.offset.saturating_add(1);
        self.cursor.offsets.insert(row.partition, next);
    }
}

/// The consumer's buffer, half of which it fetches at a time. A page discards what it has not
/// returned, but the caller's quota is charged for it. A larger batch is still fetched.
fn prefetched_bytes(query: &Query) -> usize {
    let Some(records) = query.limits.matches else {
        return limits::PREFETCHED_BYTES;
    };
    let least = match query.filters.is_empty() {
        true => limits::PAGE_PREFETCHED_BYTES,
        false => limits::SEARCH_PREFETCHED_BYTES,
    };
    let expected = records.saturating_mul(limits::PAGE_RECORD_BYTES);
    usize::try_from(expected).map_or(limits::PREFETCHED_BYTES, |it| {
        it.clamp(least, limits::PREFETCHED_BYTES)
    })
}

/// Decoding can block for the registry, and can make a small record large.
fn render(codec: &Codec, matches: &mut VecDeque<ConsumerRecord>) -> Vec<Row> {
    let (mut rows, mut bytes) = (Vec::new(), 0);
    while bytes < STEP_BYTES
        && let Some(record) = matches.pop_front()
    {
        let mut json = Vec::new();
        write_json(&codec.export(&record), &mut json);
        bytes += json.len();
        rows.push(Row {
            partition: record.partition(),
            offset: record.offset(),
            json,
        });
    }
    rows
}

fn apply_parameters(request: &Request, query: &mut Query) -> Result<(), ApiError> {
    let position = |name| {
        let parsed = parameter(request, name).map(|it| Position::parse(it, now_ms()));
        let parsed = parsed.transpose();
        parsed.map_err(|why| invalid(format!("{name}: {why}")))
    };
    query.from = position("from")?.unwrap_or(query.from);
    query.until = position("until")?.or(query.until);
    for filter in request.queries("filter") {
        query.filters.push(filter.parse().map_err(invalid)?);
    }
    query.read_uncommitted = match parameter(request, "isolation") {
        None | Some("read_committed") => false,
        Some("read_uncommitted") => true,
        Some(other) => {
            let levels = "read_committed or read_uncommitted";
            return Err(invalid(format!(
                "isolation is {}: use {levels}",
                quoted(other)
            )));
        }
    };
    Ok(())
}

/// The selected partitions, or none for all.
fn partitions(request: &Request, topic: &TopicDescription) -> Result<Vec<i32>, ApiError> {
    let lists = request.queries("partition");
    let texts = lists.iter().flat_map(|it| it.split_terminator(','));
    let found = texts.map(|it| partition(topic, it).map(|it| it.partition));
    let selected = found.collect::<Result<Vec<_>, _>>()?;
    let count = match selected.len() {
        0 => topic.partitions.len(),
        count => count,
    };
    if limits::READ_PARTITIONS < count {
        let most = limits::READ_PARTITIONS;
        let why = format!("a read can have {most} partitions: select some with partition=0,1,..");
        return Err(invalid(why));
    }
    Ok(selected)
}
