//! Logs the operating system's error for a failed call. The operator needs this detail because the
//! machine sees only a coarse fault.

use std::collections::VecDeque;
use std::io;
use std::os::fd::AsFd;
use std::time::{Duration, Instant};

use ottla_driver::{CallDone, Errno, Path};
use ottla_machine::{Level, Note};

use crate::system;

/// The minimum interval between messages for the same error. A failing disk fails many calls at
/// once, and rejected calls are retried.
const REST: Duration = Duration::from_secs(10);

/// A failed call that needs the operator's attention.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Trouble {
    errno: Errno,
    text: String,
}

impl Trouble {
    /// Describes a failed call, if it needs attention. `at` is either an open file, or a log
    /// directory and a path within it.
    pub(crate) fn of(done: &CallDone, at: (impl AsFd, Option<&Path>)) -> Option<Trouble> {
        let errno = done.errno()?;
        let why = match errno {
            Errno::Other(number) => io::Error::from_raw_os_error(number).to_string(),
            Errno::Exists => {
                "a directory is to be made here, but something else has this name: move it away"
                    .to_owned()
            }
            Errno::NoDescriptors => {
                "no descriptor is left for it: raise the limit of open files (ulimit -n)".to_owned()
            }
            _ => return None,
        };
        let mut path = system::path_of(at.0);
        path.extend(at.1.map(|at| &*at.rest).filter(|rest| !rest.is_empty()));
        let text = format!("{}: {why}", path.display());
        Some(Trouble { errno, text })
    }
}

/// The rate-limited queue of pending log messages.
#[derive(Debug, Default)]
pub(crate) struct Troubles {
    notes: VecDeque<Note>,
    last: Option<(Errno, Instant)>,
}

impl Troubles {
    pub(crate) fn add(&mut self, trouble: Option<Trouble>) {
        let Some(Trouble { errno, text }) = trouble else {
            return;
        };
        let said = self
            .last
            .is_some_and(|(last, at)| last == errno && at.elapsed() < REST);
        if !said {
            self.last = Some((errno, Instant::now()));
            let level = Level::Error;
            self.notes.push_back(Note { level, text });
        }
    }

    pub(crate) fn take(&mut self) -> Option<Note> {
        self.notes.pop_front()
    }
}
