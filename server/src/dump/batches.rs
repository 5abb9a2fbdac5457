//! Prints a segment or a metadata snapshot: one line for each batch and each record.

use std::io::{self, Write};
use std::path::Path;

use ottla_record::{Batch, Compression, Header, Malformed, Record, TimestampType, control_kind};

use super::internal_records::{self, InternalTopic};
use super::printer::{self, Fields, Printer};
use crate::segment::{self, BatchState, ScannedBatch, SegmentEnd};

/// The limit on a batch's decompressed size. It exceeds what any broker accepts.
const MAX_DECOMPRESSED_BYTES: usize = 1 << 30;

/// Prints a file of batches, and decodes the records of an internal topic.
pub fn print<W: Write>(
    path: &Path,
    topic: Option<InternalTopic>,
    out: &mut Printer<'_, W>,
) -> io::Result<()> {
    let mut printed = Ok(());
    let read = segment::read(path, |found| {
        if printed.is_ok() {
            printed = print_batch(&found, topic, out);
        }
    });
    printed?;
    match read? {
        (_, SegmentEnd::Intact) => Ok(()),
        (
            _,
            SegmentEnd::Torn {
                position,
                zeros: true,
                ..
            },
        ) => out.line(
            "unused",
            || format!("unused preallocated space from byte {position}"),
            || vec![("position", position.into())],
        ),
        (_, SegmentEnd::Torn { position, why, .. }) => {
            out.corruption(Some(position), &why.to_string())
        }
    }
}

fn print_batch<W: Write>(
    found: &ScannedBatch,
    topic: Option<InternalTopic>,
    out: &mut Printer<'_, W>,
) -> io::Result<()> {
    let header = &found.header;
    out.line(
        "batch",
        || batch_text(found.position, header),
        || batch_fields(found.position, header),
    )?;
    match found.state {
        BatchState::Intact => {}
        BatchState::Repairable => out.corruption(Some(found.position), &found.repair_advice())?,
        BatchState::Corrupt => {
            return out.corruption(Some(found.position), "the batch fails its CRC check");
        }
    }
    let records =
        Batch::parse(&found.bytes).and_then(|batch| batch.records(MAX_DECOMPRESSED_BYTES));
    let records = match records {
        Ok(records) => records,
        Err(why) => return out.corruption(Some(found.position), &why.to_string()),
    };
    for record in records.iter() {
        match record {
            Ok(record) => print_record(found.position, header, &record, topic, out)?,
            Err(why) => return out.corruption(Some(found.position), &why.to_string()),
        }
    }
    Ok(())
}

fn codec(header: &Header) -> String {
    match header.compression() {
        Ok(Compression::None) => "none".to_owned(),
        Ok(Compression::Gzip) => "gzip".to_owned(),
        Ok(Compression::Snappy) => "snappy".to_owned(),
        Ok(Compression::Lz4) => "lz4".to_owned(),
        Ok(Compression::Zstd) => "zstd".to_owned(),
        Err(why) => why.to_string(),
    }
}

/// The names of the attributes that are set.
fn flags(header: &Header) -> Vec<&'static str> {
    let flags = [
        (header.is_transactional(), "transactional"),
        (header.is_control(), "control"),
        (
            header.timestamp_type() == TimestampType::LogAppendTime,
            "append time",
        ),
        (header.has_delete_horizon(), "delete horizon"),
    ];
    flags
        .into_iter()
        .filter(|(is, _)| *is)
        .map(|(_, name)| name)
        .collect()
}

fn batch_text(position: u64, header: &Header) -> String {
    let mut text = format!(
        "batch at byte {position}: offsets {} to {}, {} records, {} bytes, {}, leader epoch {}, max timestamp {}",
        header.base_offset,
        header.last_offset(),
        header.records_count,
        header.size(),
        codec(header),
        header.partition_leader_epoch,
        header.max_timestamp,
    );
    if header.has_producer_id() {
        text += &format!(
            ", producer {} epoch {} sequence {}",
            header.producer_id, header.producer_epoch, header.base_sequence
        );
    }
    for flag in flags(header) {
        text += ", ";
        text += flag;
    }
    text
}

fn batch_fields(position: u64, header: &Header) -> Fields {
    vec![
        ("position", position.into()),
        ("baseOffset", header.base_offset.into()),
        ("lastOffset", header.last_offset().into()),
        ("count", header.records_count.into()),
        ("bytes", header.size().into()),
        ("codec", codec(header).into()),
        ("leaderEpoch", header.partition_leader_epoch.into()),
        ("baseTimestamp", header.base_timestamp.into()),
        ("maxTimestamp", header.max_timestamp.into()),
        ("producerId", header.producer_id.into()),
        ("producerEpoch", header.producer_epoch.into()),
        ("baseSequence", header.base_sequence.into()),
        ("crc", header.crc.into()),
        ("flags", flags(header).into()),
    ]
}

fn print_record<W: Write>(
    position: u64,
    header: &Header,
    record: &Record<'_>,
    topic: Option<InternalTopic>,
    out: &mut Printer<'_, W>,
) -> io::Result<()> {
    let decoded = if header.is_control() {
        let kind = control_kind(record.key).map_err(|why: Malformed| why.to_string());
        Some(kind.and_then(|kind| internal_records::control(kind, record.value)))
    } else {
        let is_secret = || internal_records::is_secret_metadata(record.key, record.value);
        let topic = topic.or_else(|| is_secret().then_some(InternalTopic::Metadata));
        topic.map(|topic| {
            let decoded = topic.decode(record.key, record.value);
            decoded.map_err(|why| why.to_string())
        })
    };
    let (offset, timestamp) = (header.offset_of(record), header.timestamp_of(record));
    match decoded {
        Some(Err(why)) => {
            let why = format!("cannot decode the record at offset {offset}: {why}");
            out.corruption(Some(position), &why)
        }
        Some(Ok(decoded)) => out.line(
            "record",
            || format!("  {offset} {timestamp} {}", decoded.to_line()),
            || {
                vec![
                    ("offset", offset.into()),
                    ("timestamp", timestamp.into()),
                    ("record", decoded.to_json()),
                ]
            },
        ),
        None => out.line(
            "record",
            || record_text(offset, timestamp, record),
            || record_fields(offset, timestamp, record),
        ),
    }
}

fn record_text(offset: i64, timestamp: i64, record: &Record<'_>) -> String {
    let (key, value) = (printer::quoted(record.key), printer::quoted(record.value));
    let mut text = format!("  {offset} {timestamp} key {key} value {value}");
    for header in record.headers() {
        let name = header.key.escape_ascii();
        text += &format!(" {name}={}", printer::quoted(header.value));
    }
    text
}

fn record_fields(offset: i64, timestamp: i64, record: &Record<'_>) -> Fields {
    let headers: Vec<_> = record
        .headers()
        .map(|header| {
            [
                printer::json_bytes(Some(header.key)),
                printer::json_bytes(header.value),
            ]
        })
        .map(|pair| serde_json::Value::from(pair.to_vec()))
        .collect();
    vec![
        ("offset", offset.into()),
        ("timestamp", timestamp.into()),
        ("key", printer::json_bytes(record.key)),
        ("value", printer::json_bytes(record.value)),
        ("headers", headers.into()),
    ]
}
