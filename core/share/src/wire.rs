//! Validates the acknowledgement batches of ShareFetch and ShareAcknowledge requests.

use ottla_machine::Offset;

use crate::{AcknowledgeType, Acknowledgement};

/// An acknowledgement batch: its first offset, its last offset and its types.
pub type WireBatch<'a> = (i64, i64, &'a [i8]);

/// Converts one partition's batches into ranges with one type each, and deducts their number from
/// `capacity`. The error is the message for INVALID_REQUEST.
pub fn parse_batches(
    batches: &[WireBatch<'_>],
    may_renew: bool,
    capacity: &mut usize,
) -> Result<Vec<Acknowledgement>, &'static str> {
    let mut acknowledgements = Vec::new();
    let mut previous = -1;
    for &(first, last, types) in batches {
        if last < first || first < previous || last == i64::MAX {
            return Err("Acknowledgement batches must have valid offsets in ascending order.");
        }
        if types.len() != 1 && Some(last.abs_diff(first)) != (types.len() as u64).checked_sub(1) {
            return Err("An acknowledgement batch must have one type, or one for each offset.");
        }
        let mut start = Offset(first);
        for run in types.chunk_by(|a, b| a == b) {
            let kind = AcknowledgeType::from_id(run[0]).ok_or("Unknown acknowledge type.")?;
            if kind == AcknowledgeType::Renew && !may_renew {
                return Err("Renewing a lock requires version 2 and IsRenewAck.");
            }
            let left = capacity.checked_sub(1);
            *capacity =
                left.ok_or("The request has too many acknowledgements. Send fewer at once.")?;
            let end = match types.len() {
                1 => Offset(last + 1),
                _ => start.plus(run.len() as i64),
            };
            let offsets = std::mem::replace(&mut start, end)..end;
            acknowledgements.push(Acknowledgement { offsets, kind });
        }
        previous = last;
    }
    Ok(acknowledgements)
}
