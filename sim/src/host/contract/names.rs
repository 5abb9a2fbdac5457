//! Directory operations. They are not ordered with respect to each other or to file operations.

use ottla_machine::{Dir, DiskOp, DiskOutput, Fault, File, Mode, Name};
use ottla_media::CoveredNames;

use super::dirs::Dirs;
use super::files::{DiskResult, Files, OpenFile};
use super::task::{Ending, Stage, Task, done, ends_with, fault};
use crate::environment::storage::{remove_all, split};
use crate::host::Outside;
use crate::host::place::{Place, opening};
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
        let place = task.place;
        let begun = match &task.what {
            DiskOp::SyncDir(dir) => match self.dirs.path(*dir) {
                Some(_) => {
                    let covered = outside.media.dir_sync_begins();
                    return Stage::Ends(Ending::SyncDir(covered));
                }
                None => Err(Fault::Gone),
            },
            DiskOp::Remove { .. } => return self.remove(task, outside),
            DiskOp::Open {
                dir,
                name,
                file,
                mode,
            } => self.open((*dir, name), *file, *mode, place, outside),
            DiskOp::MakeDir { dir, name, made } => self.make_dir(*dir, name, *made, place, outside),
            DiskOp::Rename { from, to } => self.rename(from, to, place, outside),
            DiskOp::List { dir, after, most } => {
                self.query(*dir, place, outside).and_then(|path| {
                    let listed = outside.list(&path, after.as_ref(), *most);
                    listed.map(DiskOutput::Listed).map_err(fault)
                })
            }
            DiskOp::Space(dir) => self.query(*dir, place, outside).map(|path| {
                let (free, total) = outside.space(&path);
                DiskOutput::Space { free, total }
            }),
            _ => unreachable!("not a directory operation"),
        };
        ends_with(begun)
    }

    fn open(
        &mut self,
        (dir, name): (Dir, &Name),
        file: File,
        mode: Mode,
        place: Place,
        outside: &mut Outside<'_>,
    ) -> DiskResult {
        let path = self.dirs.join(dir, name).ok_or(Fault::Gone)?;
        if place.fails(Chance::Busy, &path, outside) {
            return Err(Fault::Busy);
        }
        let how = opening(mode);
        if place.fails(Chance::NamesFail, &path, outside) {
            place.may_create(&path, how, outside);
            return Err(Fault::Broken);
        }
        if how.create && lacks_space(place, &path, outside) {
            return Err(Fault::Full);
        }
        let status = outside.media.open(&path, how).map_err(fault)?;
        outside.uses.on_open(&path);
        let writable = mode != Mode::Read;
        let open = OpenFile::new(status.node, path, place.entity, place.n, writable);
        self.files.open(file, open);
        Ok(DiskOutput::Opened { len: status.len })
    }

    fn make_dir(
        &mut self,
        dir: Dir,
        name: &Name,
        made: Dir,
        place: Place,
        outside: &mut Outside<'_>,
    ) -> DiskResult {
        let path = self.dirs.join(dir, name).ok_or(Fault::Gone)?;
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
        self.dirs.add(dir, name, made);
        Ok(DiskOutput::Done)
    }

    fn rename(
        &mut self,
        from: &(Dir, Name),
        to: &(Dir, Name),
        place: Place,
        outside: &mut Outside<'_>,
    ) -> DiskResult {
        let old = self.dirs.join(from.0, &from.1).ok_or(Fault::Gone)?;
        let new = self.dirs.join(to.0, &to.1).ok_or(Fault::Gone)?;
        if place.fails(Chance::Busy, &new, outside) {
            return Err(Fault::Busy);
        }
        assert_eq!(split(&old).0, split(&new).0, "{old} is on another disk");
        if place.is_full(&new, outside) {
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
        if outside.media.status(&path).is_ok_and(|it| it.is_dir) {
            let listed = outside.media.list(&path, None, usize::MAX);
            for (nth, (name, status)) in listed.into_iter().flatten().enumerate() {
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

    /// Injects the faults of a read-only query. Returns the path of its directory.
    fn query(&self, dir: Dir, place: Place, outside: &mut Outside<'_>) -> Result<String, Fault> {
        let path = self.dirs.path(dir).ok_or(Fault::Gone)?;
        if place.fails(Chance::Busy, &path, outside) {
            return Err(Fault::Busy);
        }
        if place.fails(Chance::NamesFail, &path, outside) {
            return Err(Fault::Broken);
        }
        Ok(path)
    }
}

/// Whether the path must be created and the disk is full.
fn lacks_space(place: Place, path: &str, outside: &mut Outside<'_>) -> bool {
    let there = outside.media.status(path).is_ok();
    !there && place.is_full(path, outside)
}
