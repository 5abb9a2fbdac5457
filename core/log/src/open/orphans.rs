//! Cleans up after a crash: removes unfinished files, and completes a compaction that had started
//! to replace segments.
//!
//! The rules match Apache Kafka's. A compacted segment takes effect once the oldest segment that it
//! replaces has been removed. When a segment was split because its offsets overflowed, the parts
//! take effect once all of them exist.
//!
//! Invariants:
//! - No data loss: no file is removed if it holds the only copy of any record.
//! - Durable evidence: the directory is synced before the first removal. A killed process may have
//!   removed a segment without a sync, and a power loss must not restore it without its indexes.
//! - Removal order: a `.swap` file that is invalid because a `.cleaned` file exists is durably
//!   removed before the `.cleaned` file. On its own, the `.swap` file would look valid.

use std::collections::BTreeSet;

use ottla_machine::{DiskOp, Emit, Name, sometimes};

use crate::disk::file_names::{FileName, name};
use crate::disk::ops::PendingOp;
use crate::open::{Opening, OpeningStage};

impl Opening {
    /// Removes abandoned files and orphaned indexes, and completes interrupted segment swaps.
    pub(crate) fn clear_orphans(&mut self, fx: &mut impl Emit) {
        let mut ops = self.finish_swaps();
        self.find_unchained();
        self.check_clean_shutdown(fx);
        self.find_known_end();
        self.list_lost_segments(fx);
        let remove = |name: Name| DiskOp::Remove {
            dir: self.log.directory.dir,
            name,
        };
        let found: Vec<FileName> = self.found.keys().copied().collect();
        for file in found {
            let orphan = |base: i64| !self.found.contains_key(&FileName::Segment(base));
            match file {
                FileName::CleanedSegment(base) => {
                    self.orphans.push(name(base, "log.cleaned"));
                }
                FileName::OffsetIndex(base) if orphan(base) => {
                    ops.push(remove(name(base, "index")))
                }
                FileName::TimeIndex(base) if orphan(base) => {
                    self.found.remove(&file);
                    ops.push(remove(name(base, "timeindex")));
                }
                FileName::TransactionIndex(base) if orphan(base) => {
                    self.found.remove(&file);
                    ops.push(remove(name(base, "txnindex")));
                }
                _ => {}
            }
        }
        sometimes!(fx, "a crash had interrupted a compaction", if smallest_cleaned(self).is_some());
        if ops.is_empty() && self.orphans.is_empty() {
            return self.load_small_files(fx);
        }
        self.stage = OpeningStage::ListingSynced(ops);
        let sync = DiskOp::SyncDir(self.log.directory.dir);
        self.log.ops.issue(PendingOp::Opening, sync, fx);
    }

    /// Issues one round of removals and renames.
    pub(crate) fn clear(&mut self, ops: Vec<DiskOp>, fx: &mut impl Emit) {
        if ops.is_empty() {
            return self.clear_rest(fx);
        }
        sometimes!(fx, "recovery removed orphaned files");
        self.stage = OpeningStage::Clearing(ops.len());
        for op in ops {
            self.log.ops.issue(PendingOp::Opening, op, fx);
        }
    }

    /// Removes the remaining orphans, once the first round of removals is durable.
    pub(crate) fn clear_rest(&mut self, fx: &mut impl Emit) {
        let remove = |name: Name| DiskOp::Remove {
            dir: self.log.directory.dir,
            name,
        };
        let ops: Vec<DiskOp> = self.orphans.drain(..).map(remove).collect();
        if ops.is_empty() {
            return self.load_small_files(fx);
        }
        self.clear(ops, fx);
    }

    /// Resolves interrupted swaps. Each compacted segment is either discarded, or adopted and
    /// renamed later, once the segments that it replaces have been removed.
    fn finish_swaps(&mut self) -> Vec<DiskOp> {
        let mut ops = Vec::new();
        let dir = self.log.directory.dir;
        let remove = |base: i64, suffix: &str| DiskOp::Remove {
            dir,
            name: name(base, suffix),
        };
        let cleaned = smallest_cleaned(self);
        let whole = |base: i64| cleaned.is_none_or(|cleaned| base < cleaned);
        let split = was_split(self, &whole);
        if let Some(base) = split {
            self.found.remove(&FileName::Segment(base));
            ops.push(remove(base, "log"));
        }
        let mut discarded = BTreeSet::new();
        let found: Vec<(FileName, u64)> = self.found.iter().map(|(f, l)| (*f, *l)).collect();
        for (file, len) in &found {
            let FileName::SwappedSegment(base) = *file else {
                continue;
            };
            // The old segments are removed oldest first, so all of them exist if the oldest does.
            if !whole(base) || self.found.contains_key(&FileName::Segment(base)) {
                discarded.insert(base);
                ops.push(remove(base, "log.swap"));
                continue;
            }
            self.found.insert(FileName::Segment(base), *len);
            self.swapped.push(base);
            self.found.remove(&FileName::OffsetIndex(base));
            self.found.remove(&FileName::TimeIndex(base));
            ops.push(remove(base, "index"));
            ops.push(remove(base, "timeindex"));
            // If the new segment has no transaction index, this one belongs to an old segment.
            let transactions = FileName::SwappedTransactionIndex(base);
            if !self.found.contains_key(&transactions) {
                self.found.remove(&FileName::TransactionIndex(base));
                ops.push(remove(base, "txnindex"));
            }
        }
        for (file, len) in found {
            let FileName::SwappedTransactionIndex(base) = file else {
                continue;
            };
            if self.swapped.contains(&base) {
                continue;
            }
            // Kafka renames the segment first, so this index belongs to the existing segment.
            let there = self.found.contains_key(&FileName::Segment(base));
            if there && whole(base) && !discarded.contains(&base) {
                self.found.insert(FileName::TransactionIndex(base), len);
                ops.push(DiskOp::Rename {
                    from: (dir, name(base, "txnindex.swap")),
                    to: (dir, name(base, "txnindex")),
                });
            } else {
                ops.push(remove(base, "txnindex.swap"));
            }
        }
        ops
    }
}

/// The smallest base offset of any unfinished output of a compaction or a split.
fn smallest_cleaned(opening: &Opening) -> Option<i64> {
    let segments = opening.found.keys().filter_map(|file| match file {
        FileName::CleanedSegment(base) => Some(*base),
        _ => None,
    });
    let orphans = opening.orphans.iter().filter_map(|name| {
        let (offset, suffix) = name.as_str().split_once('.')?;
        let cleaned = suffix.ends_with("cleaned");
        offset.parse().ok().filter(|_| cleaned)
    });
    segments.chain(orphans).min()
}

/// The base offset of a segment that Kafka finished splitting: all of its parts exist, and their
/// sizes add up to its size.
fn was_split(opening: &Opening, whole: &impl Fn(i64) -> bool) -> Option<i64> {
    let parts = opening.found.iter().filter_map(|(file, len)| match file {
        FileName::SwappedSegment(base) if whole(*base) => Some((*base, *len)),
        _ => None,
    });
    let parts: Vec<(i64, u64)> = parts.collect();
    let (first, _) = parts.first().filter(|_| parts.len() > 1)?;
    let together: u64 = parts.iter().map(|(_, len)| *len).sum();
    let old = opening.found.get(&FileName::Segment(*first))?;
    (*old == together).then_some(*first)
}
