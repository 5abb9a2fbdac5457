//! Directory operations. They are not ordered with respect to each other or to file operations.

use ottla_machine::{DirEntry, DiskOp, DiskOutput, Fault, Kind, Mode, Name};
use ottla_media::{CoveredNames, Media, Opening, Status};

use super::dirs::Dirs;
use super::files::{DiskResult, Files, OpenFile};
use super::task::{Ending, Stage, Task, done, ends_with, fault};
use crate::environment::storage::{list_raw, remove_all, split};
use crate::host::Outside;
use crate::host::place::Place;
use crate::script::Chance;

/// The tables of open files and directories.
pub(super) struct Names<'a> {
    pub files: &'a mut Files,
    pub dirs: &'a mut Dirs,
}

/// The path of an operation, or an empty string if its directory is gone.
pub(super) fn path_of(dirs: &Dirs, what: &DiskOp) -> String {
    let path = match what {
        DiskOp::Open { dir, name, .. }
        | DiskOp::Remove { dir, name }
        | DiskOp::MakeDir { dir, name, .. }
        | DiskOp::Rename {
            to: (dir, name), ..
        } => dirs.join(*dir, name),
        DiskOp::SyncDir(dir) | DiskOp::List { dir, .. } | DiskOp::Space(dir) => dirs.path(*dir),
        _ => unreachable!("not a directory operation"),
    };
    path.unwrap_or_default()
}

/// Completes the sync of a directory.
pub(super) fn synced(
    dirs: &Dirs,
    what: &DiskOp,
    place: Place,
    covered: CoveredNames,
    outside: &mut Outside<'_>,
) -> DiskResult {
    let DiskOp::SyncDir(dir) = what else {
        unreachable!("not a SyncDir");
    };
    let path = dirs.path(*dir).ok_or(Fault::Gone)?;
    if place.fails(Chance::SyncDirFails, &path, outside) {
        return Err(Fault::Broken);
    }
    let ended = outside.media.dir_sync_ends(&path, covered);
    ended.map(|()| DiskOutput::Done).map_err(fault)
}

impl Names<'_> {
    pub(super) fn begin(&mut self, task: &Task, outside: &mut Outside<'_>) -> Stage {
        let begun = match &task.what {
            DiskOp::SyncDir(dir) => match self.dirs.path(*dir) {
                Some(_) => {
                    let covered = outside.media.dir_sync_begins();
                    return Stage::Ends(Ending::SyncDir(covered));
                }
                None => Err(Fault::Gone),
            },
            DiskOp::Remove { .. } => return self.remove(task, outside),
            DiskOp::Open { .. } => self.open(task, outside),
            DiskOp::MakeDir { .. } => self.make_dir(task, outside),
            DiskOp::Rename { .. } => self.rename(task, outside),
            DiskOp::List { .. } => self.list(task, outside),
            DiskOp::Space(_) => self.space(task, outside),
            _ => unreachable!("not a directory operation"),
        };
        ends_with(begun)
    }

    fn open(&mut self, task: &Task, outside: &mut Outside<'_>) -> DiskResult {
        let DiskOp::Open {
            dir,
            name,
            file,
            mode,
        } = &task.what
        else {
            unreachable!("not an Open");
        };
        let path = self.dirs.join(*dir, name).ok_or(Fault::Gone)?;
        let place = task.place;
        if place.fails(Chance::Busy, &path, outside) {
            return Err(Fault::Busy);
        }
        let create = matches!(mode, Mode::Create | Mode::Fresh);
        let how = Opening {
            create,
            truncate: *mode == Mode::Fresh,
        };
        if place.fails(Chance::NamesFail, &path, outside) {
            // The file may be created despite the failure.
            if create
                && place.bits(20, 1) == 0
                && let Ok(status) = outside.media.open(&path, how)
            {
                outside.media.close(status.node);
            }
            return Err(Fault::Broken);
        }
        if create && lacks_space(place, &path, outside) {
            return Err(Fault::Full);
        }
        let status = outside.media.open(&path, how).map_err(fault)?;
        outside.uses.on_open(&path);
        let writable = *mode != Mode::Read;
        let open = OpenFile::new(status.node, path, place.entity, place.n, writable);
        self.files.open(*file, open);
        Ok(DiskOutput::Opened { len: status.len })
    }

    fn make_dir(&mut self, task: &Task, outside: &mut Outside<'_>) -> DiskResult {
        let DiskOp::MakeDir { dir, name, made } = &task.what else {
            unreachable!("not a MakeDir");
        };
        let path = self.dirs.join(*dir, name).ok_or(Fault::Gone)?;
        let place = task.place;
        if place.fails(Chance::Busy, &path, outside) {
            return Err(Fault::Busy);
        }
        let fails = place.fails(Chance::NamesFail, &path, outside);
        if fails && place.bits(20, 1) == 0 {
            return Err(Fault::Broken);
        }
        if lacks_space(place, &path, outside) {
            return Err(Fault::Full);
        }
        outside.media.make_dir(&path).map_err(fault)?;
        if fails {
            return Err(Fault::Broken);
        }
        self.dirs.add(*dir, name, *made);
        Ok(DiskOutput::Done)
    }

    fn rename(&mut self, task: &Task, outside: &mut Outside<'_>) -> DiskResult {
        let DiskOp::Rename { from, to } = &task.what else {
            unreachable!("not a Rename");
        };
        let old = self.dirs.join(from.0, &from.1).ok_or(Fault::Gone)?;
        let new = self.dirs.join(to.0, &to.1).ok_or(Fault::Gone)?;
        let place = task.place;
        if place.fails(Chance::Busy, &new, outside) {
            return Err(Fault::Busy);
        }
        assert_eq!(split(&old).0, split(&new).0, "{old} is on another disk");
        if outside.is_full(&new) || place.fails(Chance::Full, &new, outside) {
            return Err(Fault::Full);
        }
        let fails = place.fails(Chance::NamesFail, &new, outside);
        if fails && place.bits(20, 1) == 0 {
            return Err(Fault::Broken);
        }
        outside.media.rename(&old, &new).map_err(fault)?;
        outside.uses.on_renamed(&new);
        self.dirs.rename((from.0, &from.1), (to.0, &to.1));
        if fails {
            Err(Fault::Broken)
        } else {
            Ok(DiskOutput::Done)
        }
    }

    fn remove(&mut self, task: &Task, outside: &mut Outside<'_>) -> Stage {
        let DiskOp::Remove { dir, name } = &task.what else {
            unreachable!("not a Remove");
        };
        let Some(path) = self.dirs.join(*dir, name) else {
            return ends_with(Err(Fault::Gone));
        };
        let place = task.place;
        if place.fails(Chance::Busy, &path, outside) {
            return ends_with(Err(Fault::Busy));
        }
        let fails = place.fails(Chance::NamesFail, &path, outside);
        if !fails && task.half_until.is_none() {
            return self.remove_rest(task, outside);
        }
        if is_dir(outside.media, &path) {
            let listed = outside
                .media
                .list(&path, None, usize::MAX)
                .unwrap_or_default();
            for (nth, (name, status)) in listed.into_iter().enumerate() {
                if !status.is_dir && place.bits >> (nth % 64) & 1 == 0 {
                    let gone = outside.media.unlink(&format!("{path}/{name}"));
                    gone.expect("the file was listed");
                }
            }
        }
        if fails {
            ends_with(Err(Fault::Broken))
        } else {
            Stage::Rest
        }
    }

    pub(super) fn remove_rest(&mut self, task: &Task, outside: &mut Outside<'_>) -> Stage {
        let DiskOp::Remove { dir, name } = &task.what else {
            unreachable!("not a Remove");
        };
        let Some(path) = self.dirs.join(*dir, name) else {
            return ends_with(Err(Fault::Gone));
        };
        match remove_all(outside.media, &path) {
            Ok(()) => {
                self.dirs.remove(*dir, name);
                done()
            }
            Err(error) => ends_with(Err(fault(error))),
        }
    }

    fn list(&mut self, task: &Task, outside: &mut Outside<'_>) -> DiskResult {
        let DiskOp::List { dir, after, most } = &task.what else {
            unreachable!("not a List");
        };
        let path = self.dirs.path(*dir).ok_or(Fault::Gone)?;
        query_faults(task.place, &path, outside)?;
        let after = after.as_ref().map(Name::as_str);
        let listed = list_raw(outside.media, &path, after, *most as usize);
        let entry = |(name, status): (String, Status)| DirEntry {
            name: Name::new(&name).expect("names on the disk are valid"),
            kind: if status.is_dir { Kind::Dir } else { Kind::File },
            len: status.len,
        };
        let entries = listed.map_err(fault)?.into_iter().map(entry);
        Ok(DiskOutput::Listed(entries.collect()))
    }

    fn space(&mut self, task: &Task, outside: &mut Outside<'_>) -> DiskResult {
        let DiskOp::Space(dir) = &task.what else {
            unreachable!("not a Space");
        };
        let path = self.dirs.path(*dir).ok_or(Fault::Gone)?;
        query_faults(task.place, &path, outside)?;
        let (free, total) = outside.media.space();
        let free = if outside.is_full(&path) { 0 } else { free };
        Ok(DiskOutput::Space { free, total })
    }
}

/// Injects the faults of a read-only query.
fn query_faults(place: Place, path: &str, outside: &mut Outside<'_>) -> Result<(), Fault> {
    if place.fails(Chance::Busy, path, outside) {
        return Err(Fault::Busy);
    }
    if place.fails(Chance::NamesFail, path, outside) {
        return Err(Fault::Broken);
    }
    Ok(())
}

/// Whether the path must be created and the disk is full.
fn lacks_space(place: Place, path: &str, outside: &mut Outside<'_>) -> bool {
    let there = outside.media.status(path).is_ok();
    !there && (outside.is_full(path) || place.fails(Chance::Full, path, outside))
}

fn is_dir(media: &Media, path: &str) -> bool {
    media.status(path).is_ok_and(|status| status.is_dir)
}
