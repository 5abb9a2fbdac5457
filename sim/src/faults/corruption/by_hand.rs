//! An operator's mistakes with the directory of one replica: deleting its files, for example to free
//! space, or putting an old copy in its place.

use ottla_log::inventory;
use ottla_media::Opening;

use super::replica::{Corruption, Latent, listed_segments};
use super::{Harm, paths};
use crate::draw::Stream;
use crate::environment::storage::{Storage, raw_path};
use crate::readers::observer::LogCursor;
use crate::readers::{journal, on_disk};

/// Deletes whole segments with their indexes and snapshots, everything but the segments, or every
/// file. The inventory may go with an inner segment. On a running node, it deletes only sealed
/// segments.
pub fn delete_files(
    media: &mut Storage,
    dir: &str,
    is_running: bool,
    stream: &mut Stream,
) -> Option<Corruption> {
    let mut bases = Vec::from_iter(on_disk::segments(media, dir).into_keys());
    if is_running {
        bases.pop();
    }
    let last = (!bases.is_empty()).then(|| stream.below(bases.len() as u64) as usize)?;
    let is_of = |bases: &[i64], path: &str| {
        let mut stems = bases.iter().map(|base| format!("{dir}/{base:020}."));
        stems.any(|it| path.starts_with(&it))
    };
    let mut paths = paths(media, dir, "");
    match stream.below(if is_running { 4 } else { 6 }) {
        0 | 1 => paths.retain(|it| is_of(&bases[last..=last], it)),
        2 | 3 => paths.retain(|it| is_of(&bases[..=last], it)),
        4 => paths.retain(|it| !it.ends_with(".log")),
        _ => {}
    }
    for path in &paths {
        Harm::Remove.apply(media, path);
    }
    let has_segment = paths.iter().any(|it| it.ends_with(".log"));
    // The neighbors of an inner segment show its loss, even without the inventory.
    let left = on_disk::segments(media, dir);
    let is_inner = left.range(..bases[last]).next().is_some()
        && left.range(bases[last]..).next().is_some()
        && has_segment;
    let has_inventory = media.dirs().len() == 1 && media.status(inventory::FILE).is_ok();
    if is_inner && has_inventory && !is_running && stream.coin() {
        Harm::Remove.apply(media, inventory::FILE);
        paths.push(inventory::FILE.to_owned());
    }
    let is_unlisted = has_segment && !is_inner && has_all_listed(media, dir);
    Some(Corruption {
        what: format!("{paths:?} are deleted"),
        is_unlisted,
        is_traceless: is_unlisted,
        is_producer_state: paths.iter().any(|it| it.ends_with(".snapshot")),
        latent: is_running.then_some(Latent::Deleted(bases[last])),
    })
}

/// Replaces the directory of a stopped node's replica with its copy in a backup.
pub fn roll_back(media: &mut Storage, dir: &str, backup: &Storage) -> Option<Corruption> {
    let mut backup = backup.clone();
    journal::settle(&mut backup);
    if on_disk::topic_id(&backup, dir)? != on_disk::topic_id(media, dir)? {
        return None;
    }
    let disk = media.dir_of(dir);
    media.erase(disk, Some(dir));
    let has_space = "the disk has had a later copy";
    media.make_dir(&raw_path(disk, dir)).expect(has_space);
    for path in paths(&backup, dir, "") {
        let bytes = on_disk::file(&backup, &path).expect("the file was listed");
        let how = Opening {
            create: true,
            ..Opening::default()
        };
        let file = media.open(&path, how).expect(has_space).node;
        media.write(file, 0, &bytes).expect(has_space);
        media.sync(file).expect(has_space);
        media.close(file);
    }
    media.sync_dir(dir).expect(has_space);
    media.raw.sync_dir(&raw_path(disk, "")).expect(has_space);
    // A compaction since the backup has changed the listed sizes, although no record is missing.
    let is_unlisted = has_all_listed(media, dir) || reaches_listed_end(media, dir);
    Some(Corruption {
        what: format!("{dir} is rolled back"),
        is_unlisted,
        is_traceless: is_unlisted,
        is_producer_state: false,
        latent: None,
    })
}

fn reaches_listed_end(media: &Storage, dir: &str) -> bool {
    let entry = on_disk::inventory_entry(&media.durable_image(), dir);
    let mut cursor = LogCursor::default();
    cursor.read(media, dir, i64::MAX);
    entry.unwrap_or_default().log.end.0 <= cursor.offset
}

/// Whether the directory has all bytes that the inventory lists, so that it reveals no loss.
fn has_all_listed(media: &Storage, dir: &str) -> bool {
    let mut listed = listed_segments(media, dir).into_iter();
    listed.all(|(path, bytes)| bytes <= media.status(&path).map_or(0, |it| it.len))
}
