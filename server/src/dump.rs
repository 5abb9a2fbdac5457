//! `ottla log dump`: prints the files of an Ottla or Kafka data directory as text or JSON lines.
//! The file name determines the type. It never writes to the files.

mod batches;
mod internal_records;
mod printer;
mod schemas;
mod value;

use std::fs;
use std::io::{self, Write};
use std::path::Path;

use ottla_log::checkpoint::{parse_epochs, parse_offsets, parse_partition_metadata};
use ottla_log::files::{FileName, offset_index, producer_snapshot, time_index, transaction_index};
use ottla_protocol::Uuid;
use ottla_quorum::{QuorumState, SnapshotId};
use ottla_shard::DirectoryName;

use internal_records::InternalTopic;
use ottla_runtime::node::Failure;
use printer::Printer;
use value::{ToValue, Value};

/// Prints the files and returns whether all are intact. A missing file or an unknown file type is a
/// usage error.
pub fn dump(files: &[impl AsRef<Path>], json: bool, out: &mut impl Write) -> Result<bool, Failure> {
    for file in files {
        let file = file.as_ref();
        if !file.is_file() {
            return Err(Failure::Misuse(format!(
                "{} does not exist or is not a file",
                file.display()
            )));
        }
        if FileType::of(file).is_none() {
            return Err(Failure::Misuse(format!(
                "{}: unknown file type; see `ottla log dump --help` for the supported names",
                file.display()
            )));
        }
    }
    let mut printer = Printer::new(out, json);
    for file in files {
        let file = file.as_ref();
        let kind = FileType::of(file).expect("the file type was checked above");
        let printed = printer
            .begin(file.display().to_string())
            .and_then(|()| print_file(file, kind, &mut printer))
            .and_then(|()| printer.end());
        match printed {
            Ok(()) => {}
            // The reader has closed the pipe, as `head` does.
            Err(error) if error.kind() == io::ErrorKind::BrokenPipe => break,
            Err(error) => return Err(Failure::Broken(format!("{}: {error}", file.display()))),
        }
    }
    Ok(!printer.found_corruption())
}

/// The type of a file.
#[derive(Clone, Copy, Debug)]
enum FileType {
    Segment,
    OffsetIndex(i64),
    TimeIndex(i64),
    TransactionIndex,
    Producers,
    MetadataSnapshot,
    Offsets,
    Epochs,
    PartitionMetadata,
    QuorumState,
    Text,
}

impl FileType {
    fn of(path: &Path) -> Option<FileType> {
        let name = path.file_name()?.to_str()?;
        Some(match FileName::of(name) {
            FileName::Segment(_) | FileName::SwappedSegment(_) | FileName::CleanedSegment(_) => {
                FileType::Segment
            }
            FileName::OffsetIndex(base) => FileType::OffsetIndex(base),
            FileName::TimeIndex(base) => FileType::TimeIndex(base),
            FileName::TransactionIndex(_) | FileName::SwappedTransactionIndex(_) => {
                FileType::TransactionIndex
            }
            FileName::Snapshot(_) => FileType::Producers,
            FileName::Epochs => FileType::Epochs,
            FileName::PartitionMetadata => FileType::PartitionMetadata,
            FileName::Unconfirmed(_)
            | FileName::Unreplayed(_)
            | FileName::Guessed(_)
            | FileName::Erased(_)
            | FileName::Unchained(_) => {
                return None;
            }
            FileName::Orphan | FileName::Unknown => match name {
                "quorum-state" => FileType::QuorumState,
                "meta.properties"
                | ".kafka_cleanshutdown"
                | ".ottla_kept_epoch"
                | ".ottla_last_run" => FileType::Text,
                "bootstrap.checkpoint" => FileType::MetadataSnapshot,
                _ if SnapshotId::parse(name).is_some() => FileType::MetadataSnapshot,
                _ if name.ends_with("-offset-checkpoint") => FileType::Offsets,
                _ => return None,
            },
        })
    }
}

fn print_file<W: Write>(path: &Path, kind: FileType, out: &mut Printer<'_, W>) -> io::Result<()> {
    match kind {
        FileType::Segment => batches::print(path, topic_of(path), out),
        FileType::MetadataSnapshot => batches::print(path, Some(InternalTopic::Metadata), out),
        FileType::OffsetIndex(base) => print_offset_index(path, base, out),
        FileType::TimeIndex(base) => print_time_index(path, base, out),
        FileType::TransactionIndex => print_transaction_index(&fs::read(path)?, out),
        FileType::Producers => print_producers(&fs::read(path)?, out),
        FileType::Offsets => print_offsets(&fs::read(path)?, out),
        FileType::Epochs => print_epochs(&fs::read(path)?, out),
        FileType::PartitionMetadata => match parse_partition_metadata(&fs::read(path)?) {
            Ok(id) => {
                let id = Uuid(id).to_string();
                out.line(
                    "partition",
                    || format!("topic id {id}"),
                    || vec![("topicId", id.as_str().into())],
                )
            }
            Err(why) => out.corruption(None, &why.to_string()),
        },
        FileType::QuorumState => match QuorumState::parse(&fs::read(path)?) {
            Ok(state) => {
                let record = quorum_state(&state);
                out.line(
                    "quorum",
                    || record.to_line(),
                    || vec![("record", record.to_json())],
                )
            }
            Err(why) => out.corruption(None, &why),
        },
        FileType::Text => {
            let bytes = fs::read(path)?;
            let text = String::from_utf8_lossy(&bytes);
            text.lines().try_for_each(|line| {
                out.line("text", || line.to_owned(), || vec![("text", line.into())])
            })
        }
    }
}

fn quorum_state(state: &QuorumState) -> Value {
    let voted = state.voted.map(|(node, directory)| (node.0, directory));
    let fields = vec![
        ("leader", state.leader.map(|node| node.0).to_value()),
        ("epoch", state.epoch.0.to_value()),
        ("voted", voted.to_value()),
        ("catching_up", state.catching_up.to_value()),
        ("committed", state.committed.0.to_value()),
    ];
    Value::Struct("QuorumState", fields)
}

/// The internal topic that a segment belongs to, according to its directory's name.
fn topic_of(path: &Path) -> Option<InternalTopic> {
    let whole = std::path::absolute(path).ok()?;
    let dir = whole.parent()?.file_name()?.to_str()?;
    match DirectoryName::of(dir) {
        DirectoryName::Metadata => Some(InternalTopic::Metadata),
        DirectoryName::Partition(topic, _) => InternalTopic::of(topic),
        _ => None,
    }
}

fn print_offset_index<W: Write>(
    path: &Path,
    base: i64,
    out: &mut Printer<'_, W>,
) -> io::Result<()> {
    // Positions are validated against the segment's length, if the segment exists.
    let segment = fs::metadata(path.with_extension("log"));
    let size = segment.map_or(u64::MAX, |segment| segment.len());
    let Some(entries) = offset_index(&fs::read(path)?, size) else {
        return out.corruption(
            None,
            "index entries are out of order or point past the end of the segment",
        );
    };
    entries.iter().try_for_each(|entry| {
        let (offset, position) = (base + i64::from(entry.relative), entry.position);
        out.line(
            "entry",
            || format!("offset {offset} position {position}"),
            || vec![("offset", offset.into()), ("position", position.into())],
        )
    })
}

fn print_time_index<W: Write>(path: &Path, base: i64, out: &mut Printer<'_, W>) -> io::Result<()> {
    let Some(entries) = time_index(&fs::read(path)?) else {
        return out.corruption(None, "index entries are out of order");
    };
    entries.iter().try_for_each(|entry| {
        let (offset, timestamp) = (base + i64::from(entry.relative), entry.timestamp);
        out.line(
            "entry",
            || format!("timestamp {timestamp} offset {offset}"),
            || vec![("offset", offset.into()), ("timestamp", timestamp.into())],
        )
    })
}

fn print_transaction_index<W: Write>(bytes: &[u8], out: &mut Printer<'_, W>) -> io::Result<()> {
    let (entries, whole) = transaction_index(bytes);
    for entry in entries {
        out.line(
            "aborted",
            || {
                format!(
                    "producer {} aborted offsets {} to {}, last stable offset {}",
                    entry.producer_id, entry.first, entry.last, entry.last_stable
                )
            },
            || {
                vec![
                    ("producerId", entry.producer_id.into()),
                    ("firstOffset", entry.first.into()),
                    ("lastOffset", entry.last.into()),
                    ("lastStableOffset", entry.last_stable.into()),
                ]
            },
        )?;
    }
    match whole {
        true => Ok(()),
        false => out.corruption(None, "the file ends with an incomplete or invalid entry"),
    }
}

fn print_producers<W: Write>(bytes: &[u8], out: &mut Printer<'_, W>) -> io::Result<()> {
    let Some(producers) = producer_snapshot(bytes) else {
        return out.corruption(None, "the snapshot is incomplete or fails its CRC check");
    };
    producers.iter().try_for_each(|one| {
        out.line(
            "producer",
            || {
                let open = one.transaction.map_or(String::new(), |first| {
                    format!(", open transaction from offset {first}")
                });
                format!(
                    "producer {} epoch {}: sequence {} at offset {}, last timestamp {}{open}",
                    one.id, one.epoch, one.last_sequence, one.last_offset, one.last_timestamp
                )
            },
            || {
                vec![
                    ("producerId", one.id.into()),
                    ("producerEpoch", one.epoch.into()),
                    ("lastSequence", one.last_sequence.into()),
                    ("lastOffset", one.last_offset.into()),
                    ("offsetDelta", one.offset_delta.into()),
                    ("lastTimestamp", one.last_timestamp.into()),
                    ("coordinatorEpoch", one.coordinator_epoch.into()),
                    ("openFrom", one.transaction.into()),
                ]
            },
        )
    })
}

fn print_offsets<W: Write>(bytes: &[u8], out: &mut Printer<'_, W>) -> io::Result<()> {
    let offsets = match parse_offsets(bytes) {
        Ok(offsets) => offsets,
        Err(why) => return out.corruption(None, &why.to_string()),
    };
    offsets.iter().try_for_each(|((topic, index), offset)| {
        out.line(
            "offset",
            || format!("{topic}-{index}: {offset}"),
            || {
                vec![
                    ("topic", topic.as_str().into()),
                    ("partition", (*index).into()),
                    ("offset", (*offset).into()),
                ]
            },
        )
    })
}

fn print_epochs<W: Write>(bytes: &[u8], out: &mut Printer<'_, W>) -> io::Result<()> {
    let epochs = match parse_epochs(bytes) {
        Ok(epochs) => epochs,
        Err(why) => return out.corruption(None, &why.to_string()),
    };
    epochs.iter().try_for_each(|(epoch, start)| {
        out.line(
            "epoch",
            || format!("epoch {epoch} from offset {start}"),
            || vec![("epoch", epoch.0.into()), ("startOffset", start.0.into())],
        )
    })
}
