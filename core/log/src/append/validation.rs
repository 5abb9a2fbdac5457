//! Validates a batch and produces the bytes to append, which are usually the received bytes
//! unchanged.
//!
//! Every record is parsed, because one unreadable batch stops all consumers of its partition.
//! Compressed records are decompressed in a [`crate::LogJob`]. Two flaws that Kafka accepts are
//! corrected instead of rejected:
//!
//! - The header's maximum timestamp is wrong. Some clients write none, or ignore the records that
//!   had no explicit timestamp. Lookups by time, retention and Kafka's tools all trust the header.
//! - The compressed data has a form that some client cannot read. It is compressed again.
//!
//! A batch that decompresses to more than the limit is rejected with `MESSAGE_TOO_LARGE`. Such a
//! batch is usually invalid or a decompression bomb; a legitimate producer splits it and retries.
//!
//! Invariants:
//! - One valid batch: accepted input is exactly one batch with magic 2 and a correct checksum.
//! - Bounded decompression: the records of an accepted batch fit in [`records_limit`].

use bytes::Bytes;
use ottla_machine::WallMs;
use ottla_record::{
    Batch, Compression, Header, Malformed, NO_TIMESTAMP, Survey, TimestampType, clear_broker_bits,
    is_portable, recompress, restamp_append_time, set_max_timestamp,
};

use super::copies;
use super::rejections::{check_size, invalid, malformed, most_bytes, too_large};
use crate::limits::{JOB_BYTES, RECORD_COST_BYTES, RECORD_ERRORS, decompression_limit};
use crate::{AppendRejection, LogConfig, Origin, Ready, RejectionKind};

/// Whether validation runs in a job: it needs decompression or compression, or the batch is large.
pub(crate) fn needs_job(config: &LogConfig, records: &[u8], origin: Origin) -> bool {
    let Ok(header) = Header::parse(records) else {
        return false;
    };
    match (header.compression(), origin) {
        (Err(_), _) | (_, Origin::Node) => false,
        (_, Origin::Mirror) => copies::needs_job(config, records),
        (Ok(Compression::None), Origin::Client { .. }) => {
            let is_large = config.validates_in_jobs && JOB_BYTES <= cost(&header);
            is_large || (config.compression).is_some_and(|(it, _)| it != Compression::None)
        }
        (Ok(_), Origin::Client { .. }) => true,
    }
}

/// The work of validating an uncompressed batch, in checksummed bytes.
fn cost(header: &Header) -> usize {
    let records = usize::try_from(header.records_count).unwrap_or(0);
    (header.size()).saturating_add(records.saturating_mul(RECORD_COST_BYTES))
}

/// The maximum decompressed size of a batch. No setting raises it, because lookups by time and
/// dead letters read the stored batch within the same limit.
fn records_limit(batch: &Batch<'_>) -> usize {
    decompression_limit(batch.bytes().len())
}

/// Validates one batch.
pub(crate) fn validate(
    config: &LogConfig,
    now: WallMs,
    records: Bytes,
    origin: Origin,
) -> Result<Ready, AppendRejection> {
    if origin == Origin::Mirror {
        return copies::validate(config, &records);
    }
    if origin == Origin::Node {
        let header = *one_batch(&records)?.header();
        return Ok(Ready {
            header,
            records,
            append_time_ms: NO_TIMESTAMP,
            origin,
        });
    }
    let batch = one_batch(&records)?;
    check_header(config, &batch, origin)?;
    // Only the broker may set these bits. One would hide the records' timestamps from the survey,
    // and the other would let tombstones expire before `delete.retention.ms`.
    let has_append_time = batch.header().timestamp_type() == TimestampType::LogAppendTime;
    let records = match has_append_time || batch.header().has_delete_horizon() {
        true => clear_broker_bits(&records).into(),
        false => records,
    };
    let batch = one_batch(&records)?;
    let survey = batch.survey(records_limit(&batch));
    let survey = survey.map_err(malformed)?;
    if !config.append_time {
        check_times(config, now, &batch, &survey)?;
        check_base_timestamp(config, now, batch.header())?;
    }
    if config.compact {
        check_keys(&batch, &survey)?;
    }
    let rewritten = rewrite(config, now, &batch, &survey)?;
    let records = rewritten.map_or(records, Bytes::from);
    // Parse the header again, because the batch may have been rewritten.
    let header = Header::parse(&records).map_err(malformed)?;
    check_size(config, &header)?;
    Ok(Ready {
        header,
        records,
        append_time_ms: if config.append_time {
            now.0
        } else {
            NO_TIMESTAMP
        },
        origin,
    })
}

fn one_batch(records: &Bytes) -> Result<Batch<'_>, AppendRejection> {
    let batch = Batch::parse(records).map_err(malformed)?;
    if batch.bytes().len() == records.len() {
        Ok(batch)
    } else {
        Err(invalid(
            "a produce request must contain exactly one batch per partition",
        ))
    }
}

fn check_header(
    config: &LogConfig,
    batch: &Batch<'_>,
    origin: Origin,
) -> Result<(), AppendRejection> {
    let header = batch.header();
    let size = header.size();
    if header.base_offset != 0 {
        return Err(invalid("the base offset of a produced batch must be 0"));
    }
    if size > most_bytes(config) {
        return Err(too_large(size, config));
    }
    if !batch.crc_is_right() {
        return Err(malformed(Malformed::Crc));
    }
    if header.is_control() {
        return Err(invalid("clients cannot write control records"));
    }
    if header.has_producer_id() && header.base_sequence < 0 {
        return Err(invalid(
            "a batch with a producer ID must have a sequence number",
        ));
    }
    if header.is_transactional() {
        if !header.has_producer_id() {
            return Err(invalid("a transactional batch must have a producer ID"));
        }
        if origin
            == (Origin::Client {
                transactional: false,
            })
        {
            return Err(AppendRejection::new(
                RejectionKind::NoTransactionalId,
                "the request has a transactional batch but no transactional ID",
            ));
        }
    }
    Ok(())
}

fn check_times(
    config: &LogConfig,
    now: WallMs,
    batch: &Batch<'_>,
    survey: &Survey,
) -> Result<(), AppendRejection> {
    let earliest = now.0.saturating_sub(config.timestamp_before_max_ms);
    let latest = now.0.saturating_add(config.timestamp_after_max_ms);
    let out =
        |timestamp: i64| timestamp != NO_TIMESTAMP && !(earliest..=latest).contains(&timestamp);
    let message = |timestamp: i64| {
        Some(format!(
            "timestamp {timestamp} is outside the allowed range [{earliest}, {latest}]"
        ))
    };
    let header = batch.header();
    // NO_TIMESTAMP is allowed and sorts first, so it hides the smallest real timestamp.
    if survey.min_timestamp != NO_TIMESTAMP
        && !out(survey.min_timestamp)
        && !out(survey.max_timestamp)
    {
        return Ok(());
    }
    let errors = offenders(batch, |record| {
        let timestamp = header.timestamp_of(record);
        out(timestamp).then(|| message(timestamp))
    })?;
    if errors.is_empty() {
        return Ok(());
    }
    Err(AppendRejection {
        kind: RejectionKind::InvalidTimestamp,
        message: "the batch has records with timestamps outside the range set by \
         message.timestamp.before.max.ms and message.timestamp.after.max.ms"
            .to_owned(),
        record_errors: errors,
    })
}

/// The base timestamp need not be any record's, but it counts towards the segment's newest one.
fn check_base_timestamp(
    config: &LogConfig,
    now: WallMs,
    header: &Header,
) -> Result<(), AppendRejection> {
    let latest = now.0.saturating_add(config.timestamp_after_max_ms);
    if header.base_timestamp <= latest {
        return Ok(());
    }
    Err(AppendRejection::new(
        RejectionKind::InvalidTimestamp,
        format!(
            "the batch's base timestamp {} is after {latest}, the limit set by \
             message.timestamp.after.max.ms; use the first record's timestamp as the base",
            header.base_timestamp
        ),
    ))
}

fn check_keys(batch: &Batch<'_>, survey: &Survey) -> Result<(), AppendRejection> {
    if survey.first_without_key.is_none() {
        return Ok(());
    }
    let errors = offenders(batch, |record| {
        let message = || Some("a record in a compacted topic must have a key".to_owned());
        record.key.is_none().then(message)
    })?;
    Err(AppendRejection {
        kind: RejectionKind::InvalidRecord,
        message: format!(
            "the topic is compacted, but {} records in the batch have no key",
            errors.len()
        ),
        record_errors: errors,
    })
}

/// Returns the index and error message of the first few records that `fault_of` rejects.
fn offenders(
    batch: &Batch<'_>,
    fault_of: impl Fn(&ottla_record::Record<'_>) -> Option<Option<String>>,
) -> Result<Vec<(i32, Option<String>)>, AppendRejection> {
    let records = batch.records(records_limit(batch));
    let records = records.map_err(malformed)?;
    let mut errors = Vec::new();
    for record in &records {
        let record = record.map_err(malformed)?;
        if let Some(message) = fault_of(&record) {
            errors.push((record.offset_delta, message));
            if errors.len() == RECORD_ERRORS {
                break;
            }
        }
    }
    Ok(errors)
}

/// Returns the rewritten batch, or `None` if the received bytes can be appended unchanged.
fn rewrite(
    config: &LogConfig,
    now: WallMs,
    batch: &Batch<'_>,
    survey: &Survey,
) -> Result<Option<Vec<u8>>, AppendRejection> {
    let recompressed = recompressed(config, batch, survey).map_err(malformed)?;
    let bytes = recompressed.as_deref().unwrap_or(batch.bytes());
    if config.append_time {
        return Ok(Some(restamp_append_time(bytes, now.0)));
    }
    if survey.max_timestamp != batch.header().max_timestamp {
        return Ok(Some(set_max_timestamp(bytes, survey.max_timestamp)));
    }
    Ok(recompressed)
}

/// Returns `None` if the batch has the topic's codec, in a form that every client can read.
fn recompressed(
    config: &LogConfig,
    batch: &Batch<'_>,
    survey: &Survey,
) -> Result<Option<Vec<u8>>, Malformed> {
    let codec = batch.header().compression()?;
    let (wanted, level) = config.compression.unwrap_or((codec, None));
    if wanted == codec && is_portable(codec, batch.payload(), survey.unpacked) {
        return Ok(None);
    }
    let limit = records_limit(batch);
    let again = recompress(batch, wanted, level, limit, most_bytes(config))?;
    // The stored batch must also decompress within its own limit.
    if records_limit(&Batch::parse(&again)?) < survey.unpacked {
        return Err(Malformed::TooLarge);
    }
    Ok(Some(again))
}
