//! The directory of `--state-dir`, which workers may share. A cache is a subdirectory that is named
//! after its state topic and a number, and a lock on its file `lock` reserves it for one run.

use std::fs::{self, DirBuilder, File, Permissions, TryLockError};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use ottla_sql_query::Service;

use crate::log;

/// State is users' data.
const PRIVATE: u32 = 0o700;
/// A frozen worker keeps its lock, so a query may need more than one cache.
const CACHES_PER_QUERY: usize = 8;
/// The time for which a cache waits for its query to return.
pub(super) const UNUSED_LIFETIME: Duration = Duration::from_hours(24);
/// The start of the name of a lookup's index. No state topic has it.
pub(super) const INDEX_PREFIX: &str = "_ottla_sql_+index_";
/// The errors of a full disk.
pub(super) const FULL: [ErrorKind; 2] = [ErrorKind::StorageFull, ErrorKind::QuotaExceeded];
/// The errors of a cache that was just deleted, or that this process cannot write.
const UNAVAILABLE: [ErrorKind; 3] = [
    ErrorKind::NotFound,
    ErrorKind::PermissionDenied,
    ErrorKind::ReadOnlyFilesystem,
];

#[derive(Clone)]
pub(crate) struct StateDirectory(PathBuf);

/// A cache that no other run uses.
pub(super) struct Claim {
    path: PathBuf,
    lock: File,
}

impl StateDirectory {
    pub fn default_path() -> Result<PathBuf, String> {
        let variable = |name| std::env::var_os(name).map(PathBuf::from);
        let absolute = |name| variable(name).filter(|it| it.is_absolute());
        let caches = absolute("XDG_CACHE_HOME").or_else(|| Some(absolute("HOME")?.join(".cache")));
        let caches = caches.ok_or("neither HOME nor XDG_CACHE_HOME is set")?;
        Ok(caches.join("ottla/sql-state"))
    }

    /// Creates the directory, and checks that it is writable. A full disk passes, because the worker
    /// may have filled it, and can run queries until there is space again.
    pub fn open(path: &Path) -> Result<StateDirectory, String> {
        let check = || {
            let path = std::path::absolute(path)?;
            let probe = path.join(format!("probe-{}", std::process::id()));
            match create_private(&probe) {
                Err(why) if FULL.contains(&why.kind()) => {}
                created => created.and_then(|()| unless_missing(fs::remove_dir(probe)))?,
            }
            io::Result::Ok(StateDirectory(path))
        };
        check().map_err(|why| format!("cannot write to directory {}: {why}", path.display()))
    }

    pub fn path(&self) -> &Path {
        &self.0
    }

    fn candidates(&self, state_topic: &str) -> impl Iterator<Item = PathBuf> {
        (0..CACHES_PER_QUERY).map(move |it| self.0.join(format!("{state_topic}.{it}")))
    }

    /// Claims an existing cache of a query.
    pub(super) fn find(&self, state_topic: &str) -> io::Result<Option<Claim>> {
        let existing = self.candidates(state_topic).filter(|it| it.is_dir());
        let mut claims = existing.filter_map(|it| Claim::new(it).transpose());
        claims.next().transpose()
    }

    /// Claims an empty cache for a query.
    pub(super) fn create(&self, state_topic: &str) -> io::Result<Claim> {
        for path in self.candidates(state_topic) {
            create_private(&path)?;
            if let Some(claim) = Claim::new(path)? {
                unless_missing(fs::remove_dir_all(claim.data()))?;
                return Ok(claim);
            }
        }
        Err(io::Error::other(
            "other processes have locked all of the query's caches",
        ))
    }

    /// Deletes the caches of the state topics of dropped queries, and those that no query has used
    /// for a day.
    pub fn sweep(&self, dropped: &[String]) {
        let sweep = || {
            for entry in fs::read_dir(&self.0)? {
                let path = entry?.path();
                if is_obsolete(&path, dropped)
                    && let Some(claim) = Claim::new(path)?
                {
                    claim.delete()?;
                }
            }
            Ok(())
        };
        if let Err(why) = unless_missing(sweep()) {
            let path = self.0.display();
            log::warn(format_args!(
                "cannot delete an unused cache in {path}: {why}"
            ));
        }
    }
}

fn is_obsolete(path: &Path, dropped: &[String]) -> bool {
    let topic = path.file_stem().and_then(|it| it.to_str()).unwrap_or("");
    let released = fs::metadata(path.join("lock")).and_then(|it| it.modified());
    let (true, Ok(released)) = (topic.starts_with(Service::TOPIC_PREFIX), released) else {
        return false;
    };
    // An index that is in use is locked.
    topic.starts_with(INDEX_PREFIX)
        || dropped.iter().any(|it| it == topic)
        || released.elapsed().is_ok_and(|it| UNUSED_LIFETIME < it)
}

impl Claim {
    /// Returns `None` if another run has the cache or has just deleted it, or if it is not writable.
    fn new(path: PathBuf) -> io::Result<Option<Claim>> {
        let lock = || {
            fs::set_permissions(&path, Permissions::from_mode(PRIVATE))?;
            let lock = File::options()
                .create(true)
                .append(true)
                .open(path.join("lock"))?;
            match lock.try_lock() {
                Err(TryLockError::WouldBlock) => return Ok(None),
                locked => locked.map_err(io::Error::from)?,
            }
            let is_current = lock.metadata()?.ino() == fs::metadata(path.join("lock"))?.ino();
            io::Result::Ok(is_current.then_some(lock))
        };
        match lock() {
            Err(why) if UNAVAILABLE.contains(&why.kind()) => Ok(None),
            locked => Ok(locked?.map(|lock| Claim { path, lock })),
        }
    }

    /// The directory of the store's files.
    pub fn data(&self) -> PathBuf {
        self.path.join("data")
    }

    /// Records that the cache is in use.
    pub fn touch(&self) -> io::Result<()> {
        self.lock.set_modified(SystemTime::now())
    }

    /// The lock goes last, because another run can claim the cache without it.
    pub fn delete(self) -> io::Result<()> {
        unless_missing(fs::remove_dir_all(self.data()))?;
        unless_missing(fs::remove_file(self.path.join("lock")))?;
        match fs::remove_dir(&self.path) {
            Err(error) if error.kind() == ErrorKind::DirectoryNotEmpty => Ok(()),
            removed => unless_missing(removed),
        }
    }
}

fn create_private(path: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(PRIVATE).create(path)
}

fn unless_missing(result: io::Result<()>) -> io::Result<()> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        result => result,
    }
}
