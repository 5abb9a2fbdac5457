//! Validates a batch and produces the bytes to append, which are usually the received bytes
//! unchanged.
//!
//! The checksum is verified once, here. Uncompressed records are always parsed. Compressed records
//! are decompressed, in a [`crate::LogJob`], in only two cases:
//!
//! - A setting needs the records: `strict_validation`, compaction, a different codec for the topic,
//!   or a lower bound on timestamps.
//! - The header's timestamps may be wrong. Some clients write no maximum timestamp, or ignore the
//!   records that had no explicit timestamp when they compute it. Lookups by time, retention and
//!   Apache Kafka's tools all trust the stored header, so it is corrected before it is stored.
//!
//! A batch that decompresses to more than the limit is rejected with `MESSAGE_TOO_LARGE`. Such a
//! batch is usually invalid or a decompression bomb; a legitimate producer splits it and retries.
//!
//! Invariants:
//! - One valid batch: accepted input is exactly one batch with magic 2 and a correct checksum.
//! - Bounded decompression: if a batch was decompressed for validation, the stored batch can also
//!   be decompressed within the limit.

use bytes::Bytes;
use ottla_machine::WallMs;
use ottla_record::{
    Batch, Compression, Header, Malformed, NO_TIMESTAMP, Survey, TimestampType,
    clear_timestamp_type_bit, recompress, restamp_append_time, set_max_timestamp,
};

use super::copies;
use super::rejections::{check_size, invalid, malformed, most_bytes, too_large};
use crate::limits::{
    JOB_BYTES, RECORD_COST_BYTES, RECORD_ERRORS, TRUSTED_TIMESTAMP_MS, decompression_limit,
};
use crate::{AppendRejection, LogConfig, Origin, Ready, RejectionKind};

/// Whether validation runs in a job: it needs decompression or compression, or the batch is large.
pub(crate) fn needs_job(config: &LogConfig, now: WallMs, records: &[u8], origin: Origin) -> bool {
    let Ok(header) = Header::parse(records) else {
        return false;
    };
    match (header.compression(), origin) {
        (Err(_), _) | (_, Origin::Node) => false,
        (_, Origin::Mirror) => copies::needs_job(config, records),
        (Ok(codec), _) if config.validates_in_jobs && cost(&header, codec) >= JOB_BYTES => true,
        (Ok(Compression::None), _) => needs_recompression(config, Compression::None),
        (Ok(codec), Origin::Client { .. }) => {
            needs_records(config)
                || needs_recompression(config, codec)
                || !times_fit(config, now, &header)
        }
    }
}

/// The work of validating a batch without decompressing it, in checksummed bytes.
fn cost(header: &Header, codec: Compression) -> usize {
    let parsed = match codec {
        Compression::None => usize::try_from(header.records_count).unwrap_or(0),
        _ => 0,
    };
    header
        .size()
        .saturating_add(parsed.saturating_mul(RECORD_COST_BYTES))
}

/// Whether the topic requires a codec other than `codec`.
fn needs_recompression(config: &LogConfig, codec: Compression) -> bool {
    let wanted = config.compression;
    wanted.is_some_and(|(wanted, _)| wanted != codec)
}

/// Whether the configuration requires inspecting every record. A lower bound on timestamps does,
/// because the header has only the first and the largest timestamp, not the smallest.
fn needs_records(config: &LogConfig) -> bool {
    let oldest = !config.append_time && config.timestamp_before_max_ms < i64::MAX;
    config.strict_validation || config.compact || oldest
}

/// Whether the maximum timestamp in a compressed batch's header can be trusted: it is no older than
/// the first record and is close to the current time. Producers usually send records promptly, so a
/// header that ignores some records tends to have an older timestamp.
fn times_fit(config: &LogConfig, now: WallMs, header: &Header) -> bool {
    let newest = header.max_timestamp;
    let latest = now.0.saturating_add(config.timestamp_after_max_ms);
    config.append_time
        || header.timestamp_type() == TimestampType::CreateTime
            && header.base_timestamp <= newest
            && newest <= latest
            && newest.abs_diff(now.0) <= TRUSTED_TIMESTAMP_MS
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
    let codec = batch.header().compression().map_err(malformed)?;
    let survey = survey(config, now, &batch, codec)?;
    check_times(config, now, &batch, survey.as_ref())?;
    if let Some(survey) = &survey
        && config.compact
    {
        check_keys(&batch, survey)?;
    }
    let rewritten = rewrite(config, now, &batch, codec, survey)?;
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

/// Summarizes the records when that is cheap or required. Returns `None` if the records were not
/// read, in which case only the header is checked against the topic's rules.
fn survey(
    config: &LogConfig,
    now: WallMs,
    batch: &Batch<'_>,
    codec: Compression,
) -> Result<Option<Survey>, AppendRejection> {
    let limit = decompression_limit(batch.bytes().len());
    if codec == Compression::None || needs_records(config) || needs_recompression(config, codec) {
        batch.survey(limit).map(Some).map_err(malformed)
    } else if times_fit(config, now, batch.header()) {
        batch.check_shallow().map(|()| None).map_err(malformed)
    } else {
        match batch.survey(limit) {
            // Only the timestamps are in doubt, and `rewrite` can handle that without the records.
            Err(Malformed::TooLarge) => Ok(None),
            survey => survey.map(Some).map_err(malformed),
        }
    }
}

fn check_times(
    config: &LogConfig,
    now: WallMs,
    batch: &Batch<'_>,
    survey: Option<&Survey>,
) -> Result<(), AppendRejection> {
    let Some(survey) = survey.filter(|_| !config.append_time) else {
        return Ok(());
    };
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
    let limit = decompression_limit(batch.bytes().len());
    let records = batch.records(limit).map_err(malformed)?;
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
    codec: Compression,
    survey: Option<Survey>,
) -> Result<Option<Vec<u8>>, AppendRejection> {
    let limit = decompression_limit(batch.bytes().len());
    let mut bytes = match config.compression {
        Some((wanted, level)) if wanted != codec => {
            let most = most_bytes(config);
            let again = recompress(batch, wanted, level, limit, most).map_err(malformed)?;
            // The stored batch must also decompress within its own limit.
            if survey.is_some_and(|survey| survey.unpacked > decompression_limit(again.len())) {
                return Err(malformed(Malformed::TooLarge));
            }
            Some(again)
        }
        _ => None,
    };
    let header = batch.header();
    if config.append_time {
        let from = bytes.as_deref().unwrap_or(batch.bytes());
        return Ok(Some(restamp_append_time(from, now.0)));
    }
    if header.timestamp_type() == TimestampType::LogAppendTime {
        let from = bytes.as_deref().unwrap_or(batch.bytes());
        bytes = Some(clear_timestamp_type_bit(from));
    }
    let newest = match (&survey, header.timestamp_type()) {
        (None, _) if times_fit(config, now, header) => header.max_timestamp,
        // The batch is too large to decompress. Use the current time, so that a lookup by time
        // finds it and retention does not delete it early.
        (None, _) => now.0,
        (Some(survey), TimestampType::CreateTime) => survey.max_timestamp,
        // The client set the LogAppendTime bit, so the survey saw only the header's timestamp.
        // Survey the records again with the bit cleared.
        (Some(_), TimestampType::LogAppendTime) => {
            let plain = bytes.as_deref().unwrap_or(batch.bytes());
            let plain = Batch::parse(plain).map_err(malformed)?;
            plain.survey(limit).map_err(malformed)?.max_timestamp
        }
    };
    if newest != header.max_timestamp {
        let from = bytes.as_deref().unwrap_or(batch.bytes());
        bytes = Some(set_max_timestamp(from, newest));
    }
    Ok(bytes)
}
