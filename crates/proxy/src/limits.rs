//! The bounds of the HTTP API, beyond those of `ottla_web::limits`. `docs/http.md` lists them.

use std::time::Duration;

/// The body of a produce request, and one record of a streamed one.
pub const BODY_BYTES: usize = 16 << 20;
/// The records of a produce request that is not streamed.
pub const PRODUCED_RECORDS: usize = 100_000;
/// The encoded keys and values of a v2 request. A schema's defaults can make a small record large.
pub const ENCODED_BYTES: usize = 32 << 20;
/// The memory that is counted for the result of each of those records.
pub const RESULT_BYTES: usize = 256;
/// The records of a streamed produce request whose reports have not been sent.
pub const UNREPORTED_RECORDS: usize = 10_000;
/// How long a request encodes records before it lets others run.
pub const TIME_SLICE: Duration = Duration::from_millis(10);
/// A caller's producer is replaced after this many topics.
pub const PRODUCER_TOPICS: usize = 10_000;
/// Reads, event streams and streamed produce requests in progress.
pub const STREAMS: usize = 256;

/// The default for the records of a page.
pub const PAGE_RECORDS: u64 = 100;
/// A page ends after the record that exceeds this size.
pub const PAGE_BYTES: usize = 4 << 20;
/// The time for which a page searches for records.
pub const PAGE_TIME: Duration = Duration::from_secs(10);
/// The records that a read fetches ahead.
pub const PREFETCHED_BYTES: usize = 4 << 20;
/// A page lowers that to this much for each record of its `limit`.
pub const PAGE_RECORD_BYTES: u64 = 512;
/// The least that a page fetches ahead: two batches of Java's default size.
pub const PAGE_PREFETCHED_BYTES: usize = 32 << 10;
/// The same with a filter, which may have to pass many records.
pub const SEARCH_PREFETCHED_BYTES: usize = 256 << 10;
/// The headers that a read returns of one record. A small compressed batch can hold millions.
pub const RECORD_HEADERS: usize = 10_000;
/// The partitions of a read. Their cursor has to fit into the headers of a request.
pub const READ_PARTITIONS: usize = 2_000;
/// With more partitions, a cursor is so long that only the last of several events has one.
pub const EXACT_PARTITIONS: usize = 100;
/// The longest silence of an event stream. Proxies close idle connections.
pub const HEARTBEAT: Duration = Duration::from_secs(10);

/// How long a caller's records reuse a schema without a request to the registry.
pub const SCHEMA_AGE: Duration = Duration::from_secs(1);
/// The schemas that one caller keeps for producing.
pub const WRITERS: usize = 16;
/// The characters of an error message. Messages can quote the input.
pub const MESSAGE_CHARS: usize = 1_000;
/// The topics whose `message.timestamp.type` is remembered for one caller.
pub const TIMESTAMP_TYPES: usize = 100;
/// How long it is remembered.
pub const TIMESTAMP_TYPE_AGE: Duration = Duration::from_secs(60);
