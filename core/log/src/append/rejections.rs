//! The size limits and the errors that produced batches and copied ones have in common.

use ottla_record::{Header, Malformed};

use crate::limits::BATCH_BYTES;
use crate::{AppendRejection, LogConfig, RejectionKind};

/// Checks the size of a batch as it is stored.
pub(super) fn check_size(config: &LogConfig, header: &Header) -> Result<(), AppendRejection> {
    if header.size() > most_bytes(config) {
        return Err(too_large(header.size(), config));
    }
    if header.size() as u64 > config.segment_bytes {
        return Err(AppendRejection::new(
            RejectionKind::LargerThanSegment,
            format!(
                "the batch is {} bytes, which exceeds segment.bytes ({})",
                header.size(),
                config.segment_bytes
            ),
        ));
    }
    Ok(())
}

pub(super) fn malformed(why: Malformed) -> AppendRejection {
    let kind = match why {
        Malformed::Crc | Malformed::Magic(_) | Malformed::Length(_) => RejectionKind::Corrupt,
        Malformed::Codec(_) => RejectionKind::UnknownCodec,
        Malformed::TooLarge => RejectionKind::TooLarge,
        _ => RejectionKind::InvalidRecord,
    };
    AppendRejection::new(kind, format!("invalid record batch: {why}"))
}

pub(super) fn invalid(why: impl Into<String>) -> AppendRejection {
    AppendRejection::new(RejectionKind::InvalidRecord, why)
}

pub(super) fn too_large(size: usize, config: &LogConfig) -> AppendRejection {
    AppendRejection::new(
        RejectionKind::TooLarge,
        format!(
            "the batch is {size} bytes, which exceeds max.message.bytes ({})",
            most_bytes(config)
        ),
    )
}

/// The maximum batch size. Regardless of the topic's setting, a batch that is too large for
/// recovery to accept must never be acknowledged.
pub(super) fn most_bytes(config: &LogConfig) -> usize {
    config.max_message_bytes.min(BATCH_BYTES)
}
