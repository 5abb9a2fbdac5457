//! Restores the header fields that the CRC does not cover: the length, the magic, the base offset
//! and the leader epoch. A hole that is one such batch needs no other replica.

use std::ops::Range;

use ottla_machine::{LeaderEpoch, Offset};
use ottla_record::{HEADER_LEN, Header, crc32c};

use crate::verifier::CRC_END;

/// The positions of a batch's length and magic.
const LENGTH: Range<usize> = 8..12;
const MAGIC_AT: usize = 16;

/// The right header for the `bytes` of a hole with these `offsets`, if they are one batch with a
/// right CRC and a wrong header. `epoch` replaces the batch's own, unless it is `NONE`.
pub fn repair_header(bytes: &[u8], offsets: &Range<Offset>, epoch: LeaderEpoch) -> Option<Header> {
    let found = bytes.first_chunk::<HEADER_LEN>()?;
    let length = i32::try_from(bytes.len() - LENGTH.end).ok()?;
    let mut repaired = *found;
    repaired[LENGTH].copy_from_slice(&length.to_be_bytes());
    repaired[MAGIC_AT] = 2;
    let mut header = Header::parse(&repaired).ok()?;
    if crc32c(&bytes[CRC_END..]) != header.crc {
        return None;
    }
    header.base_offset = base_offset(&header, offsets)?;
    if epoch != LeaderEpoch::NONE {
        header.partition_leader_epoch = epoch.0;
    }
    (header.to_bytes() != *found).then_some(header)
}

/// The base offset that places the batch within `offsets`: its own, or the only one that differs by
/// one bit. An offset that is too low stays wrong, because the batch may be a misplaced old copy.
fn base_offset(header: &Header, offsets: &Range<Offset>) -> Option<i64> {
    let own = header.base_offset;
    let possible = offsets.start.0..offsets.end.0 - i64::from(header.last_offset_delta);
    if own < possible.end {
        return possible.contains(&own).then_some(own);
    }
    let flipped = (0..63).map(|bit| own ^ (1 << bit));
    let mut candidates = flipped.filter(|it| possible.contains(it));
    candidates.next().filter(|_| candidates.next().is_none())
}
