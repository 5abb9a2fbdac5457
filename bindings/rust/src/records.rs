//! Reads topics without a client, one page at a time. A page is one fetch, so memory use is bounded
//! however large the topic is.

use std::collections::VecDeque;

use bytes::Bytes;
use ottla_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use ottla_protocol::messages::{FetchRequest, FetchResponse};
use ottla_protocol::{ErrorCode, Reader};
use ottla_record::{Batch, Batches};

use crate::broker::Broker;
use crate::error::malformed;
use crate::error::{Error, ErrorKind};
use crate::message::{Record, RecordState};
use crate::topics::{self, Partition};
use crate::transactions::Undecided;
use crate::transport::{Target, Transport, retry_on_leader_change};

/// The last Fetch version that identifies topics by name.
const VERSION: i16 = 12;

/// The size of a fetch. A single larger batch is returned whole.
const PAGE_BYTES: i32 = 1 << 20;

/// The limit on a batch's decompressed size.
const BATCH_BYTES: usize = 256 << 20;

/// How long a fetch waits. A record acknowledged with `acks=1` is readable only once it is synced.
const MAX_WAIT_MS: i32 = 10_000;

impl Broker {
    /// Returns a topic's records, ordered by partition and offset. [`Record::state`] has the
    /// outcome of each record's transaction.
    ///
    /// ```
    /// # let broker = ottla::Broker::new()?;
    /// broker.produce("orders", "a letter")?;
    /// let records = broker.records("orders")?;
    /// assert_eq!(records[0].value_text(), "a letter");
    /// # Ok::<(), ottla::Error>(())
    /// ```
    pub fn records(&self, topic: &str) -> Result<Vec<Record>, Error> {
        self.read(topic)?.collect()
    }

    /// Iterates over a topic's records in bounded memory. It skips records produced after this
    /// call.
    pub fn read(&self, topic: &str) -> Result<Records<'_>, Error> {
        read(self, topic)
    }

    /// Reads about a megabyte of records from a partition, starting at `from`. The result is empty
    /// at the end of the partition.
    pub fn page(&self, topic: &str, partition: i32, from: i64) -> Result<Vec<Record>, Error> {
        page(self, topic, partition, from)
    }
}

/// Reads all records that a topic has now.
pub(crate) fn read<'a>(transport: &'a dyn Transport, topic: &str) -> Result<Records<'a>, Error> {
    let partitions = topics::one(transport, topic)?.partitions;
    Ok(read_ranges(transport, topic, &partitions))
}

/// Reads each partition of a topic between the given offsets.
pub(crate) fn read_ranges<'a>(
    transport: &'a dyn Transport,
    topic: &str,
    partitions: &[Partition],
) -> Records<'a> {
    let ranges = (0..).zip(partitions).map(|(partition, at)| Range {
        partition,
        next: at.start,
        end: at.end,
    });
    Records {
        transport,
        topic: topic.to_owned(),
        ranges: ranges.collect(),
        page: VecDeque::new(),
    }
}

/// Reads one page of a partition, starting at an offset.
pub(crate) fn page(
    transport: &dyn Transport,
    topic: &str,
    partition: i32,
    from: i64,
) -> Result<Vec<Record>, Error> {
    let partitions = topics::one(transport, topic)?.partitions;
    let at = usize::try_from(partition)
        .ok()
        .and_then(|at| partitions.get(at));
    let Some(at) = at else {
        let code = ErrorCode::UnknownTopicOrPartition.code();
        let what = format!("cannot read {topic}-{partition}");
        return Err(Error::kafka(&what, code, None));
    };
    let mut range = Range {
        partition,
        next: from.max(at.start),
        end: at.end,
    };
    while range.next < range.end {
        let page = fetch(transport, topic, &mut range)?;
        if !page.is_empty() {
            return Ok(page);
        }
    }
    Ok(Vec::new())
}

/// Fetches the next page and advances the range. A page that holds only transaction markers is
/// empty.
fn fetch(transport: &dyn Transport, topic: &str, range: &mut Range) -> Result<Vec<Record>, Error> {
    let (mut page, mut undecided) = (Vec::new(), Undecided::default());
    batches(transport, topic, range, &mut |batch, range| {
        undecided.end(batch, &mut page);
        decode_records(batch, range, &mut page, &mut undecided)
    })?;
    let mut ahead = *range;
    while !undecided.is_empty() && ahead.next < ahead.end {
        batches(transport, topic, &mut ahead, &mut |batch, _| {
            undecided.end(batch, &mut page);
            Ok(())
        })?;
    }
    Ok(page)
}

type Each<'a> = &'a mut dyn FnMut(&Batch<'_>, Range) -> Result<(), Error>;

/// Fetches once, and calls `each` with every batch and the range that remained before it.
fn batches(
    transport: &dyn Transport,
    topic: &str,
    range: &mut Range,
    each: Each<'_>,
) -> Result<(), Error> {
    retry_on_leader_change(transport, || fetch_once(transport, topic, range, each))
}

fn fetch_once(
    transport: &dyn Transport,
    topic: &str,
    range: &mut Range,
    each: Each<'_>,
) -> Result<(), Error> {
    let request = FetchRequest {
        max_wait_ms: MAX_WAIT_MS,
        min_bytes: 1,
        max_bytes: PAGE_BYTES,
        session_epoch: -1,
        topics: vec![FetchTopic {
            topic: topic.into(),
            partitions: [FetchPartition {
                partition: range.partition,
                fetch_offset: range.next,
                partition_max_bytes: PAGE_BYTES,
                ..FetchPartition::default()
            }]
            .into(),
            ..FetchTopic::default()
        }],
        ..FetchRequest::default()
    };
    let leader = Target::Leader(topic, range.partition);
    let body = transport.send(leader, FetchRequest::KEY, VERSION, &|w| {
        request.encode(w, VERSION)
    })?;
    let response = FetchResponse::decode(&mut Reader::new(&body), VERSION).map_err(malformed)?;
    let partitions = response
        .responses
        .iter()
        .flat_map(|topic| &topic.partitions);
    for partition in partitions {
        match ErrorCode::from_code(partition.error_code) {
            Some(ErrorCode::None) => {}
            // Retention has deleted these records meanwhile.
            Some(ErrorCode::OffsetOutOfRange) if partition.log_start_offset > range.next => {
                range.next = partition.log_start_offset;
                return Ok(());
            }
            _ => {
                let what = format!("cannot read {topic}-{}", range.partition);
                return Err(Error::kafka(&what, partition.error_code, None));
            }
        }
        let bytes = match partition.records {
            Some(ottla_protocol::Records::Bytes(bytes)) => bytes,
            _ => &[],
        };
        let before = range.next;
        for batch in Batches::new(bytes).map_while(Result::ok) {
            each(&batch, *range)?;
            range.next = batch.header().next_offset();
        }
        if range.next == before {
            let (of, at) = (range.partition, range.next);
            let why = format!("offset {at} of {topic}-{of} did not become readable in time");
            return Err(Error::new(ErrorKind::TimedOut, why));
        }
    }
    Ok(())
}

/// Appends the batch's records that are in the range to the page.
fn decode_records(
    batch: &Batch<'_>,
    range: Range,
    page: &mut Vec<Record>,
    undecided: &mut Undecided,
) -> Result<(), Error> {
    let header = batch.header();
    if header.is_control() {
        return Ok(());
    }
    let corrupt = |error| {
        let (of, at) = (range.partition, header.base_offset);
        let why = format!("cannot decode the batch at offset {at} of partition {of}: {error}");
        Error::new(ErrorKind::Broken, why)
    };
    let records = batch.records(BATCH_BYTES).map_err(corrupt)?;
    for record in records.iter() {
        let record = record.map_err(corrupt)?;
        let offset = header.offset_of(&record);
        if offset < range.next || offset >= range.end {
            continue;
        }
        let mut state = RecordState::Committed;
        if header.is_transactional() {
            state = RecordState::Ongoing;
            undecided.wait(header.producer_id, page.len());
        }
        let headers = record.headers().map(|header| {
            let name = String::from_utf8_lossy(header.key).into_owned();
            (name, header.value.map(Bytes::copy_from_slice))
        });
        page.push(Record {
            partition: range.partition,
            offset,
            timestamp: header.timestamp_of(&record),
            key: record.key.map(Bytes::copy_from_slice),
            value: record.value.map(Bytes::copy_from_slice),
            headers: headers.collect(),
            state,
        });
    }
    Ok(())
}

/// The offsets of a partition that remain to be read.
#[derive(Clone, Copy, Debug)]
struct Range {
    partition: i32,
    next: i64,
    end: i64,
}

/// An iterator over the records of a topic.
pub struct Records<'a> {
    transport: &'a dyn Transport,
    topic: String,
    ranges: VecDeque<Range>,
    page: VecDeque<Record>,
}

impl Iterator for Records<'_> {
    type Item = Result<Record, Error>;

    fn next(&mut self) -> Option<Result<Record, Error>> {
        loop {
            if let Some(record) = self.page.pop_front() {
                return Some(Ok(record));
            }
            let range = self.ranges.front_mut()?;
            if range.next >= range.end {
                self.ranges.pop_front();
                continue;
            }
            match fetch(self.transport, &self.topic, range) {
                Ok(page) => self.page = page.into(),
                Err(error) => {
                    self.ranges.clear();
                    return Some(Err(error));
                }
            }
        }
    }
}
