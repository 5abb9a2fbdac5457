//! Combines concurrent syncs into one sync of the entire file system. Fifty small file writes, or
//! fifty new directory entries, then cost one journal commit instead of fifty.
//!
//! - Same guarantees: syncs are combined only where one call is known to give the same guarantees
//!   as one call per file; see [`system::can_sync_whole`].
//! - Fallback: a failed combined sync says nothing about any one file, so each is then synced
//!   individually. So are all later files: the error may concern one that is synced much later,
//!   and the kernel reports it to each descriptor only once.
//! - Adaptive: syncs are combined only while that has recently been faster. A combined sync also
//!   waits for the data of other writers on the file system. While it is slower, it is retried only
//!   once in every [`BACKOFF`] opportunities.

use std::fs::File;
use std::os::fd::OwnedFd;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use rustix::fs::{self, OFlags};

use crate::log_dir::LogDir;
use crate::system;

/// The minimum number of syncs to combine.
const LEAST: usize = 4;
/// The number of opportunities to skip after a combined sync proves slower.
const BACKOFF: u32 = 64;
/// The smoothing factor of the latency averages: each sample has a weight of one eighth.
const SMOOTHING: u32 = 8;

/// Whether concurrent syncs of files below this directory can be combined.
pub fn combines_syncs(dir: &Path) -> bool {
    File::open(dir).is_ok_and(system::can_sync_whole)
}

/// Chooses between combined and individual syncs for one log directory.
#[derive(Debug)]
pub(crate) struct SyncCombiner {
    /// The log directory with a descriptor of this lane's own, if combined syncs are supported.
    root: Option<(Arc<LogDir>, OwnedFd)>,
    /// The recent average latency of an individual sync.
    individual: Duration,
    /// The recent average latency of a combined sync. It depends on all dirty data, and hardly on
    /// the number of files that wait for it.
    combined: Duration,
    backoff: u32,
}

impl SyncCombiner {
    pub(crate) fn new(root: &Arc<LogDir>) -> SyncCombiner {
        let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC;
        let open = || fs::openat(root, ".", flags, fs::Mode::empty()).ok();
        let own = system::can_sync_whole(root).then(open).flatten();
        SyncCombiner {
            root: own.map(|own| (root.clone(), own)),
            individual: Duration::ZERO,
            combined: Duration::ZERO,
            backoff: 0,
        }
    }

    /// Syncs the entire file system if that is safe and faster. If this returns `false`, the caller
    /// must sync each file individually.
    pub(crate) fn whole(&mut self, files: usize) -> bool {
        let Some((root, own)) = &self.root else {
            return false;
        };
        if files < LEAST || root.has_failed_sync.load(Ordering::SeqCst) {
            return false;
        }
        if self.combined > self.individual * files as u32 && self.backoff > 0 {
            self.backoff -= 1;
            return false;
        }
        self.backoff = BACKOFF;
        let began = Instant::now();
        if system::sync_whole(own).is_err() {
            root.has_failed_sync.store(true, Ordering::SeqCst);
        }
        update_average(&mut self.combined, began.elapsed());
        !root.has_failed_sync.load(Ordering::SeqCst)
    }

    /// Records the latency of one file's sync.
    pub(crate) fn on_file_synced(&mut self, latency: Duration) {
        update_average(&mut self.individual, latency);
    }
}

fn update_average(known: &mut Duration, seen: Duration) {
    *known = (*known * (SMOOTHING - 1) + seen) / SMOOTHING;
}
