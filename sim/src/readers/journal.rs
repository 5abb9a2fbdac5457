//! Reads the journal on a simulated disk, so that oracles can count its entries as stored. This
//! shares only the block parser with the broker.

use ottla_journal::format::{self, Block, DIRECTORY, FILES, HEADER_LEN};
use ottla_media::Node;

use crate::environment::storage::{Storage, raw_path};
use crate::readers::on_disk;

/// The journal's files in each log directory.
fn files(media: &Storage) -> impl Iterator<Item = (usize, String)> + use<> {
    let of = |dir| FILES.map(|name| (dir, format!("{DIRECTORY}/{name}")));
    media.dirs().flat_map(of)
}

/// Applies the journal to the segments in the page cache. Returns the segments that it names, and
/// whether any has changed.
fn apply(media: &mut Storage) -> (Vec<Node>, bool) {
    let (mut segments, mut has_changed) = (Vec::new(), false);
    let (_, capacity) = media.space();
    media.resize(u64::MAX / 2);
    for (dir, path) in files(media) {
        let file = on_disk::file_in(media, dir, &path);
        for entry in format::entries(file.unwrap_or_default()) {
            let Ok(segment) = media.raw.status(&raw_path(dir, &entry.path)) else {
                continue;
            };
            let (at, len) = (entry.at, entry.data.len());
            let differs = media.read(segment.node, at, len) != Ok(entry.data.clone());
            // After a failed sync, the cache may have clean pages that never reached the disk.
            if differs || media.durable(segment.node, at, at + len as u64) != Ok(true) {
                let written = media.write(segment.node, entry.at, &entry.data);
                written.expect("the disk was enlarged");
            }
            has_changed |= differs;
            segments.push(segment.node);
        }
    }
    media.resize(capacity);
    (segments, has_changed)
}

/// A copy of the disk as a replay would leave it, if that differs.
pub fn replayed(media: &Storage) -> Option<Storage> {
    media.status(DIRECTORY).ok()?;
    let mut copy = media.clone();
    apply(&mut copy).1.then_some(copy)
}

/// Replays and removes the journal, as an operator must have the node do before editing its files.
pub fn settle(media: &mut Storage) {
    for segment in apply(media).0 {
        media.sync(segment).expect("the segment exists");
    }
    for (dir, path) in files(media) {
        if let Ok(file) = media.raw.status(&raw_path(dir, &path)) {
            let erased = media.truncate(file.node, 0).and(media.sync(file.node));
            erased.expect("the file exists");
        }
    }
}

/// The durable entries of one partition in one journal file, read incrementally.
#[derive(Clone, Debug, Default)]
struct Generation {
    header: bytes::Bytes,
    id: Option<u64>,
    position: u64,
    /// Segments with the ranges of their entries. Adjacent ranges are merged.
    ranges: Vec<(Node, u64, u64)>,
}

/// Tells which bytes of one partition's segments are durable in the journal.
#[derive(Clone, Debug, Default)]
pub struct JournalCursor([Generation; 2]);

impl JournalCursor {
    /// Whether the journal has durable copies of `from..to` of a segment in `dir`.
    pub fn covers(
        &mut self,
        media: &Storage,
        dir: &str,
        segment: Node,
        from: u64,
        to: u64,
    ) -> bool {
        FILES.iter().zip(&mut self.0).any(|(name, generation)| {
            let path = format!("{DIRECTORY}/{name}");
            let Ok(file) = media.raw.status(&raw_path(media.dir_of(dir), &path)) else {
                return false;
            };
            generation.read_on(media, file.node, dir);
            let mut ranges = generation.ranges.iter();
            ranges.any(|it| it.0 == segment && it.1 <= from && to <= it.2)
        })
    }
}

impl Generation {
    fn read_on(&mut self, media: &Storage, file: Node, dir: &str) {
        let read = |at, len| media.read(file, at, len).unwrap_or_default();
        if self.header != read(0, HEADER_LEN) {
            *self = Generation::default();
            self.header = read(0, HEADER_LEN);
        }
        while let Some(size) = Block::declared_size(&read(self.position, HEADER_LEN))
            && media.durable(file, self.position, self.position + size as u64) == Ok(true)
            && let Some(block) = Block::next(&mut read(self.position, size), &mut self.id)
        {
            self.position += size as u64;
            for entry in block.entries.iter().filter(|it| it.path.starts_with(dir)) {
                let Ok(segment) = media.status(&entry.path) else {
                    continue;
                };
                let end = entry.at + entry.data.len() as u64;
                match self.ranges.last_mut() {
                    Some(last) if (last.0, last.2) == (segment.node, entry.at) => last.2 = end,
                    _ => self.ranges.push((segment.node, entry.at, end)),
                }
            }
        }
    }
}
