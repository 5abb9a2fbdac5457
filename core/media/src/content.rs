//! The contents of one file: the page cache, and the older data that a power failure could leave in
//! place of unsynced changes.
//!
//! Appends need no extra memory: as long as nothing is overwritten, every earlier state is a prefix
//! of the cache. Only overwritten or truncated data is saved, as a version of its sector tagged
//! with the number of syncs that had started when it was replaced.
//!
//! Invariants:
//! - Bounded contents: no byte is stored beyond the file's length.
//! - Durable contents: a sector's durable contents are its `lost` image, or else its oldest
//!   version, or else the cache. The last two apply only up to the durable length.
//! - Lost sectors are clean: they are within the file and are not in `changed`.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;

use crate::chunks::Chunks;
use crate::fate::{Choices, Fate, SECTOR, Sector};

/// The unit of disk space allocation, in bytes.
const PAGE: u64 = 4096;

/// The number of versions of a sector retained for [`Fate::Earlier`]. Versions that a sync may need
/// are always retained.
const VERSIONS: usize = 4;

#[derive(Clone, Debug, Default)]
pub(crate) struct Content {
    chunks: Chunks,
    len: u64,
    allocated: u64,
    durable_len: u64,
    /// The lengths that the file has had since its durable state, grouped by the number of syncs
    /// started.
    lengths: Vec<Lengths>,
    /// Overwritten or truncated sectors and their previous versions, oldest first.
    changed: BTreeMap<u64, Vec<Version>>,
    /// The on-disk contents of the sectors that a failed sync did not write.
    lost: BTreeMap<u64, Arc<Sector>>,
    syncs_begun: u64,
    /// Syncs up to this number have no effect when they end, because they have been superseded.
    synced: u64,
}

/// The contents of a sector before a change that was made when `until` syncs had started.
#[derive(Clone, Debug)]
struct Version {
    until: u64,
    bytes: Arc<Sector>,
}

/// The range of lengths that the file had while `since` syncs had started.
#[derive(Clone, Copy, Debug)]
struct Lengths {
    since: u64,
    least: u64,
    most: u64,
}

/// The state that a sync covers, captured when it starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Covered {
    number: u64,
    len: u64,
}

impl Content {
    pub(crate) fn len(&self) -> u64 {
        self.len
    }

    /// The disk space that the file uses, in bytes.
    pub(crate) fn disk_usage(&self) -> u64 {
        pages(self.len.max(self.allocated))
    }

    /// The disk space that the file would use if it extended to `to`.
    pub(crate) fn disk_usage_with(&self, to: u64) -> u64 {
        pages(self.len.max(self.allocated).max(to))
    }

    pub(crate) fn write(&mut self, at: u64, bytes: &[u8]) {
        if bytes.is_empty() {
            return;
        }
        let end = at + bytes.len() as u64;
        if at < self.len {
            self.keep(at / SECTOR, (end.min(self.len) - 1) / SECTOR);
        } else if let Some(image) = self.lost.remove(&(at / SECTOR)) {
            // The write makes the page dirty again, so the next sync covers the entire sector.
            self.push(at / SECTOR, image);
        }
        self.chunks.write(at, bytes);
        self.set_len(self.len.max(end));
    }

    /// Like `write`, but applies only the part of each sector that its fate selects.
    pub(crate) fn write_some(&mut self, at: u64, bytes: &[u8], mut fate: impl FnMut(u64) -> Fate) {
        let end = at + bytes.len() as u64;
        for sector in at / SECTOR..end.div_ceil(SECTOR) {
            let fresh = fate(sector).fresh();
            let from = at.max(sector * SECTOR + fresh.start as u64);
            let to = end.min(sector * SECTOR + fresh.end as u64);
            if from < to {
                self.write(from, &bytes[(from - at) as usize..(to - at) as usize]);
            }
        }
    }

    /// Extends the length without storing data.
    pub(crate) fn grow(&mut self, to: u64) {
        self.set_len(self.len.max(to));
    }

    pub(crate) fn read(&self, at: u64, len: usize) -> Bytes {
        let end = self.len.min(at.saturating_add(len as u64));
        self.chunks.read(at, end.saturating_sub(at) as usize)
    }

    pub(crate) fn allocate(&mut self, to: u64) {
        self.allocated = self.allocated.max(to);
    }

    pub(crate) fn truncate(&mut self, len: u64) {
        if len < self.len {
            self.keep(len / SECTOR, (self.len - 1) / SECTOR);
            self.chunks.truncate(len);
        }
        self.allocated = self.allocated.min(len);
        self.set_len(len);
    }

    pub(crate) fn sync(&mut self) {
        let covered = self.covered();
        self.sync_to(covered);
    }

    /// Starts a sync and returns what it covers.
    pub(crate) fn covered(&mut self) -> Covered {
        self.syncs_begun += 1;
        Covered {
            number: self.syncs_begun,
            len: self.len,
        }
    }

    /// Ends a sync. Changes made since it started remain unsynced.
    pub(crate) fn sync_to(&mut self, covered: Covered) {
        if covered.number <= self.synced {
            // A sync that started later has already covered this data, or failed and lost it.
            return;
        }
        self.synced = covered.number;
        self.durable_len = covered.len;
        self.lengths.retain(|then| then.since >= covered.number);
        self.changed.retain(|_, versions| {
            versions.retain(|version| version.until >= covered.number);
            !versions.is_empty()
        });
    }

    /// Fails a sync. Later syncs do not make the unsynced data durable, and a power failure always
    /// loses it.
    pub(crate) fn lose(&mut self) {
        let end = self.len.div_ceil(SECTOR);
        for sector in self.dirty().into_iter().filter(|sector| *sector < end) {
            let image = self.durable_sector(sector);
            self.lost.insert(sector, Arc::new(image));
        }
        // Truncated sectors depend only on the length, which later syncs do cover.
        self.changed = self.changed.split_off(&end);
        self.synced = self.syncs_begun;
    }

    /// Fails a sync and reloads the cache from the durable state.
    pub(crate) fn revert(&mut self) {
        for sector in self.dirty() {
            self.chunks
                .write(sector * SECTOR, &self.durable_sector(sector));
        }
        self.len = self.durable_len;
        self.chunks.truncate(self.len);
        self.lost.split_off(&self.len.div_ceil(SECTOR));
        self.settled();
    }

    /// Whether a power failure would change nothing.
    pub(crate) fn is_settled(&self) -> bool {
        self.lengths.is_empty()
            && self.changed.is_empty()
            && self.lost.is_empty()
            && self.allocated == 0
    }

    /// Applies a power failure, which can lose only unsynced data. Calls `fate` for each unsynced
    /// sector, and with `None` for the length.
    pub(crate) fn power_cut(&mut self, mut fate: impl FnMut(Option<u64>) -> Fate) {
        let (least, most) = self.lengths();
        for sector in self.dirty() {
            let old = self.durable_sector(sector);
            let new = self.chunks.sector(sector);
            let versions = self.changed.get(&sector).map_or(&[][..], Vec::as_slice);
            let left = fate(Some(sector)).of(Choices {
                old: &old,
                new: &new,
                earlier: &|nth| {
                    let nth = nth as usize % versions.len().max(1);
                    Some(*versions.get(nth)?.bytes)
                },
                unsure: within(sector, least),
            });
            self.chunks.write(sector * SECTOR, &left);
        }
        for (sector, image) in std::mem::take(&mut self.lost) {
            self.chunks.write(sector * SECTOR, &*image);
        }
        if least < most {
            self.len = match fate(None) {
                Fate::New => self.len,
                Fate::Length(len) => len.clamp(least, most),
                _ => self.durable_len,
            };
        }
        self.allocated = 0;
        self.chunks.truncate(self.len);
        self.settled();
    }

    /// The smallest and largest length since the durable state.
    pub(crate) fn lengths(&self) -> (u64, u64) {
        let durable = (self.durable_len, self.durable_len);
        self.lengths.iter().fold(durable, |(least, most), then| {
            (least.min(then.least), most.max(then.most))
        })
    }

    /// Whether the bytes in `from..to` would survive any power failure unchanged.
    pub(crate) fn durable(&self, from: u64, to: u64) -> bool {
        if from >= to {
            return true;
        }
        if to > self.lengths().0 {
            return false;
        }
        let sectors = from / SECTOR..to.div_ceil(SECTOR);
        let lost = self.lost.range(sectors.clone());
        let versions = self.changed.range(sectors);
        let others = versions
            .flat_map(|(sector, versions)| versions.iter().map(move |it| (sector, &it.bytes)))
            .chain(lost);
        for (sector, other) in others {
            let part = within(*sector, from)..within(*sector, to);
            if self.chunks.sector(*sector)[part.clone()] != other[part] {
                return false;
            }
        }
        true
    }

    /// Combines `bytes` with the existing data, both in the cache and on disk.
    pub(crate) fn corrupt(&mut self, at: u64, bytes: &[u8], combine: impl Fn(u8, u8) -> u8) {
        let end = at + bytes.len() as u64;
        let change = |held: &mut [u8], bytes: &[u8]| {
            for (held, byte) in held.iter_mut().zip(bytes) {
                *held = combine(*held, *byte);
            }
        };
        let mut held = self.read(at, bytes.len()).to_vec();
        change(&mut held, bytes);
        self.chunks.write(at, &held);
        let sectors = at / SECTOR..end.div_ceil(SECTOR);
        let versions = self.changed.range_mut(sectors.clone());
        let versions = versions.flat_map(|(sector, versions)| {
            let images = versions.iter_mut().map(|version| &mut version.bytes);
            images.map(move |image| (sector, image))
        });
        for (sector, image) in versions.chain(self.lost.range_mut(sectors)) {
            let part = within(*sector, at)..within(*sector, end);
            let from = (sector * SECTOR + part.start as u64 - at) as usize;
            change(&mut Arc::make_mut(image)[part], &bytes[from..]);
        }
    }

    /// Asserts the invariants.
    pub(crate) fn check(&self) {
        assert!(
            self.chunks.ends_by(self.len),
            "bounded contents: data beyond length {}",
            self.len
        );
        let both = self.lost.keys().find(|at| self.changed.contains_key(at));
        assert_eq!(both, None, "lost sectors are clean: a lost sector is dirty");
        let beyond = self.lost.range(self.len.div_ceil(SECTOR)..).next();
        assert!(
            beyond.is_none(),
            "lost sectors are clean: one is beyond length {}",
            self.len
        );
    }

    /// Marks the entire cache as durable.
    pub(crate) fn settled(&mut self) {
        self.durable_len = self.len;
        self.lengths.clear();
        self.changed.clear();
        self.synced = self.syncs_begun;
    }

    fn set_len(&mut self, len: u64) {
        if len == self.len {
            return;
        }
        let (least, most) = (len.min(self.len), len.max(self.len));
        match self.lengths.last_mut() {
            Some(then) if then.since == self.syncs_begun => {
                then.least = then.least.min(least);
                then.most = then.most.max(most);
            }
            _ => self.lengths.push(Lengths {
                since: self.syncs_begun,
                least,
                most,
            }),
        }
        self.len = len;
    }

    /// Saves the current contents of sectors that are about to change.
    fn keep(&mut self, first: u64, last: u64) {
        for sector in first..=last {
            let known = self.changed.get(&sector).map_or(&[][..], Vec::as_slice);
            let seen = known.last().is_some_and(|it| it.until == self.syncs_begun);
            if seen && known.len() >= VERSIONS {
                continue;
            }
            let bytes = match self.lost.remove(&sector) {
                Some(image) => image,
                None => Arc::new(self.chunks.sector(sector)),
            };
            self.push(sector, bytes);
        }
    }

    fn push(&mut self, sector: u64, bytes: Arc<Sector>) {
        let until = self.syncs_begun;
        let versions = self.changed.entry(sector).or_default();
        versions.push(Version { until, bytes });
    }

    /// The unsynced sectors, excluding those lost by a failed sync.
    fn dirty(&self) -> Vec<u64> {
        let from = self.durable_len / SECTOR;
        let to = match self.len > self.durable_len {
            true => self.len.div_ceil(SECTOR),
            false => from,
        };
        let appended = self.chunks.sectors(from, to);
        let appended = appended.filter(|at| !self.lost.contains_key(at));
        if self.changed.is_empty() {
            return appended.collect();
        }
        let mut dirty: Vec<u64> = self.changed.keys().copied().chain(appended).collect();
        dirty.sort_unstable();
        dirty.dedup();
        dirty
    }

    /// The durable contents of a sector that is not lost.
    fn durable_sector(&self, sector: u64) -> Sector {
        let mut bytes = match self.changed.get(&sector) {
            Some(versions) => *versions[0].bytes,
            None => self.chunks.sector(sector),
        };
        bytes[within(sector, self.durable_len)..].fill(0);
        bytes
    }
}

/// Converts a file position to a position within `sector`, clamped to the sector's bounds.
fn within(sector: u64, position: u64) -> usize {
    position.saturating_sub(sector * SECTOR).min(SECTOR) as usize
}

/// Rounds up to a multiple of the page size.
pub(crate) fn pages(bytes: u64) -> u64 {
    bytes.div_ceil(PAGE) * PAGE
}
