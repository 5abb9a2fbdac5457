//! Gives a seed realistic and extreme sizes: batches, offset commits, group records and
//! transaction records of up to a megabyte, many of them next to one of the broker's thresholds.

use std::collections::BTreeMap;

use super::cluster::Focus;
use crate::draw::Stream;
use crate::script::{Operation, Script};

/// Sizes at which the broker handles a batch differently: in its tail cache, as a file range, in
/// one read or several, and the default limit.
const THRESHOLDS: [u64; 6] = [4 << 10, 8 << 10, 16 << 10, 64 << 10, 256 << 10, 1_048_588];
/// The most bytes that a run adds to its batches. Each is copied many times.
const BUDGET: u64 = 3 << 20;
/// The most transactional ids that a run makes long, each with its own length.
const LONG_IDS: usize = 4;

pub(super) fn enlarge(stream: &mut Stream, focus: Focus, script: &mut Script) {
    for name in ["message.max.bytes", "queued.max.request.bytes"] {
        script.settings.remove(name);
    }
    script
        .settings
        .insert("offset.metadata.max.bytes".to_owned(), "32767".to_owned());
    let rate = stream.size(3, 30);
    // Coordinators that keep reloading should find records of all sizes in their logs.
    let has_long_ids = stream.coin() || focus == Focus::Coordinators;
    let has_large_segments = stream.coin();
    let (mut budget, mut long_ids) = (BUDGET, BTreeMap::new());
    for client in &mut script.clients {
        client.padding = if stream.one_in(4) {
            0
        } else {
            size(stream, 200, 100_000) as u32
        };
        for op in &mut client.ops {
            match &mut op.what {
                Operation::CreateTopic { settings, .. } if has_large_segments => {
                    settings.retain(|(name, _)| {
                        name != "internal.segment.bytes" && name != "max.message.bytes"
                    });
                }
                Operation::Produce { places, bytes, .. } if stream.one_in(rate) => {
                    let large = size(stream, 2_000, 1_048_700);
                    if let Some(left) = budget.checked_sub(large * places.len() as u64) {
                        (*bytes, budget) = (large as u32, left);
                    }
                }
                Operation::Transact { id, .. } if has_long_ids => {
                    if long_ids.len() < LONG_IDS && !long_ids.contains_key(id) {
                        long_ids.insert(*id, size(stream, 2_048, 30_000) as u32);
                    }
                    *id = *long_ids.get(id).unwrap_or(id);
                }
                _ => {}
            }
        }
    }
    let mut budget = BUDGET / 2 * u64::from(stream.one_in(3));
    for op in script.clients.iter_mut().flat_map(|it| &mut it.ops) {
        if let Operation::Transact { writes, bytes, .. } = &mut op.what
            && stream.one_in(rate)
        {
            let large = size(stream, 2_000, 1_048_700);
            let batches = writes.iter().flatten().count() as u64;
            if let Some(left) = budget.checked_sub(large * batches) {
                (*bytes, budget) = (large as u32, left);
            }
        }
    }
}

/// A size of any magnitude in this range, or one next to a threshold.
fn size(stream: &mut Stream, least: u64, most: u64) -> u64 {
    let near = stream.pick(&THRESHOLDS) + stream.below(200) - 100;
    if stream.coin() && (least..=most).contains(&near) {
        near
    } else {
        stream.size(least, most)
    }
}
