//! The attempts to open a replica's log. The opener (`lifecycle::opener`) drives them.

use ottla_machine::Names;

use crate::limits;

/// The current attempt, and the results of the earlier ones.
#[derive(Clone, Debug)]
pub(crate) struct Opening {
    /// The handles for the replica's files, which its log takes when it opens.
    pub names: Names,
    /// Whether the replica counts toward [`limits::OPENING`].
    is_in_progress: bool,
    has_opened: bool,
    /// The consecutive attempts in which a read has failed.
    failures: u8,
}

impl Opening {
    pub fn new(names: Names) -> Opening {
        Opening {
            names,
            is_in_progress: false,
            has_opened: false,
            failures: 0,
        }
    }

    pub fn begin(&mut self) {
        self.is_in_progress = true;
    }

    /// Ends the attempt, whatever its result. Returns whether there was one.
    pub fn finish(&mut self) -> bool {
        std::mem::take(&mut self.is_in_progress)
    }

    pub fn on_opened(&mut self) {
        self.has_opened = true;
        self.failures = 0;
    }

    /// Counts an attempt in which a read has failed. Returns whether to try again.
    pub fn count_failure(&mut self) -> bool {
        self.failures = self.failures.saturating_add(1);
        self.failures < limits::OPEN_ATTEMPTS
    }

    /// Starts again with these handles, for the empty log that replaces a lost one.
    pub fn on_replaced(&mut self, names: Names) {
        self.names = names;
        self.failures = 0;
    }

    pub fn is_in_progress(&self) -> bool {
        self.is_in_progress
    }

    /// Whether the log has finished opening at least once.
    pub fn has_opened(&self) -> bool {
        self.has_opened
    }

    /// Whether no attempt follows if a read fails in this one.
    pub fn is_last_attempt(&self) -> bool {
        limits::OPEN_ATTEMPTS <= self.failures + 1
    }
}
